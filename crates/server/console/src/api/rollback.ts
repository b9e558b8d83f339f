// Rollback API. The server reads the old versions itself, so no content passes through the browser.

import { requestJson } from "./client.ts";
import { noteOmissions } from "./kinds.ts";
import { type Plan, toPlan } from "./plan.ts";
import type { ResponseOf, Schemas } from "./schema.ts";

const PATH = "/quorate/v1/changes/rollback";

export type RollbackTarget =
  /** Undoes all changes of a revision. */
  | { revision: number }
  /** Undoes the change of one history record. */
  | { history: number }
  /** Restores the version that a history record stores. */
  | { history: number; force: true }
  /** Redelivers the content that a revision restored. */
  | { redeliver: number };

export type RollbackOptions = {
  note?: string | undefined;
  /** The reason for bypassing the namespace's policy. */
  emergency?: string | undefined;
  requestApproval?: true | undefined;
  /** Whether the gray releases that an undone deletion withdrew stay withdrawn. */
  keepGrayWithdrawn?: boolean;
  /** The versions that the plan saw. */
  expected?: Plan["expected"];
};

export type RollbackResult = ResponseOf<"POST", typeof PATH>;
export type Redelivery = Schemas["Redelivery"];

/** @throws {ApiError} a conflict (`isConflict`) if a config has changed since */
export async function rollBack(target: RollbackTarget, options: RollbackOptions): Promise<RollbackResult> {
  const response = await requestJson("POST", PATH, { json: { ...target, ...options } });
  noteOmissions(response.omissions);
  return response;
}

/** Returns the plan of a rollback. With `reveal`, its diffs are not masked and the server writes audit records. */
export async function planRollback(target: RollbackTarget, reveal: boolean, signal: AbortSignal): Promise<Plan> {
  const params = { plan: true, reveal: reveal || undefined };
  return toPlan(await requestJson("POST", PATH, { params, json: { ...target, dryRun: true }, signal }));
}

/** Returns the clients that a redelivery of the revision would reach. */
export const dryRunRedelivery = (redeliver: number, signal: AbortSignal): Promise<RollbackResult> =>
  requestJson("POST", PATH, { json: { redeliver, dryRun: true }, signal });
