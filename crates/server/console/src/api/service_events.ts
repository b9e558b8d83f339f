// The timeline of a service.

import { requestJson } from "./client.ts";
import type { ServiceKey } from "./services.ts";
import type { Schemas } from "./schema.ts";

export type ServiceEvent = ServiceEventList["events"][number];
export type ServiceEventList = Schemas["ServiceEvents"];

/** Returns the newest events. `since` is an age such as `12h`, or empty for all. */
export async function listServiceEvents(
  { namespace, group, name }: ServiceKey,
  since: string,
  signal?: AbortSignal,
): Promise<ServiceEventList> {
  const params = { namespace, group, service: name, since };
  return await requestJson("GET", "/quorate/v1/services/events", { params, signal });
}
