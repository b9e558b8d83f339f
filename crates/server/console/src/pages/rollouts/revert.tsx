// Lets the user choose whether a rollout's revert restarts the gray releases that its deletions withdrew.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { planRollback } from "../../api/rollback.ts";
import type { Rollout } from "../../api/rollouts.ts";
import { Checkbox } from "../../components/checkbox.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatList, t } from "../../i18n.ts";
import { PlanFailure } from "../config/findings.tsx";

interface GrayChoice {
  isReady: boolean;
  keepsWithdrawn: boolean;
  fields: JSX.Element;
}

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
    return { isReady: revision === null, keepsWithdrawn: false, fields: <>{failure}</> };
  }
  const withdrawn = plan.changes.flatMap(({ id, withdrawnGrayReleases }) =>
    withdrawnGrayReleases.map((name) => (rollout.changes.length === 1 ? name : `${id} (${name})`)),
  );
  const label = t("restartGray", { list: formatList(withdrawn) });
  const choice = withdrawn.length > 0 && <Checkbox label={label} isChecked={restartsGray} onChange={setRestartsGray} />;
  return { isReady: true, keepsWithdrawn: withdrawn.length > 0 && !restartsGray, fields: <>{choice}</> };
}
