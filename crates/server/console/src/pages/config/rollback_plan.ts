// Asks the server's dry runs how a rollback can proceed.

import { ApiError, isPolicyRejection } from "../../api/client.ts";
import { type ConfigKey, DRY_RUN_REASON } from "../../api/configs.ts";
import { dryRunRollback, type RollbackOptions, type RollbackResult, type RollbackTarget } from "../../api/rollback.ts";
import { getRollout, type Rollout } from "../../api/rollouts.ts";
import { loadProtection } from "./protection.ts";

/** The response to a dry run. Exactly one field is set. */
interface Verdict {
  result?: RollbackResult;
  error?: ApiError;
}

interface RollbackPlan {
  /** The verdict on a plain rollback, or on a request for approval if `blockedBy` is set. */
  usual: Verdict;
  /** The policy's rejection of a plain rollback. */
  blockedBy?: ApiError;
  /** The verdict on an emergency, if the user may bypass the policy. */
  bypass?: Verdict | undefined;
  /** The rollout whose revert undoes this change and others without approval. */
  revertible?: Rollout | undefined;
}

export async function planRollback(
  target: RollbackTarget,
  keys: readonly ConfigKey[],
  signal: AbortSignal,
): Promise<RollbackPlan> {
  const dryRun = async (options: RollbackOptions): Promise<Verdict> => {
    try {
      return { result: await dryRunRollback(target, options, signal) };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      return { error };
    }
  };
  const plain = await dryRun({});
  const blockedBy = plain.error;
  if (!isPolicyRejection(blockedBy)) return { usual: plain };
  const dryRunBypass = async () => {
    // Check first, because a denied dry run would be recorded as a denial.
    const { canBypass } = await loadProtection(keys, signal);
    return canBypass ? dryRun({ emergency: DRY_RUN_REASON }) : undefined;
  };
  const rollout = Number(blockedBy.details["revertRollout"]);
  const [usual, bypass, revertible] = await Promise.all([
    dryRun({ requestApproval: true }),
    dryRunBypass().catch(() => undefined),
    rollout > 0 ? getRollout(rollout, signal).catch(() => undefined) : undefined,
  ]);
  return { usual, blockedBy, bypass, revertible };
}
