// API for the status banner and the overview page.

import { requestJson } from "./client.ts";
import { WITHOUT_REGISTRY } from "./kinds.ts";
import type { Alarm } from "./server.ts";

/** The cluster's health as seen from the node that responds. */
export interface ClusterStatus {
  voters: number;
  reachableVoters: number;
  hasQuorum: boolean;
  hasLeader: boolean;
  /** Number of further voter failures that the quorum survives. */
  faultTolerance: number;
  /** Whether this node's data may be behind. */
  isStale: boolean;
  alarms: Alarm[];
}

export const getStatus = async (signal: AbortSignal): Promise<ClusterStatus> =>
  (await requestJson("GET", "/quorate/v1/status", { signal })) as ClusterStatus;

export interface Series {
  intervalMs: number;
  /** Oldest first. Requests and publishes are counts for the interval. */
  points: { time: number; httpRequests: number; publishes: number; connections: number }[];
}

export const getSeries = async (signal: AbortSignal): Promise<Series> =>
  (await requestJson("GET", "/quorate/v1/series", { signal })) as Series;

/** Number of rows in each list of the overview. */
const ROWS = 6;

interface UnhealthyServices {
  total: number;
  services: {
    namespace: string;
    group: string;
    name: string;
    instances: number;
    available: number;
    healthy: number;
    isProtected: boolean;
    status: "down" | "degraded";
  }[];
}

export async function getUnhealthyServices(signal: AbortSignal): Promise<UnhealthyServices> {
  const params = { status: "down,degraded", sort: "health", limit: ROWS };
  return (await requestJson("GET", "/quorate/v1/services", { params, signal })) as UnhealthyServices;
}

interface ConfigEvent {
  namespace: string;
  group: string;
  dataId: string;
  time: number;
  user: string;
  address: string;
}

interface ActiveGrayReleases {
  total: number;
  releases: (ConfigEvent & { name: string; addresses: string[] | null; tag: string | null; labels?: string })[];
}

export const getActiveGrayReleases = async (signal: AbortSignal): Promise<ActiveGrayReleases> =>
  (await requestJson("GET", "/quorate/v1/gray", { params: { limit: ROWS }, signal })) as ActiveGrayReleases;

interface RecentChanges {
  records: (ConfigEvent & {
    id: number;
    operation: "create" | "update" | "remove";
    grayName: string | null;
    note?: string | null;
  })[];
}

export const getRecentChanges = async (signal: AbortSignal): Promise<RecentChanges> =>
  (await requestJson("GET", "/quorate/v1/history", {
    params: { limit: ROWS, kind: WITHOUT_REGISTRY },
    signal,
  })) as RecentChanges;
