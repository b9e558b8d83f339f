// Reads a config for display, also without quorum.

import { useEffect, useRef } from "preact/hooks";

import { isQuorumError } from "../../api/client.ts";
import { type Config, type ConfigKey, getConfig, RULES_GROUP } from "../../api/configs.ts";
import { getMaskedVersion, getMasking, type MaskedVersion, type Masking } from "../../api/masking.ts";
import { isEventFor, type Query, usePolling, useQuery, useServerEvents } from "../../hooks/query.ts";
import { hasQuorum } from "../../status.ts";
import { isRevealed } from "./reveal.tsx";

export interface ConfigView {
  live: Config | undefined;
  /** Whether `live` is the node's local copy, which no quorum confirmed. */
  isStale: boolean;
}

export async function viewConfig(key: ConfigKey, signal: AbortSignal): Promise<ConfigView> {
  try {
    if (hasQuorum.peek()) return { live: await getConfig(key, signal), isStale: false };
  } catch (error) {
    if (!isQuorumError(error)) throw error;
  }
  return { live: await getConfig(key, signal, "local"), isStale: true };
}

/** Calls `refetch` when the config or one of its gray releases changes. */
export function useConfigEvents(key: ConfigKey, refetch: () => void): void {
  useServerEvents(
    refetch,
    ({ configs, again }) => again.includes("configs") || configs.some((it) => isEventFor(it, key)),
  );
}

const STALE_RETRY_MS = 3000;

export interface ShownConfig extends ConfigView {
  masking: Masking;
  /** Whether the real content was not read. `live` is then `undefined`, and `masked` has the config if it exists. */
  isHidden: boolean;
  masked?: MaskedVersion | undefined;
}

async function showConfig(key: ConfigKey, signal: AbortSignal): Promise<ShownConfig> {
  const masking = await getMasking(key, signal);
  if (!masking.isMasked || isRevealed(key)) return { ...(await viewConfig(key, signal)), masking, isHidden: false };
  const masked = await getMaskedVersion(key, "current", signal);
  return { live: undefined, isStale: false, masking, isHidden: true, masked };
}

/** Fetches a config, or its masked view, and keeps it up to date. */
export function useLiveConfig(key: ConfigKey): Query<ShownConfig> {
  const query = useQuery((signal) => showConfig(key, signal), []);
  const maskingRules = { ...key, group: RULES_GROUP, id: "secrets.json" };
  useConfigEvents(key, query.refetch);
  useServerEvents(query.refetch, ({ configs }) => configs.some((it) => isEventFor(it, maskingRules)));
  usePolling(STALE_RETRY_MS, query, query.data?.isStale === true && hasQuorum.value);
  const conditions = `${hasQuorum.value} ${isRevealed(key)}`;
  const previous = useRef(conditions);
  useEffect(() => {
    if (previous.current !== conditions) query.refetch();
    previous.current = conditions;
  }, [conditions]);
  return query;
}
