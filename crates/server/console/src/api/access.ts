// Users, roles and what they may do.

import { ask } from "./client.ts";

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

/** Whoever it vouches for, if its token says all of this, has these roles. */
export interface Issuer {
  name: string;
  url: string;
  audience: string;
  claims: Record<string, string>;
  roles: string[];
  /** People log in there by browser, too. */
  isForLogin?: boolean;
  /** What it is asked for then, beside what it always is. */
  scopes?: string[];
}

export interface Access {
  mode: string;
  users: User[];
  roles: Role[];
  issuers: Issuer[];
}

export const access = async (signal?: AbortSignal): Promise<Access> => (await ask("GET", PATH, { signal })) as Access;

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

/** One change; it counts at all nodes as soon as they have applied it. */
export async function changeAccess(json: Change): Promise<void> {
  await ask("POST", PATH, { json });
}
