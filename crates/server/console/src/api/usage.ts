// Usage API: the readers of configs, and the callers and dependencies of a service.

import { requestJson } from "./client.ts";
import { type ConfigKey, MAX_PAGE_SIZE } from "./configs.ts";
import type { ServiceKey } from "./services.ts";
import type { Schemas } from "./schema.ts";

/** A reader of a config or a caller of a service. Unknown attributes are empty. */
export type Reader = Schemas["Reader"];
export type ConfigUse = ReadersReport["configs"][number];
export type ReadersReport = Schemas["Readers"];

const READERS = "/quorate/v1/configs/readers";
const wireName = ({ namespace, group, id }: ConfigKey) => ({ namespace, group, dataId: id });

export const getReaders = (key: ConfigKey, signal: AbortSignal): Promise<ReadersReport> =>
  requestJson("GET", READERS, { params: { ...wireName(key), limit: MAX_PAGE_SIZE }, signal });

/** Returns the use of several configs in their order, each with only its last few readers. */
export const getLastReaders = (keys: ConfigKey[], signal: AbortSignal): Promise<ReadersReport> =>
  requestJson("POST", READERS, { json: { configs: keys.map(wireName) }, signal });

export type Dependency = CallersReport["dependencies"][number];
export type CallersReport = Schemas["Callers"];

export async function getCallers({ namespace, group, name }: ServiceKey, signal: AbortSignal): Promise<CallersReport> {
  const params = { namespace, group, service: name, limit: MAX_PAGE_SIZE };
  return await requestJson("GET", "/quorate/v1/services/callers", { params, signal });
}
