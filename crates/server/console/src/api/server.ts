// API for cluster status, namespaces and the caller's permissions.

import { requestJson, requestData, requestNacos } from "./client.ts";
import type { Schemas } from "./schema.ts";

export type Node = Cluster["members"][number];
export type Cluster = Schemas["Cluster"];

export const getCluster = (signal?: AbortSignal): Promise<Cluster> =>
  requestJson("GET", "/quorate/v1/cluster", { signal });

/** Returns the members' HTTP addresses from the address server list, which needs no permission. */
export async function getServerAddresses(signal?: AbortSignal): Promise<string[]> {
  const text = await (await requestNacos("GET", "/nacos/serverlist", { signal })).text();
  return text.split("\n").filter(Boolean);
}

export type Replication = Schemas["Replication"];

/** Returns the data size and its quota, and each node's lag and disk space. */
export const getReplication = (signal?: AbortSignal): Promise<Replication> =>
  requestJson("GET", "/quorate/v1/cluster/replication", { signal });

/** A condition that needs an operator. */
export type Alarm = Schemas["Status"]["alarms"][number];

/** Counts of the resources that the caller can read. */
export type Counts = Schemas["Counts"];

/** Returns the number of configs that the list shows by default, which leaves out the AI registry's documents. */
export const listedConfigs = (counts: { configs: number; registryDocuments?: number }): number =>
  Math.max(0, counts.configs - (counts.registryDocuments ?? 0));

export const getCounts = (signal?: AbortSignal): Promise<Counts> =>
  requestJson("GET", "/quorate/v1/counts", { signal });

/** Returns gRPC connection counts by node HTTP address. Empty if the request is denied or fails. */
export async function getConnectionCounts(signal?: AbortSignal): Promise<Map<string, number>> {
  interface Load {
    address: string;
    sdkConCount: number;
  }
  const path = "/nacos/v3/admin/core/loader/cluster";
  const loads = await requestData<{ detail: Load[] }>("GET", path, { signal }).catch(() => ({ detail: [] as Load[] }));
  return new Map(loads.detail.map((it) => [it.address, it.sdkConCount]));
}

export interface Namespace {
  id: string;
  name: string;
  description: string;
  configs: number;
}

interface WireNamespace {
  namespace: string;
  namespaceShowName: string;
  namespaceDesc: string | null;
  configCount: number;
}

const NAMESPACE = "/v3/console/core/namespace";

export async function listNamespaces(signal?: AbortSignal): Promise<Namespace[]> {
  const all = await requestData<WireNamespace[]>("GET", `${NAMESPACE}/list`, { signal });
  return all.map((it) => ({
    id: it.namespace,
    name: it.namespaceShowName,
    description: it.namespaceDesc ?? "",
    configs: it.configCount,
  }));
}

export async function createNamespace(id: string, name: string, description: string): Promise<void> {
  const params = { customNamespaceId: id, namespaceName: name, namespaceDesc: description };
  await requestData("POST", NAMESPACE, { params });
}

export async function editNamespace(id: string, name: string, description: string): Promise<void> {
  const params = { namespaceId: id, namespaceName: name, namespaceDesc: description };
  await requestData("PUT", NAMESPACE, { params });
}

/** Deletes a namespace. Fails if it still contains configs. */
export async function removeNamespace(id: string): Promise<void> {
  await requestData("DELETE", NAMESPACE, { params: { namespaceId: id } });
}

/** Transfers Raft leadership to the node with this ID. */
export async function transferLeadership(to: string): Promise<void> {
  await requestJson("POST", "/quorate/v1/cluster/change", { json: { transfer: { to } } });
}

/** The caller's permissions, as action letters: `r` (read), `w` (write) and `a` (admin). */
export type Me = Schemas["Me"];

/** The key of a config or a service, or the name of an MCP server or an agent. */
export type ResourceKey = { namespace: string } & (
  { group: string; id: string } | { group: string; name: string } | { ai: string }
);

function resourceParams(key: ResourceKey) {
  if ("ai" in key) return key;
  const { namespace, group } = key;
  return { namespace, group, ...("id" in key ? { dataId: key.id } : { service: key.name }) };
}

export async function getMe(resource?: ResourceKey, signal?: AbortSignal): Promise<Me> {
  const params = resource && resourceParams(resource);
  return await requestJson("GET", "/quorate/v1/me", { params, signal });
}
