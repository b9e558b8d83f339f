// Polls the cluster's health, for the status banner and for pages that mark their data as stale.

import { computed, signal } from "@preact/signals";

import { ApiError } from "./api/client.ts";
import { waitUntilVisible } from "./api/events.ts";
import { type ClusterStatus, getStatus } from "./api/overview.ts";

const POLL_INTERVAL_MS = 3000;
const RETRY_INTERVAL_MS = 1000;
/** The route never waits for another node, so a slower response means that the node is frozen or cut off. */
const TIMEOUT_MS = 5000;
/** A single failed request does not raise the banner. */
const FAILURES_UNTIL_UNREACHABLE = 2;
/** No response, or a reverse proxy's report that the node is down. */
const UNREACHABLE_STATUSES = new Set([0, 502, 503, 504]);

/** The latest status, or `undefined` if the node has not reported one. */
export const clusterStatus = signal<ClusterStatus | undefined>(undefined);
export const isNodeUnreachable = signal(false);
/** Whether the first request for the status has succeeded or failed. */
export const isStatusSettled = signal(false);

/** False while the cluster has lost quorum: writes fail and reads may be stale. */
export const hasQuorum = computed(() => clusterStatus.value?.hasQuorum ?? true);

let isStarted = false;

/** Polls while the tab is visible, until the page is closed. Later calls do nothing. */
export async function pollStatus(): Promise<void> {
  if (isStarted) return;
  isStarted = true;
  let failures = 0;
  for (;;) {
    await waitUntilVisible();
    try {
      const status = await getStatus(AbortSignal.timeout(TIMEOUT_MS));
      if (JSON.stringify(status) !== JSON.stringify(clusterStatus.peek())) clusterStatus.value = status;
      failures = 0;
    } catch (error) {
      const hasResponded = error instanceof ApiError && !UNREACHABLE_STATUSES.has(error.status);
      // A node that responds with an error is reachable, but its status is unknown.
      if (hasResponded) clusterStatus.value = undefined;
      failures = hasResponded ? 0 : failures + 1;
    }
    isNodeUnreachable.value = failures >= FAILURES_UNTIL_UNREACHABLE;
    isStatusSettled.value = true;
    await new Promise((resolve) => setTimeout(resolve, failures === 1 ? RETRY_INTERVAL_MS : POLL_INTERVAL_MS));
  }
}
