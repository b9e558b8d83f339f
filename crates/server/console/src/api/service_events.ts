// The timeline of a service.

import { requestJson } from "./client.ts";
import type { ServiceKey, UnhealthyCause } from "./services.ts";

export interface ServiceEvent {
  timeMs: number;
  type: string;
  ip?: string;
  port?: number;
  cause?: string;
  /** Whether the same client registered another address instead. */
  isReplaced?: boolean;
  check?: UnhealthyCause;
  config?: { namespace: string; group: string; dataId: string };
  /** The revision of `config`. Absent if the config was deleted. */
  revision?: number;
  /** Whether another process at the address may have received `config` instead. */
  isAmbiguous?: boolean;
  subscribers?: number;
  /** The number of dropped changes. */
  count?: number;
}

export interface ServiceEventList {
  total: number;
  events: ServiceEvent[];
  silentNodes: number;
  trimmedMs: number | null;
  droppedMs: number | null;
}

/** Returns the newest events. `since` is an age such as `12h`, or empty for all. */
export async function listServiceEvents(
  { namespace, group, name }: ServiceKey,
  since: string,
  signal?: AbortSignal,
): Promise<ServiceEventList> {
  const params = { namespace, group, service: name, since };
  return (await requestJson("GET", "/quorate/v1/services/events", { params, signal })) as ServiceEventList;
}
