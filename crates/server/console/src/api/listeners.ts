// Listener API: the clients of one config, and the configs of one client.

import { addressSpellings } from "../client_addresses.ts";
import { requestJson } from "./client.ts";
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
  items: Listener[];
}

/** Returns a config's listeners, outdated ones first. */
export async function getListeners(key: ConfigKey, signal?: AbortSignal): Promise<Listeners> {
  const found = await requestJson("GET", "/quorate/v1/configs/clients", { params: keyParams(key), signal });
  const { clients, ...counts } = found as Omit<Listeners, "items"> & { clients: Listener[] };
  return { ...counts, items: clients };
}

export interface ListenedConfigs {
  total: number;
  silentNodes: number;
  isTruncated: boolean;
  items: (Listener & ConfigKey)[];
}

interface WireListeners {
  total: number;
  next: string | null;
  isCut: boolean;
  silentNodes: number;
  listeners: (Listener & { namespace: string; group: string; dataId: string })[];
}

const MAX_LISTENED_CONFIGS = 1000;

/** Returns the configs that the clients at an address listen to, in all namespaces. */
export async function findListenedConfigs(address: string, signal: AbortSignal): Promise<ListenedConfigs> {
  const request = (spelling: string) =>
    requestJson("GET", "/quorate/v1/listeners", { params: { address: spelling, limit: MAX_LISTENED_CONFIGS }, signal });
  const pages = (await Promise.all(addressSpellings(address).map(request))) as WireListeners[];
  return {
    total: pages.reduce((sum, page) => sum + page.total, 0),
    silentNodes: Math.max(...pages.map((page) => page.silentNodes)),
    isTruncated: pages.some((page) => page.isCut || page.next !== null),
    items: pages.flatMap((page) => page.listeners).map(({ dataId, ...same }) => Object.assign(same, { id: dataId })),
  };
}
