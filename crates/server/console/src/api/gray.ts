// Gray release API. A gray release serves a different version of a config to selected clients.

import { requestData } from "./client.ts";
import type { ConfigKey, ConfigVersion } from "./configs.ts";

export interface GrayRelease {
  content: string;
  md5: string;
  encryptedDataKey: string;
  /** IP addresses of the targeted clients. */
  clients: string[];
}

interface WireGray {
  content: string;
  md5: string;
  encryptedDataKey: string | null;
  grayRule: string;
}

const PATH = "/v3/console/cs/config";
const nacosKeyParams = ({ namespace, group, id }: ConfigKey) => ({
  namespaceId: namespace,
  groupName: group,
  dataId: id,
});

export async function getGrayRelease(key: ConfigKey, signal?: AbortSignal): Promise<GrayRelease | undefined> {
  const found = await requestData<WireGray | null>("GET", `${PATH}/beta`, { params: nacosKeyParams(key), signal });
  if (found === null) return undefined;
  const { expr } = JSON.parse(found.grayRule) as { expr: string };
  const { content, md5 } = found;
  const clients = expr.split(",").map((it) => it.trim());
  return { content, md5, encryptedDataKey: found.encryptedDataKey ?? "", clients };
}

/** Starts a gray release, or replaces the existing one. */
export async function publishGrayRelease(key: ConfigKey, desired: ConfigVersion, clients: string[]): Promise<void> {
  const { content, type, description, tags, application, encryptedDataKey, others } = desired;
  const fields = { content, type, desc: description, configTags: tags, appName: application, encryptedDataKey };
  const params = { ...nacosKeyParams(key), ...fields, ...others };
  await requestData("POST", PATH, { params, headers: { betaIps: clients.join(",") } });
}

/** Stops the gray release, so that all clients receive the live version. */
export async function stopGrayRelease(key: ConfigKey): Promise<void> {
  await requestData("DELETE", `${PATH}/beta`, { params: nacosKeyParams(key) });
}
