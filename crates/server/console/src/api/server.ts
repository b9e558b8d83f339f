// The server itself: logging in, its nodes, namespaces.

import { enter, stage } from "../session.ts";
import { ask, call } from "./client.ts";

/** Finds out whether one has to log in. */
export async function begin(): Promise<void> {
  const state = (await ask("GET", "/v3/console/server/state")) as { login_page_enabled: string };
  if (stage.value === "unknown") stage.value = state.login_page_enabled === "true" ? "closed" : "open";
}

interface Told {
  accessToken: string;
  username: string;
}

export async function logIn(username: string, password: string): Promise<void> {
  const params = { username, password };
  // A token that has ended counts before the password.
  const told = (await ask("POST", "/v3/auth/user/login", { params, isAnonymous: true })) as Told;
  enter(told.username, told.accessToken);
}

/** Old tokens end with the old password. */
export async function changePassword(username: string, newPassword: string): Promise<void> {
  await call("PUT", "/v3/auth/user", { params: { username, newPassword } });
  await logIn(username, newPassword);
}

export interface Node {
  id: string;
  peer: string;
  http: string;
  grpc: string;
  role: "leader" | "follower" | "learner";
  isReachable: boolean;
  matchingIndex: number | null;
  waits: string | null;
  release: string | null;
}

export interface Cluster {
  nodeId: string;
  leader: string | null;
  term: number;
  revision: number;
  lastIndex: number | null;
  release: string;
  members: Node[];
  problems: string[];
}

export const cluster = async (signal?: AbortSignal): Promise<Cluster> =>
  (await ask("GET", "/quorate/v1/cluster", { signal })) as Cluster;

/** How much there is of what somebody may read. */
export interface Counts {
  configs: number;
  services: number;
  instances: number;
  healthyInstances: number;
}

export const counts = async (signal?: AbortSignal): Promise<Counts> =>
  (await ask("GET", "/quorate/v1/counts", { signal })) as Counts;

/** How many clients are connected by gRPC, by the HTTP address of their node. Who may not see it is told nothing. */
export async function connections(signal?: AbortSignal): Promise<Map<string, number>> {
  interface Load {
    address: string;
    sdkConCount: number;
  }
  const path = "/nacos/v3/admin/core/loader/cluster";
  const loads = await call<{ detail: Load[] }>("GET", path, { signal }).catch(() => ({ detail: [] as Load[] }));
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

export async function namespaces(signal?: AbortSignal): Promise<Namespace[]> {
  const all = await call<WireNamespace[]>("GET", `${NAMESPACE}/list`, { signal });
  return all.map((it) => ({
    id: it.namespace,
    name: it.namespaceShowName,
    description: it.namespaceDesc ?? "",
    configs: it.configCount,
  }));
}

export async function createNamespace(id: string, name: string, description: string): Promise<void> {
  const params = { customNamespaceId: id, namespaceName: name, namespaceDesc: description };
  await call("POST", NAMESPACE, { params });
}

export async function editNamespace(id: string, name: string, description: string): Promise<void> {
  const params = { namespaceId: id, namespaceName: name, namespaceDesc: description };
  await call("PUT", NAMESPACE, { params });
}

/** Refused while it holds configurations. */
export async function removeNamespace(id: string): Promise<void> {
  await call("DELETE", NAMESPACE, { params: { namespaceId: id } });
}

/** Another node leads. */
export async function handOver(to: string): Promise<void> {
  await ask("POST", "/quorate/v1/cluster/change", { json: { transfer: { to } } });
}

/** What somebody may do: `r` read, `w` write, `a` administer. */
export interface Me {
  user: string;
  isAdmin: boolean;
  areas: Record<string, string>;
  namespaces: Record<string, string>;
  /** To the one thing that was asked about. */
  key: string | null;
}

/** Of a configuration, or of a service. */
export type One = { namespace: string; group: string } & ({ id: string } | { name: string });

export async function me(of?: One, signal?: AbortSignal): Promise<Me> {
  const named = of && ("id" in of ? { dataId: of.id } : { service: of.name });
  const params = { namespace: of?.namespace, group: of?.group, ...named };
  return (await ask("GET", "/quorate/v1/me", { params, signal })) as Me;
}
