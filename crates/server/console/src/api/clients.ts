// Client API: the applications that use the cluster, and their problems.

import { requestJson } from "./client.ts";

export interface ItemName {
  kind: "config" | "service" | "lock" | "ai";
  namespace: string;
  group: string;
  name: string;
}

export interface Suggestion {
  difference: "namespaceId" | "extension" | "spelling" | "group" | "similar" | "namespace";
  item: ItemName;
}

export type Finding =
  | { kind: "loginFailed"; user: string }
  | { kind: "neverConnected"; port: number }
  | { kind: "denied"; user: string; action: string; resource: string }
  | { kind: "wrongNamespace"; namespace: string; id: string }
  | { kind: "missing"; item: ItemName; suggestion: Suggestion | null }
  | { kind: "down"; item: ItemName; sinceMs: number | null }
  | { kind: "outdated"; item: ItemName };

export interface ClientItem extends ItemName {
  relation: "listens" | "subscribes" | "registers" | "reads" | "writes";
  status: "denied" | "missing" | "down" | "outdated" | "updating" | "ok" | "absent";
  suggestion: Suggestion | null;
  finding: Finding | null;
}

export interface Client {
  id: string;
  application: string;
  nameSource: "reported" | "service" | "user" | "unknown";
  address: string;
  sourceAddresses: string[];
  user: string;
  sdk: string;
  protocols: string[];
  nodes: string[];
  isConnected: boolean;
  lastSeenMs: number;
  configs: number;
  services: number;
  problems: number;
  findings: Finding[];
  /** Present if the request has the `client` parameter. */
  items?: ClientItem[];
  totalItems: number;
}

export interface ClientList {
  total: number;
  withProblems: number;
  clients: Client[];
  silentNodes: number;
  isCut: boolean;
}

export const findClients = async (params: Record<string, string | number>, signal: AbortSignal): Promise<ClientList> =>
  (await requestJson("GET", "/quorate/v1/clients", { params, signal })) as ClientList;

/** Returns the closest match for a config or service that does not exist. */
export async function getSuggestion(item: ItemName, signal: AbortSignal): Promise<Suggestion | null> {
  const { kind, namespace, group, name } = item;
  const params = { namespace, group, [kind === "config" ? "dataId" : "service"]: name };
  const found = await requestJson("GET", "/quorate/v1/suggestion", { params, signal });
  return (found as { suggestion: Suggestion | null }).suggestion;
}
