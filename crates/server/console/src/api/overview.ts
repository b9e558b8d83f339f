// API for the status banner and the overview page.

import { requestJson } from "./client.ts";
import { WITHOUT_REGISTRY } from "./kinds.ts";
import type { Schemas } from "./schema.ts";

/** The cluster's health as seen from the node that responds. */
export type ClusterStatus = Schemas["Status"];

export const getStatus = (signal: AbortSignal): Promise<ClusterStatus> =>
  requestJson("GET", "/quorate/v1/status", { signal });

export type Series = Schemas["Series"];

export const getSeries = (signal: AbortSignal): Promise<Series> => requestJson("GET", "/quorate/v1/series", { signal });

/** Number of rows in each list of the overview. */
const ROWS = 6;

/** Without a namespace, this list and the following ones cover all namespaces. */
export function getUnhealthyServices(namespace: string | undefined, signal: AbortSignal) {
  const params = { namespace, status: "down,degraded", sort: "health", limit: ROWS } as const;
  return requestJson("GET", "/quorate/v1/services", { params, signal });
}

export const getActiveGrayReleases = (namespace: string | undefined, signal: AbortSignal) =>
  requestJson("GET", "/quorate/v1/gray", { params: { namespace, limit: ROWS }, signal });

export const getRecentChanges = (namespace: string | undefined, signal: AbortSignal) =>
  requestJson("GET", "/quorate/v1/history", { params: { namespace, limit: ROWS, kind: WITHOUT_REGISTRY }, signal });
