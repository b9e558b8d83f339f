// Usage API: the readers of configs, and the callers and dependencies of a service.

import { requestJson } from "./client.ts";
import { type ConfigKey, MAX_PAGE_SIZE } from "./configs.ts";
import type { Observation } from "./observation.ts";
import type { ServiceKey, ServiceRow } from "./services.ts";

/** A reader of a config or a caller of a service. Unknown attributes are empty. */
export interface Reader {
  application: string;
  nameSource: "reported" | "service" | "user" | "unknown";
  address: string;
  /** The port for UDP pushes, or 0. */
  port: number;
  user: string;
  sdk: string;
  protocol: "http" | "grpc" | "dns";
  isSubscribed: boolean;
  lastSeen: number;
}

export interface ConfigUse {
  group: string;
  dataId: string;
  /** Whether Quorate itself reads the config. */
  isInternal: boolean;
  listeners: number;
  lastRead: number | null;
  lastListened: number | null;
  readers: Reader[];
  isCut: boolean;
}

export interface ReadersReport extends Observation {
  configs: ConfigUse[];
}

const READERS = "/quorate/v1/configs/readers";
const wireName = ({ namespace, group, id }: ConfigKey) => ({ namespace, group, dataId: id });

export const getReaders = async (key: ConfigKey, signal: AbortSignal): Promise<ReadersReport> =>
  (await requestJson("GET", READERS, { params: { ...wireName(key), limit: MAX_PAGE_SIZE }, signal })) as ReadersReport;

/** Returns the use of several configs in their order, each with only its last few readers. */
export const getLastReaders = async (keys: ConfigKey[], signal: AbortSignal): Promise<ReadersReport> =>
  (await requestJson("POST", READERS, { json: { configs: keys.map(wireName) }, signal })) as ReadersReport;

export interface Dependency extends ServiceKey {
  /** `null` if the service does not exist. */
  status: ServiceRow["status"] | null;
  lastSeen: number;
}

export interface CallersReport extends Observation {
  total: number;
  callers: Reader[];
  applications: { name: string; lastSeen: number }[];
  dependencies: Dependency[];
  isCut: boolean;
}

export async function getCallers({ namespace, group, name }: ServiceKey, signal: AbortSignal): Promise<CallersReport> {
  const params = { namespace, group, service: name, limit: MAX_PAGE_SIZE };
  return (await requestJson("GET", "/quorate/v1/services/callers", { params, signal })) as CallersReport;
}
