// Naming API: services and instances.

import { requestJson } from "./client.ts";
import { type Page, MAX_PAGE_SIZE } from "./configs.ts";
import type { Sent } from "./exact.ts";
import { withoutEmpty } from "./params.ts";
import type { Schemas } from "./schema.ts";

export interface ServiceKey {
  namespace: string;
  group: string;
  name: string;
}

/** In the order of `sort=health`. `down`: no healthy instance receives traffic. `degraded`: some instance does not. */
export const SERVICE_STATUSES = ["down", "degraded", "ok", "empty"] as const;
export type ServiceStatus = (typeof SERVICE_STATUSES)[number];
export type ServiceRow = Schemas["Service"];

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

/** Returns one page of matching services. `page` is 0-based. */
export async function findServices(
  filter: ServiceFilter,
  page: number,
  size: number,
  signal?: AbortSignal,
): Promise<Page<ServiceRow>> {
  const params = { ...withoutEmpty(filter), skip: page * size, limit: size };
  const { total, services } = await requestJson("GET", PATH, { params, signal });
  return { total, items: services };
}

export type InstanceAddress = Pick<Instance, "ip" | "port" | "cluster">;

export type UnhealthyCause = NonNullable<Schemas["ServiceEvents"]["events"][number]["check"]>;
export type Instance = Schemas["Instances"]["instances"][number];

export interface InstanceList extends Page<Instance> {
  /** The counts of the whole service, regardless of the filter. */
  service: ServiceRow;
}

/** Returns the matching instances of all clusters, unhealthy ones first. */
export async function listInstances(
  key: ServiceKey,
  filter: InstanceFilter,
  signal?: AbortSignal,
  limit = MAX_PAGE_SIZE,
): Promise<InstanceList> {
  const params = { ...keyParams(key), ...withoutEmpty(filter), limit };
  const { total, instances, service } = await requestJson("GET", `${PATH}/instances`, { params, signal });
  return { total, items: instances, service };
}

/** Operator overrides, which take precedence over later registrations. Absent fields are unchanged. */
export type InstanceOverride = Sent<
  Pick<Schemas["InstanceChange"], "weight" | "isEnabled" | "metadata" | "clearOverrides">
>;

/** Applies the override to all the instances atomically. */
export async function updateInstances(
  key: ServiceKey,
  addresses: InstanceAddress[],
  override: InstanceOverride,
): Promise<void> {
  const instances = addresses.map(({ ip, port, cluster }) => ({ ip, port, cluster }));
  await requestJson("POST", `${PATH}/instances`, { json: { ...keyParams(key), instances, ...override } });
}
