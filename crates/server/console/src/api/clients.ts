// Client API: the applications that use the cluster, and their problems.

import { t } from "../i18n.ts";
import { requestJson } from "./client.ts";
import type { Exact } from "./exact.ts";
import type { QueryOf, Schemas, Variants } from "./schema.ts";

export type ItemName = Schemas["ItemName"];
export type Suggestion = Schemas["ItemSuggestion"];
export type Finding = Variants<"ClientFinding">;
export type ClientItem = Schemas["ClientItem"];
export type Client = Schemas["ClientRow"];
export type Application = NonNullable<ClientList["applications"]>[number];
export type ClientQuery = QueryOf<"/quorate/v1/clients">;
export type ClientList = Schemas["ClientPage"];
export type HoldingState = Schemas["HoldingState"];
export type HoldingGap = Schemas["HoldingGap"];

/** Throws for the empty result of an overloaded node, so that no page takes it for the absence of clients. */
export function rejectOverloaded<T extends { incomplete?: HoldingGap[] }>(result: T): T {
  if (result.incomplete?.includes("overloaded")) throw new Error(t("clientsOverloaded"));
  return result;
}

/** Returns whether a finding or the end of a process results from a revoked or expired credential. */
export const isRevocation = (event: Finding | Client["end"]): boolean =>
  event !== undefined && "cause" in event && event.cause === "permission_revoked";

export function findClients<Query extends ClientQuery>(
  query: Exact<Query, ClientQuery>,
  signal: AbortSignal,
): Promise<ClientList> {
  const params: ClientQuery = query;
  return requestJson("GET", "/quorate/v1/clients", { params, signal }).then(rejectOverloaded);
}

/** Returns the closest match for a config or service that does not exist. */
export async function getSuggestion(item: ItemName, signal: AbortSignal): Promise<Suggestion | null> {
  const { kind, namespace, group, name } = item;
  const params = { namespace, group, ...(kind === "config" ? { dataId: name } : { service: name }) };
  return (await requestJson("GET", "/quorate/v1/suggestion", { params, signal })).suggestion;
}
