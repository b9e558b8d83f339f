// Audit log API: queries and integrity verification.

import { requestJson } from "./client.ts";
import { withoutEmpty } from "./params.ts";
import type { Schemas } from "./schema.ts";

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

/** Returns the newest matching records after the cursor. Skips empty pages, which can occur before the end. */
export async function queryAuditLog(
  filter: AuditFilter,
  after: string | undefined,
  signal?: AbortSignal,
): Promise<AuditPage> {
  const params = { ...withoutEmpty(filter), limit: PAGE_SIZE, after };
  const { records, next, isCut, silentNodes } = await requestJson("GET", PATH, { params, signal });
  if (records.length === 0 && next !== undefined && silentNodes === 0) return queryAuditLog(filter, next, signal);
  return {
    records: records.toReversed(),
    next,
    isTruncated: isCut && next === undefined,
    unreachableNodes: silentNodes,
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
