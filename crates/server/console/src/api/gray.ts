// A release that some clients are given before all others.

import { call } from "./client.ts";
import type { Key, Wanted } from "./configs.ts";

export interface Gray {
  content: string;
  md5: string;
  encryptedDataKey: string;
  /** Addresses of the clients that are given it. */
  clients: string[];
}

interface WireGray {
  content: string;
  md5: string;
  encryptedDataKey: string | null;
  grayRule: string;
}

const PATH = "/v3/console/cs/config";
const named = ({ namespace, group, id }: Key) => ({ namespaceId: namespace, groupName: group, dataId: id });

export async function gray(key: Key, signal?: AbortSignal): Promise<Gray | undefined> {
  const found = await call<WireGray | null>("GET", `${PATH}/beta`, { params: named(key), signal });
  if (found === null) return undefined;
  const { expr } = JSON.parse(found.grayRule) as { expr: string };
  const { content, md5 } = found;
  const clients = expr.split(",").map((it) => it.trim());
  return { content, md5, encryptedDataKey: found.encryptedDataKey ?? "", clients };
}

/** Begins one, or replaces what is there of it. */
export async function beginGray(key: Key, wanted: Wanted, clients: string[]): Promise<void> {
  const { content, type, description, tags, application, encryptedDataKey, others } = wanted;
  const said = { content, type, desc: description, configTags: tags, appName: application, encryptedDataKey };
  const params = { ...named(key), ...said, ...others };
  await call("POST", PATH, { params, headers: { betaIps: clients.join(",") } });
}

/** Everybody is given what is live. */
export async function endGray(key: Key): Promise<void> {
  await call("DELETE", `${PATH}/beta`, { params: named(key) });
}
