// Audit log API: queries and integrity verification.

import { requestJson } from "./client.ts";

const PATH = "/quorate/v1/audit";

export const OUTCOMES = ["done", "refused", "observed", "failed", "unfinished"] as const;
export type Outcome = (typeof OUTCOMES)[number];

/** The named actions. Any other is the method and path of a request. */
export const ACTIONS = [
  "read",
  "write",
  "administer",
  "review",
  "masked read",
  "login",
  "logout",
  "login end",
  "start",
  "publish",
  "remove",
  "config reveal",
  "policy emergency",
  "user add",
  "user password",
  "user disable",
  "user enable",
  "user remove",
  "role bind",
  "role unbind",
  "role grant",
  "role revoke",
  "token add",
  "token revoke",
  "issuer add",
  "issuer remove",
  "auth mode",
  "auth rotate-keys",
  "access import",
];

export interface AuditRecord {
  timeMs: number;
  /** ID of the node that handled the request. Empty for config changes, which come from the history. */
  node: string;
  /** Empty for an unauthenticated caller. */
  user: string;
  /** ID of the password or API token that was used. */
  credential?: string;
  address: string;
  client?: string;
  action: string;
  resource: string;
  /** Set if a config change applied only to this gray release. */
  grayName?: string;
  outcome: Outcome;
  /** Number of identical events within a minute. */
  count: number;
}

/** Empty strings match every record. */
export interface AuditFilter {
  /** Length of the time range that ends now, such as `24h`. */
  since: string;
  /** An exact username. */
  user: string;
  /** A substring, or a pattern with `*`. The same applies to `resource`. */
  action: string;
  resource: string;
  outcome: string;
}

export interface AuditPage {
  /** Newest first. */
  records: AuditRecord[];
  /** The cursor of the next older page, or `undefined` on the last page. */
  next: string | undefined;
  /** Whether older records were omitted and no further page has them. */
  isTruncated: boolean;
  unreachableNodes: number;
}

const PAGE_SIZE = 50;

/** Returns the newest matching records after the cursor. Skips empty pages, which can occur before the end. */
export async function queryAuditLog(
  filter: AuditFilter,
  after: string | undefined,
  signal?: AbortSignal,
): Promise<AuditPage> {
  const criteria = Object.fromEntries(Object.entries(filter).filter(([, value]) => value !== ""));
  const params = { ...criteria, limit: PAGE_SIZE, after };
  const { records, next, isCut, silentNodes } = (await requestJson("GET", PATH, { params, signal })) as {
    records: AuditRecord[];
    next?: string;
    isCut: boolean;
    silentNodes: number;
  };
  if (records.length === 0 && next !== undefined && silentNodes === 0) return queryAuditLog(filter, next, signal);
  return {
    records: records.toReversed(),
    next,
    isTruncated: isCut && next === undefined,
    unreachableNodes: silentNodes,
  };
}

export interface ChainCheck {
  /** Number of valid records, up to the first fault. */
  records: number;
  fault?: string | null;
}

export interface AuditVerification {
  replicated: ChainCheck;
  nodes: (ChainCheck & { node: string })[];
  unreachableNodes: number;
}

/** Verifies the hash chains of the replicated log and of each node's files. */
export async function verifyAuditLog(signal?: AbortSignal): Promise<AuditVerification> {
  const { changes, nodes, silentNodes } = (await requestJson("GET", `${PATH}/check`, { signal })) as {
    changes: ChainCheck;
    nodes: AuditVerification["nodes"];
    silentNodes: number;
  };
  return { replicated: changes, nodes, unreachableNodes: silentNodes };
}
