// Rollback API. The server reads the old versions itself, so no content passes through the browser.

import { requestJson } from "./client.ts";
import { noteOmissions } from "./kinds.ts";
import type { ResponseOf, Schemas } from "./schema.ts";

const PATH = "/quorate/v1/changes/rollback";

export type RollbackTarget =
  /** Undoes all changes of a revision. */
  | { revision: number }
  /** Undoes the change of one history record. */
  | { history: number }
  /** Restores the version that a history record stores. */
  | { history: number; force: true; expectedRevision: number }
  /** Redelivers the content that a revision restored. */
  | { redeliver: number };

export type RollbackOptions = {
  note?: string | undefined;
  /** The reason for bypassing the namespace's policy. */
  emergency?: string | undefined;
  requestApproval?: true | undefined;
};

export type RollbackResult = ResponseOf<"POST", typeof PATH>;
export type Redelivery = Schemas["Redelivery"];

/** @throws {ApiError} a conflict (`isConflict`) if a config has changed since */
export async function rollBack(target: RollbackTarget, options: RollbackOptions): Promise<RollbackResult> {
  const response = await requestJson("POST", PATH, { json: { ...target, ...options } });
  noteOmissions(response.omissions);
  return response;
}

/** Responds as `rollBack` would, but writes nothing. For a redelivery, returns the clients that it would reach. */
export const dryRunRollback = (
  target: RollbackTarget,
  options: RollbackOptions,
  signal: AbortSignal,
): Promise<RollbackResult> => requestJson("POST", PATH, { json: { ...target, ...options, dryRun: true }, signal });
