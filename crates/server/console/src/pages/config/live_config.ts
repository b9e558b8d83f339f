// Reads a config for display, also without quorum.

import { useEffect, useRef } from "preact/hooks";

import { isQuorumError } from "../../api/client.ts";
import { type Config, type ConfigKey, getConfig } from "../../api/configs.ts";
import { isEventFor, type Query, usePolling, useQuery, useServerEvents } from "../../hooks/query.ts";
import { hasQuorum } from "../../status.ts";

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

/** Fetches a config and keeps it up to date. */
export function useLiveConfig(key: ConfigKey): Query<ConfigView> {
  const query = useQuery((signal) => viewConfig(key, signal), []);
  useConfigEvents(key, query.refetch);
  usePolling(STALE_RETRY_MS, query, query.data?.isStale === true && hasQuorum.value);
  const hadQuorum = useRef(hasQuorum.peek());
  useEffect(() => {
    if (hadQuorum.current !== hasQuorum.peek()) query.refetch();
    hadQuorum.current = hasQuorum.peek();
  }, [hasQuorum.value]);
  return query;
}
