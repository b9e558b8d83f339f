// A rollout's approvals and timeline.

import type { JSX } from "preact";

import { obstacleOf, type Rollout, type TimelineEntry } from "../../api/rollouts.ts";
import { Badge, type Tone } from "../../components/badge.tsx";
import { Icon } from "../../components/icon.tsx";
import { Card } from "../../components/page.tsx";
import { RelativeTime } from "../../components/time.tsx";
import { displayName } from "../../display_name.ts";
import { formatDateTime, t, translateCode } from "../../i18n.ts";
import { ServerMessage } from "./gates.tsx";
import { failedGateSummary, STATE_TONES, stepName } from "./labels.tsx";

export function ApprovalsCard({ rollout }: { rollout: Rollout }): JSX.Element {
  const { approvals, requiredApprovals, state } = rollout;
  const missing = requiredApprovals - approvals.length;
  const pendingNote = obstacleOf(rollout) ? "cannotStart" : "approvalsMissing";
  const count = (
    <Badge tone={missing > 0 ? "neutral" : "good"}>
      {t("countOf", { n: approvals.length, all: requiredApprovals })}
    </Badge>
  );
  return (
    <Card title={t("rolloutApprovals")} actions={count}>
      <ul class="approvals">
        {approvals.map(({ user, time }) => (
          <li key={user}>
            <Icon name="success" />
            <strong title={user}>{displayName(user)}</strong>
            <span class="muted">
              <RelativeTime ms={time} />
            </span>
          </li>
        ))}
        {missing > 0 && <li class="muted">{t(state === "pending" ? pendingNote : "approvalsNotGiven")}</li>}
      </ul>
    </Card>
  );
}

const TONES: Record<string, Tone> = {
  ...STATE_TONES,
  pending: "neutral",
  approved: "good",
  step: "info",
  resumed: "info",
  reverted: "warn",
  reselected: "info",
  measurement: "warn",
  stalled: "warn",
  unrecovered: "bad",
  recovered: "good",
};

function title({ event, step }: TimelineEntry, { strategy }: Rollout): string {
  if (event === "running" || event === "step") {
    const started = strategy.steps[(step ?? 1) - 1];
    return t("eventStep", { n: step ?? 1, name: started === undefined ? "" : stepName(started) });
  }
  return translateCode(event in STATE_TONES ? `rolloutState_${event}` : `rolloutEvent_${event}`, event);
}

/** Returns an entry's message without what the entry already shows. The server's other sentences stay in English. */
function detail({ event, message, user }: TimelineEntry, { cause }: Rollout): string {
  if (event === "rolled_back" && cause?.gate) return failedGateSummary(cause.gate);
  const [, cohort] = /^Client addresses in the cohort: (\d+)\.$/.exec(message) ?? [];
  if (cohort !== undefined && (event === "running" || event === "step")) return t("cohortSize", { n: Number(cohort) });
  const [, running, started = ""] = /^Clients that .* while running: (\d+); at startup: (\d+)\.$/.exec(message) ?? [];
  if (running !== undefined) return t("startedOnContent", { running, started });
  // The wording of release 0.5.0, which stays in stored timelines.
  const [, n, all] = /^(\d+) of (\d+) clients have started on this content\.$/.exec(message) ?? [];
  if (n !== undefined) return t("startedOnContent", { running: Number(all) - Number(n), started: Number(n) });
  const prefix = ["Paused", "Rejected", "Aborted", "Promoted"]
    .map((verb) => `${verb} by ${user}`)
    .find((it) => message.startsWith(it));
  return user === "" || prefix === undefined ? message : message.slice(prefix.length).replace(/^[.:] ?/, "");
}

/** The events whose message the status alert or the gates report while it applies. */
const REPORTED_EVENTS = new Set(["measurement", "stalled", "paused", "conflicted", "unrecovered", "recovered"]);

const isReported = ({ event, user, message }: TimelineEntry): boolean =>
  REPORTED_EVENTS.has(event) && user === "" && message !== "";

export function TimelineCard({ rollout }: { rollout: Rollout }): JSX.Element {
  const entries = rollout.timeline.map((entry, index) => (
    <li key={`${index + 1}`} class={TONES[entry.event]}>
      <strong>{title(entry, rollout)}</strong>
      {isReported(entry) ? <ServerMessage text={entry.message} /> : <p>{detail(entry, rollout)}</p>}
      <span class="cell-note">{[formatDateTime(entry.time), displayName(entry.user)].filter(Boolean).join(" · ")}</span>
    </li>
  ));
  return (
    <Card title={t("rolloutTimeline")}>
      <ol class="timeline">{entries.toReversed()}</ol>
    </Card>
  );
}
