// The Rollouts page: requests that await review, then other open rollouts, then finished ones.

import type { JSX } from "preact";
import { useEffect } from "preact/hooks";

import { awaitsReview, listAllRollouts, listRollouts, obstacleOf, type Rollout } from "../../api/rollouts.ts";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel, namespaceName } from "../../components/namespace.tsx";
import { Card, Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { RelativeTime } from "../../components/time.tsx";
import { displayName } from "../../display_name.ts";
import { usePagedQuery, usePolling, useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { href, namespace, queryParam, updateQuery } from "../../router.ts";
import { QueryCheckbox } from "../config/query_checkbox.tsx";
import { changeSummary, failedGateSummary, rolloutHref, StateBadge, STATE_TONES } from "./labels.tsx";

const POLL_INTERVAL_MS = 3000;
const FINISHED_STATES = "completed,rolled_back,rejected,cancelled,expired,conflicted";
const COLUMNS = ["rolloutChange", "namespace", "state", "rolloutProgress", "rolloutAuthor", "rolloutUpdated"] as const;

const isInProgress = (it: Rollout): boolean => !awaitsReview(it) && !obstacleOf(it);

function Progress({ rollout }: { rollout: Rollout }): JSX.Element | null {
  const { state, step, strategy, approvals, requiredApprovals, notBefore, cause } = rollout;
  if (awaitsReview(rollout)) return <>{t("approvalCount", { n: approvals.length, all: requiredApprovals })}</>;
  if (state === "pending") return notBefore === null ? null : <>{formatDateTime(notBefore)}</>;
  if (step === null) return null;
  const all = strategy.steps.length;
  const tone = (number: number) =>
    state === "completed" || number < step ? "good" : number === step ? STATE_TONES[state] : "";
  const text =
    state === "rolled_back" && cause?.gate ? failedGateSummary(cause.gate) : t("stepOf", { n: step, all });
  return (
    <span class="inline">
      <span class="step-meter" aria-hidden="true">
        {strategy.steps.map((_, index) => (
          <span key={`${index + 1}`} class={`segment ${tone(index + 1)}`} />
        ))}
      </span>
      {state !== "completed" && text}
    </span>
  );
}

function Row({ rollout }: { rollout: Rollout }): JSX.Element {
  const mayReview = awaitsReview(rollout) && rollout.actions.includes("approve");
  return (
    <tr>
      <td>
        <a class="link" href={rolloutHref(rollout)}>
          <span class="muted">#{rollout.id}</span> <span class="mono">{changeSummary(rollout)}</span>
        </a>
        {rollout.reason !== "" && <span class="cell-note">{rollout.reason}</span>}
      </td>
      <td>
        <NamespaceLabel id={rollout.namespace} />
      </td>
      <td>
        <StateBadge rollout={rollout} />
      </td>
      <td>
        <Progress rollout={rollout} />
      </td>
      <td title={rollout.author}>{displayName(rollout.author)}</td>
      <td class="muted">
        <RelativeTime ms={rollout.updated} />
      </td>
      <td class="actions">
        {mayReview && (
          <a class="button small" href={rolloutHref(rollout)}>
            {t("reviewRollout")}
          </a>
        )}
      </td>
    </tr>
  );
}

function Section({ title, rollouts }: { title: string; rollouts: Rollout[] }): JSX.Element | null {
  if (rollouts.length === 0) return null;
  return (
    <Card title={title} isFlush>
      <table class="rollout-table">
        <thead>
          <tr>
            {COLUMNS.map((it) => (
              <th key={it}>{t(it)}</th>
            ))}
            <th>
              <span class="sr-only">{t("actions")}</span>
            </th>
          </tr>
        </thead>
        <tbody>
          {rollouts.map((it) => (
            <Row key={it.id} rollout={it} />
          ))}
        </tbody>
      </table>
    </Card>
  );
}

function NoRollouts({ isEverywhere }: { isEverywhere: boolean }): JSX.Element {
  const title = isEverywhere ? t("noRollouts") : t("noRolloutsIn", { namespace: namespaceName(namespace.value) });
  return (
    <EmptyState icon="rollout" title={title} text={t("noRolloutsText")}>
      <a class="button primary" href={href("configs")}>
        {t("chooseConfig")}
      </a>
      {!isEverywhere && (
        <button type="button" class="button" onClick={() => updateQuery({ all: "1" })}>
          {t("showAllNamespaces")}
        </button>
      )}
    </EmptyState>
  );
}

export function RolloutsPage(): JSX.Element {
  const isEverywhere = queryParam("all") !== "";
  const scope = isEverywhere ? undefined : namespace.value;
  const open = useQuery((signal) => listAllRollouts({ namespace: scope, state: "open" }, signal), [scope]);
  const finished = usePagedQuery(
    (after, signal) => listRollouts({ namespace: scope, state: FINISHED_STATES }, after, signal),
    (it) => it.id,
    [scope],
  );
  usePolling(POLL_INTERVAL_MS, open);
  usePolling(5 * POLL_INTERVAL_MS, finished);
  useEffect(() => {
    if (finished.data !== undefined) finished.refetch();
  }, [open.data?.map((it) => it.id).join()]);
  const actions = (
    <>
      <QueryCheckbox name="all" label={t("allNamespaces")} />
      <a class="button" href={href("policy")}>
        {t("viewPolicy")}
      </a>
    </>
  );
  return (
    <Page title={t("navRollouts")} description={t("rolloutsDescription")} actions={actions} class="rollout-list">
      <LoadState query={open}>
        {(all) => (
          <>
            <Section title={t("awaitingReview")} rollouts={all.filter(awaitsReview)} />
            <Section title={t("rolloutEvent_stalled")} rollouts={all.filter(obstacleOf)} />
            <Section title={t("rolloutsInProgress")} rollouts={all.filter(isInProgress)} />
            <LoadState query={finished}>
              {(ended) =>
                all.length + ended.length === 0 ? (
                  <NoRollouts isEverywhere={isEverywhere} />
                ) : (
                  <Section title={t("rolloutsFinished")} rollouts={ended} />
                )
              }
            </LoadState>
          </>
        )}
      </LoadState>
      {finished.more !== undefined && (
        <button type="button" class="button" disabled={finished.isLoading} onClick={finished.more}>
          {t("loadOlder")}
        </button>
      )}
    </Page>
  );
}
