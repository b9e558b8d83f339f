// Access control API: users, roles, permissions and issuers.

import { requestJson } from "./client.ts";

const PATH = "/quorate/v1/access";

export interface User {
  name: string;
  isAdmin: boolean;
  isDisabled: boolean;
  roles: string[];
}

export interface Permission {
  resource: string;
  action: string;
}

export interface Role {
  name: string;
  permissions: Permission[];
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

export interface Access {
  mode: string;
  users: User[];
  roles: Role[];
  issuers: Issuer[];
}

export const getAccess = async (signal?: AbortSignal): Promise<Access> =>
  (await requestJson("GET", PATH, { signal })) as Access;

type Change =
  | { addUser: { name: string; password: string; isAdmin: boolean } }
  | { removeUser: { name: string } }
  | { setPassword: { name: string; password: string } }
  | { setDisabled: { name: string; isDisabled: boolean } }
  | { bind: { role: string; name: string } }
  | { unbind: { role: string; name: string } }
  | { grant: { role: string } & Permission }
  | { revoke: { role: string } & Permission }
  | { addIssuer: Omit<Issuer, "claims"> & { claims: [string, string][] } }
  | { removeIssuer: { name: string } };

/** Applies one change. It takes effect on each node as soon as that node applies it. */
export async function changeAccess(json: Change): Promise<void> {
  await requestJson("POST", PATH, { json });
}
