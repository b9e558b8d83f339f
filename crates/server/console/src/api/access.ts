// Access control API: users, roles, API tokens, identity providers, the auth mode and denials.

import { requestJson } from "./client.ts";
import type { Exact } from "./exact.ts";
import type { Schemas } from "./schema.ts";

const PATH = "/quorate/v1/access";

export type User = Access["users"][number];
export type Permission = Pick<Denial, "resource" | "action">;
export type Role = Access["roles"][number];

/** The built-in role of requests without credentials. */
export const ANONYMOUS_ROLE = "anonymous";
/** The built-in role of DNS queries. */
export const DNS_ROLE = "dns";
/** Nacos's name for the administrators, which is not a role that can have permissions. */
export const ADMIN_ROLE = "ROLE_ADMIN";

export type ApiToken = Access["tokens"][number];

/** A role mapping: tokens from this issuer that match all `claims` receive `roles`. */
export type Issuer = Access["issuers"][number];

export const AUTH_MODES = ["enforce", "observe", "off"] as const;
export type AuthMode = (typeof AUTH_MODES)[number];
export type Access = Schemas["AccessList"];

export const getAccess = (signal?: AbortSignal): Promise<Access> => requestJson("GET", PATH, { signal });

/** Like `getAccess`, but also queries every node for the last use of each token. */
export const getAccessWithTokenUse = (signal?: AbortSignal): Promise<Access> =>
  requestJson("GET", PATH, { params: { uses: true }, signal });

/** A `null` password generates one, which the result returns as `secret`. */
export type AccessChange = Schemas["AccessChange"];
export type AccessChangeResult = Schemas["AccessChanged"];

/** Applies one change. It takes effect on each node as soon as that node applies it. */
export async function changeAccess<Change extends AccessChange>(
  change: Exact<Change, AccessChange>,
): Promise<AccessChangeResult> {
  const json: AccessChange = change;
  const result = await requestJson("POST", PATH, { json });
  // Only an import, which the console never sends, has another response.
  if (!("done" in result)) throw new TypeError("unexpected response to an access change");
  return result;
}

/** Returns the pending rollouts that a withdrawal of access would affect. Changes nothing. */
export const previewAccessChange = (json: AccessChange, signal: AbortSignal): Promise<Schemas["AffectedRollouts"]> =>
  requestJson("POST", `${PATH}/preview`, { json, signal });

export type ClientCounts = Schemas["ClientCounts"];

/** The connected clients of a user, and the instances that they have registered. */
type ClientsOfUser = Schemas["AffectedClients"];

export const countClientsOfUser = (user: string, signal: AbortSignal): Promise<ClientsOfUser> =>
  requestJson("GET", `${PATH}/clients`, { params: { user }, signal });

/** The denied requests of one client for one resource and action. */
export type Denial = Schemas["Denials"]["refusals"][number];

export interface DenialList {
  /** Newest first. */
  denials: Denial[];
  unreachableNodes: number;
}

export async function listDenials(signal?: AbortSignal): Promise<DenialList> {
  const { refusals, silentNodes } = await requestJson("GET", `${PATH}/refusals`, { signal });
  return { denials: refusals, unreachableNodes: silentNodes };
}
