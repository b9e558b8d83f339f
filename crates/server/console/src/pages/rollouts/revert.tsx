// Lets the user choose whether a rollout's revert restarts the gray releases that its deletions withdrew.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Plan } from "../../api/plan.ts";
import { planRollback, rollBack } from "../../api/rollback.ts";
import type { Rollout } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatList, t } from "../../i18n.ts";
import { PlanFailure } from "../config/findings.tsx";

interface GrayChoice {
  isReady: boolean;
  /** Replaces the rollout's revert, which always restarts the gray releases. */
  rollBackInstead: ((note: string) => Promise<void>) | undefined;
  fields: JSX.Element;
}

/** Returns whether the rollback can undo the whole rollout. It misses the configs that a staged rollout created. */
const coversRollout = ({ changes, hidden, policy, refusals }: Plan, rollout: Rollout): boolean =>
  changes.length + hidden === rollout.changes.length && !policy && refusals.length === 0;

/** Finds the gray releases that a revert would restart, and lets the user choose. */
export function useGrayChoice(rollout: Rollout, isReverting: boolean): GrayChoice {
  const [restartsGray, setRestartsGray] = useState(false);
  const hasDeletion = rollout.changes.some((it) => it.operation === "remove");
  const revision = isReverting && hasDeletion ? rollout.completedRevision : null;
  const query = useQuery(
    async (signal) => (revision === null ? undefined : planRollback({ revision }, false, signal)),
    [revision],
  );
  const plan = query.data;
  if (revision === null || plan === undefined) {
    const failure = query.error !== undefined && <PlanFailure error={query.error} onRetry={query.refetch} />;
    return { isReady: revision === null, rollBackInstead: undefined, fields: <>{failure}</> };
  }
  const withdrawn = plan.changes.flatMap(({ id, withdrawnGrayReleases }) =>
    withdrawnGrayReleases.map((name) => (rollout.changes.length === 1 ? name : `${id} (${name})`)),
  );
  const keepsWithdrawn = withdrawn.length > 0 && !restartsGray;
  const isPossible = coversRollout(plan, rollout);
  const rollBackInstead = async (note: string) => {
    await rollBack({ revision }, { note: note || undefined, expected: plan.expected, keepGrayWithdrawn: true });
  };
  const label = t("restartGray", { list: formatList(withdrawn) });
  return {
    isReady: !keepsWithdrawn || isPossible,
    rollBackInstead: keepsWithdrawn ? rollBackInstead : undefined,
    fields: (
      <>
        {withdrawn.length > 0 && <Checkbox label={label} isChecked={restartsGray} onChange={setRestartsGray} />}
        {keepsWithdrawn && !isPossible && <Alert tone="warn">{t("revertNeedsGray")}</Alert>}
        {/* The server turns a rollback into the rollout's revert only if the policy would block it. */}
        {keepsWithdrawn && isPossible && plan.revertedRollout !== rollout.id && <Alert>{t("revertIsRollback")}</Alert>}
      </>
    ),
  };
}
