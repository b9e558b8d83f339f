// Services, their instances and who subscribed to them.

import { ask } from "./client.ts";
import { type Found, MOST } from "./configs.ts";

export interface ServiceKey {
  namespace: string;
  group: string;
  name: string;
}

export interface ServiceRow extends ServiceKey {
  clusters: number;
  instances: number;
  healthy: number;
  /** Those that clients may be given. */
  enabled: number;
  /** So few are healthy that all are given to clients. */
  isProtected: boolean;
}

export interface ServiceFilter {
  /** Absent: all. */
  namespace?: string | undefined;
  /** A text in the name or the group. */
  name?: string;
  /** That of an instance, or how it begins. */
  address?: string;
  /** `health`: those with unhealthy instances first. */
  sort?: "name" | "health";
}

const PATH = "/quorate/v1/services";

const named = ({ namespace, group, name }: ServiceKey) => ({ namespace, group, service: name });

/** A page of what fits, counted from 0. */
export async function findServices(
  { namespace, name, address, sort }: ServiceFilter,
  page: number,
  size: number,
  signal?: AbortSignal,
): Promise<Found<ServiceRow>> {
  const filter = { namespace, name: name || undefined, address: address || undefined, sort };
  const found = await ask("GET", PATH, { params: { ...filter, skip: page * size, limit: size }, signal });
  const { total, services } = found as { total: number; services: ServiceRow[] };
  return { total, items: services };
}

export interface Place {
  ip: string;
  port: number;
  cluster: string;
}

export interface Instance extends Place {
  weight: number;
  isHealthy: boolean;
  isEnabled: boolean;
  isEphemeral: boolean;
  metadata: Record<string, string>;
}

/** Those of all clusters, the unhealthy first; of one address where one is named. */
export async function instancesOf(key: ServiceKey, address: string, signal?: AbortSignal): Promise<Found<Instance>> {
  const params = { ...named(key), address: address || undefined, limit: MOST };
  const { total, instances } = (await ask("GET", `${PATH}/instances`, { params, signal })) as {
    total: number;
    instances: Instance[];
  };
  return { total, items: instances };
}

/** What an operator says of instances: it counts, whatever they register later. What is absent stays. */
export interface Said {
  weight?: number | undefined;
  isEnabled?: boolean | undefined;
  /** `null` takes a name away that an operator had put there. */
  metadata?: Record<string, string | null> | undefined;
}

/** All of them, or none. */
export async function setInstances(key: ServiceKey, places: Place[], said: Said): Promise<void> {
  const instances = places.map(({ ip, port, cluster }) => ({ ip, port, cluster }));
  await ask("POST", `${PATH}/instances`, { json: { ...named(key), instances, ...said } });
}

export interface Subscriber {
  ip: string;
  port: number;
  app: string;
  agent: string;
}

/** `silentNodes`: so many did not say who subscribed there. */
export async function subscribersOf(
  key: ServiceKey,
  signal?: AbortSignal,
): Promise<Found<Subscriber> & { silentNodes: number }> {
  const params = { ...named(key), limit: MOST };
  const { total, silentNodes, subscribers } = (await ask("GET", `${PATH}/subscribers`, { params, signal })) as {
    total: number;
    silentNodes: number;
    subscribers: Subscriber[];
  };
  return { total, silentNodes, items: subscribers };
}
