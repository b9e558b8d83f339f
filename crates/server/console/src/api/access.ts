// Access control API: users, roles, API tokens, identity providers, the auth mode and denials.

import { requestJson } from "./client.ts";

const PATH = "/quorate/v1/access";

export interface User {
  name: string;
  isAdmin: boolean;
  isDisabled: boolean;
  hasPassword: boolean;
  roles: string[];
}

export interface Permission {
  resource: string;
  action: string;
}

export interface Role {
  name: string;
  /** `isUnderstood` is false for a pattern that cannot match anything. */
  permissions: (Permission & { isUnderstood: boolean })[];
}

/** The built-in role of requests without credentials. */
export const ANONYMOUS_ROLE = "anonymous";
/** The built-in role of DNS queries. */
export const DNS_ROLE = "dns";

export interface ApiToken {
  id: string;
  /** The user that owns the token. */
  name: string;
  /** The roles that the token is limited to, or `null` for all of the user's permissions. */
  roles: string[] | null;
  /** Whether the token is a generated password. */
  isPassword: boolean;
  /** Expiry in Unix seconds. `null` if the token does not expire or has expired. */
  until: number | null;
  /** Last use in Unix seconds. Only `getAccessWithTokenUse` returns it. */
  used?: number | null;
}

/** A role mapping: tokens from this issuer that match all `claims` receive `roles`. */
export interface Issuer {
  name: string;
  url: string;
  audience: string;
  claims: Record<string, string>;
  roles: string[];
  /** Whether the console offers browser login through this issuer. */
  isForLogin?: boolean;
  /** OAuth scopes requested at login, in addition to the default scopes. */
  scopes?: string[];
}

export const AUTH_MODES = ["enforce", "observe", "off"] as const;
export type AuthMode = (typeof AUTH_MODES)[number];

export interface Access {
  /** `null` until a mode is set. */
  mode: AuthMode | null;
  users: User[];
  roles: Role[];
  tokens: ApiToken[];
  issuers: Issuer[];
}

export const getAccess = async (signal?: AbortSignal): Promise<Access> =>
  (await requestJson("GET", PATH, { signal })) as Access;

/** Like `getAccess`, but also queries every node for the last use of each token. */
export const getAccessWithTokenUse = async (signal?: AbortSignal): Promise<Access> =>
  (await requestJson("GET", PATH, { params: { uses: true }, signal })) as Access;

/** A `null` password generates one, which the result returns as `secret`. */
export type AccessChange =
  | { mode: { mode: AuthMode; anyway: boolean } }
  | { addUser: { name: string; password: string | null; isAdmin: boolean } }
  | { removeUser: { name: string } }
  | { setPassword: { name: string; password: string | null } }
  | { setDisabled: { name: string; isDisabled: boolean } }
  | { bind: { role: string; name: string } }
  /** Without `name`, deletes the role. */
  | { unbind: { role: string; name?: string } }
  | { grant: { role: string } & Permission }
  | { revoke: { role: string } & Permission }
  | { addToken: { name: string; roles: string[] | null; seconds: number } }
  | { revokeToken: { id: string } }
  | { addIssuer: Omit<Issuer, "claims"> & { claims: [string, string][] } }
  | { removeIssuer: { name: string } };

export interface AccessChangeResult {
  secret: string | null;
  /** Likely mistakes in a change that succeeded. */
  warnings?: string[];
}

/** Applies one change. It takes effect on each node as soon as that node applies it. */
export const changeAccess = async (json: AccessChange): Promise<AccessChangeResult> =>
  (await requestJson("POST", PATH, { json })) as AccessChangeResult;

/** The denied requests of one client for one resource and action. */
export interface Denial extends Permission {
  /** Empty for an unauthenticated caller. */
  user: string;
  address: string;
  client: string;
  count: number;
  lastMs: number;
}

export interface DenialList {
  /** Newest first. */
  denials: Denial[];
  unreachableNodes: number;
}

export async function listDenials(signal?: AbortSignal): Promise<DenialList> {
  const { refusals, silentNodes } = (await requestJson("GET", `${PATH}/refusals`, { signal })) as {
    refusals: Denial[];
    silentNodes: number;
  };
  return { denials: refusals, unreachableNodes: silentNodes };
}
