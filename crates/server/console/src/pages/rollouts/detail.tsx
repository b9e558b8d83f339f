// The page of one rollout, which follows its progress.

import type { JSX } from "preact";

import { getRollout, isExternalGate, isOpen, type Rollout } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { type Fact, Facts, namespaceFact } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Page } from "../../components/page.tsx";
import { RelativeTime } from "../../components/time.tsx";
import { displayName } from "../../display_name.ts";
import { usePolling, useQuery, useServerEvents } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { href } from "../../router.ts";
import { ServerWarnings } from "../config/findings.tsx";
import { ReachNotes } from "../config/reach_notes.tsx";
import { Recovery } from "../config/redelivery.tsx";
import { RolloutActions } from "./actions.tsx";
import { ChangesCard } from "./changes.tsx";
import { GatesCard } from "./gates.tsx";
import { changeSummary, rolloutHref, rolloutName, StateBadge } from "./labels.tsx";
import { ClientsCard, StepsCard } from "./progress.tsx";
import { RolloutStatus } from "./status.tsx";
import { ApprovalsCard, TimelineCard } from "./timeline.tsx";

const POLL_INTERVAL_MS = 1500;
/** The leader keeps probing the clients after a rollback. */
const RECOVERY_POLL_INTERVAL_MS = 5000;

const describe = (rollout: Rollout): Fact[] =>
  [
    { label: t("dataId"), value: changeSummary(rollout), isCode: true },
    namespaceFact(rollout.namespace),
    { label: t("rolloutAuthor"), value: displayName(rollout.author) },
    { label: t("rolloutCreatedAt"), value: <RelativeTime ms={rollout.created} /> },
    { label: t("changeNote"), value: rollout.reason },
  ].filter((it) => it.value !== "");

function Details({ rollout }: { rollout: Rollout }): JSX.Element {
  const { strategy, clients, cause, requiredApprovals, rolledBackBefore } = rollout;
  const isStaged = strategy.steps.length > 0;
  // A reviewer needs the diff first. Once the rollout has started, its progress matters more.
  const hasStarted = rollout.step !== null;
  const showsGates = isOpen(rollout) || (cause?.gate && isExternalGate(cause.gate));
  const changes = <ChangesCard key="changes" rollout={rollout} />;
  return (
    <>
      <RolloutStatus rollout={rollout} />
      <ServerWarnings warnings={rollout.warnings} />
      {rolledBackBefore !== undefined && isOpen(rollout) && (
        <Alert tone="warn">
          <a class="link" href={rolloutHref({ ...rollout, id: rolledBackBefore })}>
            {t("rolledBackBefore", { id: String(rolledBackBefore) })}
          </a>
        </Alert>
      )}
      <Recovery {...rollout} restartAddresses={cause?.restartAddresses} />
      {(isOpen(rollout) || rollout.state === "completed") && (
        <ReachNotes subject={() => ({ rollout: rollout.id })} deps={[rollout.reverted?.time]} isOnPage />
      )}
      <div class="rollout-layout">
        <div class="rollout-column">
          {!hasStarted && changes}
          {isStaged && <StepsCard key="steps" rollout={rollout} />}
          {clients && hasStarted && isOpen(rollout) && <ClientsCard key="clients" rollout={rollout} counts={clients} />}
          {isStaged && showsGates && <GatesCard key="gates" rollout={rollout} />}
          {hasStarted && changes}
        </div>
        <div class="rollout-column">
          {requiredApprovals > 0 && <ApprovalsCard rollout={rollout} />}
          <TimelineCard rollout={rollout} />
        </div>
      </div>
    </>
  );
}

export function RolloutPage({ id }: { id: number }): JSX.Element {
  const query = useQuery((signal) => getRollout(id, signal), []);
  const rollout = query.data;
  usePolling(POLL_INTERVAL_MS, query, rollout !== undefined && isOpen(rollout));
  usePolling(RECOVERY_POLL_INTERVAL_MS, query, rollout?.state === "rolled_back");
  // A later write, or a revert by another user, changes the available actions of a completed rollout.
  useServerEvents(
    query.refetch,
    ({ configs, again }) => again.length > 0 || configs.some((it) => it.namespace === rollout?.namespace),
  );
  return (
    <Page
      title={rolloutName(id)}
      breadcrumb={[{ label: t("navRollouts"), to: href("rollouts") }]}
      badges={
        rollout && (
          <span role="status">
            <StateBadge rollout={rollout} />
          </span>
        )
      }
      description={rollout && <Facts facts={describe(rollout)} isInline />}
      actions={rollout && <RolloutActions rollout={rollout} onChanged={query.refetch} />}
      class="rollout-page"
    >
      <LoadState query={query}>{(it) => <Details rollout={it} />}</LoadState>
    </Page>
  );
}
