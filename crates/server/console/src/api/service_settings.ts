// Service management API: creation, deletion, settings and the health checks of clusters.

import { type MessageKey, t } from "../i18n.ts";
import type { KeyValuePatch } from "../key_values.ts";
import { hasErrorCode, requestData, requestJson } from "./client.ts";
import type { Schemas } from "./schema.ts";
import type { InstanceAddress, ServiceKey } from "./services.ts";

const SERVICE = "/v3/console/ns/service";
const SETTINGS = "/quorate/v1/services/settings";
const ADMIN = "/nacos/v3/admin/ns";

export const DEFAULT_CHECK_TIMEOUT_MS = 500;
export const CHECK_TYPES = ["TCP", "HTTP", "MYSQL", "NONE"] as const;
export type CheckType = (typeof CHECK_TYPES)[number];

export type ServiceSettings = Schemas["ServiceSettings"];
export type ClusterSettings = Schemas["ServiceCluster"];

/** The rules that only the server decides, some by its settings. A pattern's group is the limit. */
const SERVER_RULES: [pattern: RegExp, field: string, message: MessageKey][] = [
  [/Param 'serviceName'/, "name", "invalidServiceName"],
  [/Param 'group'/, "group", "invalidServiceGroup"],
  [/healthChecker: "path"/, "path", "invalidCheckPath"],
  [/healthChecker: "expectedResponseCode"/, "status", "invalidCheckStatus"],
  [/healthChecker: "headers"/, "headers", "invalidCheckHeaders"],
  [/metadata.*(?:limit is|not exceed) (\d+)/i, "metadata", "metadataTooLong"],
];

/** Returns the field of a service, cluster or instance that the server has rejected, and the rule that it breaks. */
export function findServiceField(error: unknown): { field: string; message: string } | undefined {
  if (!hasErrorCode(error, "invalid_request", "too_large")) return undefined;
  for (const [pattern, field, message] of SERVER_RULES) {
    const match = pattern.exec(error.message);
    if (match) return { field, message: t(message, { n: match[1] ?? "" }) };
  }
  return undefined;
}

const keyParams = ({ namespace, group, name }: ServiceKey) => ({
  namespaceId: namespace,
  groupName: group,
  serviceName: name,
});

const nativeKey = ({ namespace, group, name }: ServiceKey) => ({ namespace, group, service: name });

export const getServiceSettings = (key: ServiceKey, signal?: AbortSignal): Promise<ServiceSettings> =>
  requestJson("GET", SETTINGS, { params: nativeKey(key), signal });

export async function createService(
  key: ServiceKey,
  { isEphemeral, protectThreshold, metadata }: Pick<ServiceSettings, "isEphemeral" | "protectThreshold" | "metadata">,
): Promise<void> {
  const params = { ...keyParams(key), ephemeral: isEphemeral, protectThreshold, metadata: JSON.stringify(metadata) };
  await requestData("POST", SERVICE, { params });
}

/** The edited settings of a service. `undefined` leaves a setting unchanged. */
export interface ServicePatch {
  protectThreshold: number | undefined;
  metadata: KeyValuePatch;
}

export async function updateService(key: ServiceKey, { protectThreshold, metadata }: ServicePatch): Promise<void> {
  await requestJson("POST", SETTINGS, { json: { ...nativeKey(key), protectThreshold, metadata } });
}

/** Deletes a service. Fails if it has instances. */
export async function deleteService(key: ServiceKey): Promise<void> {
  await requestData("DELETE", SERVICE, { params: keyParams(key) });
}

/** The edited health check of a cluster. Absent fields are unchanged. */
export interface CheckPatch {
  /** `null` restores a field's default. */
  healthChecker: { [Field in keyof Schemas["HealthChecker"]]?: Schemas["HealthChecker"][Field] | null };
  checkPort?: number;
  usesInstancePort?: boolean;
}

type ClusterPatch = CheckPatch & { metadata?: KeyValuePatch };

export async function updateCluster(key: ServiceKey, name: string, patch: ClusterPatch): Promise<void> {
  await requestJson("POST", SETTINGS, { json: { ...nativeKey(key), cluster: { name, ...patch } } });
}

const instanceParams = (key: ServiceKey, { ip, port, cluster }: InstanceAddress) => ({
  ...keyParams(key),
  ip,
  port,
  clusterName: cluster,
});

/** Registers an instance, or replaces the one at the same address. */
export async function registerPersistentInstance(
  key: ServiceKey,
  instance: InstanceAddress,
  weight: number,
  metadata: Record<string, string>,
): Promise<void> {
  const params = { ...instanceParams(key, instance), ephemeral: false, weight, metadata: JSON.stringify(metadata) };
  await requestData("POST", `${ADMIN}/instance`, { params });
}

export async function deregisterPersistentInstance(key: ServiceKey, instance: InstanceAddress): Promise<void> {
  await requestData("DELETE", `${ADMIN}/instance`, { params: { ...instanceParams(key, instance), ephemeral: false } });
}

/** Sets the health of a persistent instance. Its cluster's check type must be `NONE`. */
export async function setInstanceHealth(key: ServiceKey, instance: InstanceAddress, healthy: boolean): Promise<void> {
  await requestData("PUT", `${ADMIN}/health/instance`, { params: { ...instanceParams(key, instance), healthy } });
}
