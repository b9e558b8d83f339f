// Listener API: the clients of one config.

import { requestJson } from "./client.ts";
import type { Suggestion } from "./clients.ts";
import { type ConfigKey, keyParams } from "./configs.ts";

export interface Listener {
  address: string;
  app: string;
  tag: string;
  protocol: string;
  node: string;
  md5: string | null;
  /** Whether the client has the content that it should receive, which can be a gray release. */
  isCurrent: boolean;
}

export interface Listeners {
  /** `total` and `current` include listeners beyond those in `items`. */
  total: number;
  current: number;
  /** Number of nodes that did not report their listeners. */
  silentNodes: number;
  isMissing?: boolean;
  suggestion?: Suggestion;
  items: Listener[];
}

/** Returns a config's listeners, outdated ones first. */
export async function getListeners(key: ConfigKey, signal?: AbortSignal): Promise<Listeners> {
  const found = await requestJson("GET", "/quorate/v1/configs/clients", { params: keyParams(key), signal });
  const { clients, ...counts } = found as Omit<Listeners, "items"> & { clients: Listener[] };
  return { ...counts, items: clients };
}
