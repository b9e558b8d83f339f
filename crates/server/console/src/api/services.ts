// Naming API: services, instances and subscribers.

import { requestJson } from "./client.ts";
import { type Page, MAX_PAGE_SIZE } from "./configs.ts";

export interface ServiceKey {
  namespace: string;
  group: string;
  name: string;
}

export interface ServiceRow extends ServiceKey {
  clusters: number;
  instances: number;
  healthy: number;
  /** Number of enabled instances. */
  enabled: number;
  /** Whether the protection threshold is reached, so that clients also receive unhealthy instances. */
  isProtected: boolean;
}

export interface ServiceFilter {
  /** If absent, all namespaces are searched. */
  namespace?: string | undefined;
  /** Substring of the service name or group. */
  name?: string;
  /** An instance address, or a prefix of one. */
  address?: string;
  /** `health` lists services with unhealthy instances first. */
  sort?: "name" | "health";
}

const PATH = "/quorate/v1/services";

const keyParams = ({ namespace, group, name }: ServiceKey) => ({ namespace, group, service: name });

/** Returns one page of matching services. `page` is 0-based. */
export async function findServices(
  { namespace, name, address, sort }: ServiceFilter,
  page: number,
  size: number,
  signal?: AbortSignal,
): Promise<Page<ServiceRow>> {
  const filter = { namespace, name: name || undefined, address: address || undefined, sort };
  const found = await requestJson("GET", PATH, { params: { ...filter, skip: page * size, limit: size }, signal });
  const { total, services } = found as { total: number; services: ServiceRow[] };
  return { total, items: services };
}

export interface InstanceAddress {
  ip: string;
  port: number;
  cluster: string;
}

export interface Instance extends InstanceAddress {
  weight: number;
  isHealthy: boolean;
  isEnabled: boolean;
  isEphemeral: boolean;
  metadata: Record<string, string>;
}

/** Returns the instances of all clusters, unhealthy ones first. A non-empty `address` filters them. */
export async function listInstances(key: ServiceKey, address: string, signal?: AbortSignal): Promise<Page<Instance>> {
  const params = { ...keyParams(key), address: address || undefined, limit: MAX_PAGE_SIZE };
  const { total, instances } = (await requestJson("GET", `${PATH}/instances`, { params, signal })) as {
    total: number;
    instances: Instance[];
  };
  return { total, items: instances };
}

/** Operator overrides, which take precedence over later registrations. Absent fields are unchanged. */
export interface InstanceOverride {
  weight?: number | undefined;
  isEnabled?: boolean | undefined;
  /** A `null` value removes an earlier override of that key. */
  metadata?: Record<string, string | null> | undefined;
}

/** Applies the override to all the instances atomically. */
export async function updateInstances(
  key: ServiceKey,
  addresses: InstanceAddress[],
  override: InstanceOverride,
): Promise<void> {
  const instances = addresses.map(({ ip, port, cluster }) => ({ ip, port, cluster }));
  await requestJson("POST", `${PATH}/instances`, { json: { ...keyParams(key), instances, ...override } });
}

export interface Subscriber {
  ip: string;
  port: number;
  app: string;
  agent: string;
}

/** Returns a service's subscribers. `silentNodes` counts the nodes that did not report theirs. */
export async function listSubscribers(
  key: ServiceKey,
  signal?: AbortSignal,
): Promise<Page<Subscriber> & { silentNodes: number }> {
  const params = { ...keyParams(key), limit: MAX_PAGE_SIZE };
  const { total, silentNodes, subscribers } = (await requestJson("GET", `${PATH}/subscribers`, { params, signal })) as {
    total: number;
    silentNodes: number;
    subscribers: Subscriber[];
  };
  return { total, silentNodes, items: subscribers };
}
