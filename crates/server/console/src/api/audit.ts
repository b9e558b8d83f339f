// Audit log API: queries and integrity verification.

import { requestJson } from "./client.ts";
import { withoutEmpty } from "./params.ts";
import type { Schemas } from "./schema.ts";

const PATH = "/quorate/v1/audit";

export const OUTCOMES = ["done", "refused", "observed", "failed", "unfinished"] as const;
export type Outcome = (typeof OUTCOMES)[number];

export type AuditRecord = Schemas["Audit"]["records"][number];

/** Empty strings match every record. */
export interface AuditFilter {
  /** Length of the time range that ends now, such as `24h`. */
  since: string;
  /** An exact username. */
  user: string;
  /** A substring, or a pattern with `*`. The same applies to `resource`. */
  action: string;
  resource: string;
  outcome: Outcome | "";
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

/**
 * Returns the newest matching records after the cursor. The server bounds what it examines for one response, so this
 * follows the cursor until the page is full.
 */
export async function queryAuditLog(
  filter: AuditFilter,
  after: string | undefined,
  signal?: AbortSignal,
  limit: number = PAGE_SIZE,
): Promise<AuditPage> {
  const params = { ...withoutEmpty(filter), limit, after };
  const { records, next, isCut, silentNodes } = await requestJson("GET", PATH, { params, signal });
  const older =
    next !== undefined && records.length < limit
      ? await queryAuditLog(filter, next, signal, limit - records.length)
      : { records: [], next, isTruncated: isCut && next === undefined, unreachableNodes: 0 };
  return {
    ...older,
    records: [...records.toReversed(), ...older.records],
    unreachableNodes: Math.max(silentNodes, older.unreachableNodes),
  };
}

export type ChainCheck = Schemas["AuditCheck"]["changes"];

export interface AuditVerification {
  replicated: ChainCheck;
  nodes: (ChainCheck & { node: string })[];
  unreachableNodes: number;
}

/** Verifies the hash chains of the replicated log and of each node's files. */
export async function verifyAuditLog(signal?: AbortSignal): Promise<AuditVerification> {
  const { changes, nodes, silentNodes } = await requestJson("GET", `${PATH}/check`, { signal });
  return { replicated: changes, nodes, unreachableNodes: silentNodes };
}
