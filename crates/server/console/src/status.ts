// The cluster's health as the serving node reports it.

import { signal } from "@preact/signals";

/** False while the cluster has lost quorum: writes fail and reads may be stale. */
export const hasQuorum = signal(true);
