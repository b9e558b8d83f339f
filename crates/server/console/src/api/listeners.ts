// Listener API: the clients of one config.

import { requestJson } from "./client.ts";
import { type ConfigKey, keyParams } from "./configs.ts";
import type { Schemas } from "./schema.ts";

export type Listener = Schemas["Clients"]["clients"][number];
export type Listeners = Omit<Schemas["Clients"], "clients"> & { items: Listener[] };

/** Returns a config's listeners, outdated ones first. */
export async function getListeners(key: ConfigKey, signal?: AbortSignal): Promise<Listeners> {
  const { clients, ...counts } = await requestJson("GET", "/quorate/v1/configs/clients", {
    params: keyParams(key),
    signal,
  });
  return { ...counts, items: clients };
}
