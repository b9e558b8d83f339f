// Naming API: services and instances.

import { requestJson } from "./client.ts";
import { type Page, MAX_PAGE_SIZE } from "./configs.ts";

export interface ServiceKey {
  namespace: string;
  group: string;
  name: string;
}

/** In the order of `sort=health`. `down`: no healthy instance receives traffic. `degraded`: some instance does not. */
export const SERVICE_STATUSES = ["down", "degraded", "ok", "empty"] as const;
export type ServiceStatus = (typeof SERVICE_STATUSES)[number];

export interface ServiceRow extends ServiceKey {
  clusters: number;
  instances: number;
  healthy: number;
  /** Number of instances whose health nothing checks. */
  unchecked?: number;
  /** Number of instances that are offline. */
  disabled: number;
  /** Number of instances that receive traffic. */
  available: number;
  status: ServiceStatus;
  /** The beginning and the cause of the status `down`. */
  outage?: { sinceMs: number; cause: string | null };
  isEphemeral: boolean;
  /** Whether the protection threshold is reached, so that clients also receive unhealthy instances. */
  isProtected: boolean;
  mayWrite: boolean;
}

export interface InstanceFilter {
  /** An instance address, or a prefix of one. */
  address?: string;
  /** `key=value` or `key`. The value can contain `*`. */
  metadata?: string;
}

export interface ServiceFilter extends InstanceFilter {
  /** If absent, all namespaces are searched. */
  namespace?: string | undefined;
  /** A substring of the service name or group, or a pattern with `*`. */
  name?: string;
  /** Comma-separated statuses. */
  status?: string;
  sort?: "name" | "health";
}

const PATH = "/quorate/v1/services";

const keyParams = ({ namespace, group, name }: ServiceKey) => ({ namespace, group, service: name });

const withoutEmpty = (filter: ServiceFilter): Record<string, string> =>
  Object.fromEntries(Object.entries(filter).filter(([, value]) => value));

/** Returns one page of matching services. `page` is 0-based. */
export async function findServices(
  filter: ServiceFilter,
  page: number,
  size: number,
  signal?: AbortSignal,
): Promise<Page<ServiceRow>> {
  const params = { ...withoutEmpty(filter), skip: page * size, limit: size };
  const found = await requestJson("GET", PATH, { params, signal });
  const { total, services } = found as { total: number; services: ServiceRow[] };
  return { total, items: services };
}

export interface InstanceAddress {
  ip: string;
  port: number;
  cluster: string;
}

export const UNHEALTHY_REASONS = [
  "heartbeat_missed",
  "registered_unhealthy",
  "set_manually",
  "connection_refused",
  "connection_failed",
  "timeout",
  "dns_failed",
  "http_status",
  "no_response",
  "mysql_failed",
  "check_not_allowed",
  "unknown",
] as const;

export interface UnhealthyCause {
  /** One of `UNHEALTHY_REASONS`, unless the node runs a newer release. */
  reason: string;
  httpStatus: number | null;
  /** Time of the last heartbeat or health check. */
  time: number | null;
}

export interface Instance extends InstanceAddress {
  weight: number;
  isHealthy: boolean;
  isEnabled: boolean;
  isEphemeral: boolean;
  metadata: Record<string, string>;
  unhealthy: UnhealthyCause | null;
  /** False if only operators set the health. Older nodes omit this field and `isProtected`. */
  isChecked?: boolean;
  /** Whether the instance is unhealthy but receives traffic because of the protection threshold. */
  isProtected?: boolean;
}

export interface InstanceList extends Page<Instance> {
  /** The counts of the whole service, regardless of the filter. Absent if an older node responds during an upgrade. */
  service: ServiceRow | undefined;
}

/** Returns the matching instances of all clusters, unhealthy ones first. */
export async function listInstances(
  key: ServiceKey,
  filter: InstanceFilter,
  signal?: AbortSignal,
): Promise<InstanceList> {
  const params = { ...keyParams(key), ...withoutEmpty(filter), limit: MAX_PAGE_SIZE };
  const { total, instances, service } = (await requestJson("GET", `${PATH}/instances`, { params, signal })) as {
    total: number;
    instances: Instance[];
    service?: ServiceRow;
  };
  return { total, items: instances, service };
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
