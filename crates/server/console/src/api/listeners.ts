// Listener API: the clients of one config.

import { requestJson } from "./client.ts";
import type { HoldingGap, HoldingState } from "./clients.ts";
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

/** A running client that has a config, whether it listens or not. */
export type KnownClient = Omit<Schemas["OtherClient"], "user" | "sdk"> & { state: HoldingState; tag?: string };

export interface KnownClients extends Pick<Schemas["Clients"], "silentNodes"> {
  items: KnownClient[];
  /** The number of clients, which can exceed the length of `items`. */
  total: number;
  /** The number of clients in each state. */
  known: Record<HoldingState, number> | undefined;
  incomplete: HoldingGap[];
  isMissing: boolean;
  suggestion: Schemas["Clients"]["suggestion"];
}

function fromListener({ state = "unknown", ...listener }: Listener): KnownClient {
  return { ...listener, state, isListening: true, isAbsent: false, lastReadMs: null };
}

/** Returns a config's listeners and its other running clients. The request surveys the clients of all nodes. */
export async function getKnownClients(key: ConfigKey, signal: AbortSignal): Promise<KnownClients> {
  const params = { ...keyParams(key), all: true };
  const page = await requestJson("GET", "/quorate/v1/configs/clients", { params, signal });
  const { known, silentNodes, suggestion, incomplete = [], isMissing = false } = page;
  const others = (known?.others ?? []).map((it) => Object.assign(it, { state: it.state ?? "unknown" }));
  return {
    items: [...page.clients.map(fromListener), ...others],
    total: page.total + (known?.totalOthers ?? 0),
    known,
    incomplete,
    silentNodes,
    isMissing,
    suggestion,
  };
}
