// Service management API: creation, deletion, settings and the health checks of clusters.

import { applyPatch, type KeyValuePatch } from "../key_values.ts";
import { requestData } from "./client.ts";
import type { InstanceAddress, ServiceKey } from "./services.ts";

const SERVICE = "/v3/console/ns/service";
const ADMIN = "/nacos/v3/admin/ns";

export const DEFAULT_CHECK_TIMEOUT_MS = 500;
export const CHECK_TYPES = ["TCP", "HTTP", "MYSQL", "NONE"] as const;
export type CheckType = (typeof CHECK_TYPES)[number];

/** A health checker. It can have further fields, which an update must preserve. */
export interface HealthChecker {
  type: CheckType;
  path?: string;
  /** HTTP headers in the form `name:value|name:value`. */
  headers?: string;
  expectedResponseCode?: number;
  /** The MySQL user that the check logs in as. */
  user?: string;
  /** Absent or `null` for the default. */
  timeoutMs?: number | null;
}

export interface ClusterSettings {
  clusterName: string;
  healthChecker: HealthChecker;
  healthyCheckPort: number;
  useInstancePortForCheck: boolean;
  metadata: Record<string, string>;
}

export interface ServiceSettings {
  ephemeral: boolean;
  protectThreshold: number;
  metadata: Record<string, string>;
  selector: { type: string; expression?: string };
  /** The clusters that have instances, by name. */
  clusterMap: Record<string, ClusterSettings>;
}

const keyParams = ({ namespace, group, name }: ServiceKey) => ({
  namespaceId: namespace,
  groupName: group,
  serviceName: name,
});

export const getServiceSettings = (key: ServiceKey, signal?: AbortSignal): Promise<ServiceSettings> =>
  requestData<ServiceSettings>("GET", SERVICE, { params: keyParams(key), signal });

export async function createService(
  key: ServiceKey,
  { ephemeral, protectThreshold, metadata }: Pick<ServiceSettings, "ephemeral" | "protectThreshold" | "metadata">,
): Promise<void> {
  const params = { ...keyParams(key), ephemeral, protectThreshold, metadata: JSON.stringify(metadata) };
  await requestData("POST", SERVICE, { params });
}

/** The edited settings of a service. `undefined` leaves a setting unchanged. */
export interface ServicePatch {
  protectThreshold: number | undefined;
  metadata: KeyValuePatch;
}

/** Applies the patch to the latest settings, because the route resets every setting that a request omits. */
export async function updateService(key: ServiceKey, patch: ServicePatch): Promise<void> {
  const latest = await getServiceSettings(key);
  const params = {
    ...keyParams(key),
    ephemeral: latest.ephemeral,
    protectThreshold: patch.protectThreshold ?? latest.protectThreshold,
    metadata: JSON.stringify(applyPatch(latest.metadata, patch.metadata)),
    selector: JSON.stringify(latest.selector),
  };
  await requestData("PUT", SERVICE, { params });
}

/** Deletes a service. Fails if it has instances. */
export async function deleteService(key: ServiceKey): Promise<void> {
  await requestData("DELETE", SERVICE, { params: keyParams(key) });
}

/** The edited settings of a cluster. Absent or `undefined` fields are unchanged. */
export interface ClusterPatch {
  checker: Partial<HealthChecker>;
  checkPort: number | undefined;
  usesInstancePort: boolean | undefined;
  metadata: KeyValuePatch;
}

/** Applies the patch to the cluster's latest settings, because the route replaces all of them. */
export async function updateCluster(key: ServiceKey, cluster: ClusterSettings, patch: ClusterPatch): Promise<void> {
  const { clusterName } = cluster;
  // The server omits a cluster whose last instance was just removed.
  const latest = (await getServiceSettings(key)).clusterMap[clusterName] ?? cluster;
  // The server rejects the fields of another type.
  const { type, timeoutMs } = latest.healthChecker;
  const kept = (patch.checker.type ?? type) === type ? latest.healthChecker : { timeoutMs };
  const params = {
    ...keyParams(key),
    clusterName,
    checkPort: patch.checkPort ?? latest.healthyCheckPort,
    useInstancePort4Check: patch.usesInstancePort ?? latest.useInstancePortForCheck,
    healthChecker: JSON.stringify({ ...kept, ...patch.checker }),
    metadata: JSON.stringify(applyPatch(latest.metadata, patch.metadata)),
  };
  await requestData("PUT", `${SERVICE}/cluster`, { params });
}

const instanceParams = (key: ServiceKey, { ip, port, cluster }: InstanceAddress) => ({
  ...keyParams(key),
  ip,
  port,
  clusterName: cluster,
});

export async function deregisterPersistentInstance(key: ServiceKey, instance: InstanceAddress): Promise<void> {
  await requestData("DELETE", `${ADMIN}/instance`, { params: { ...instanceParams(key, instance), ephemeral: false } });
}

/** Sets the health of a persistent instance. Its cluster's check type must be `NONE`. */
export async function setInstanceHealth(key: ServiceKey, instance: InstanceAddress, healthy: boolean): Promise<void> {
  await requestData("PUT", `${ADMIN}/health/instance`, { params: { ...instanceParams(key, instance), healthy } });
}
