// The names, colors and URLs of rollouts, steps and gates, which several pages share.

import type { JSX } from "preact";

import {
  awaitsReview,
  type GateResult,
  type GateSpec,
  obstacleOf,
  type Rollout,
  type Step,
  type StepSelector,
} from "../../api/rollouts.ts";
import { Badge, type Tone } from "../../components/badge.tsx";
import { formatDuration, t } from "../../i18n.ts";
import { isFuture } from "../../local_time.ts";
import { href } from "../../router.ts";

export const rolloutHref = ({ namespace, id }: { namespace: string; id: number }): string =>
  href("rollout", { ns: namespace, rollout: String(id) });

export const rolloutName = (id: number): string => t("rolloutName", { id: String(id) });

/** Names a rollout's MCP server or agent. Otherwise names its first config, and counts the others. */
export function changeSummary({ changes, registryName }: Rollout): string {
  if (registryName !== undefined) return registryName;
  const name = changes[0]?.dataId ?? "";
  return changes.length > 1 ? `${name} +${changes.length - 1}` : name;
}

export const STATE_TONES: Record<Rollout["state"], Tone> = {
  pending: "info",
  running: "info",
  paused: "warn",
  completed: "good",
  rolled_back: "bad",
  rejected: "neutral",
  cancelled: "neutral",
  expired: "warn",
  conflicted: "warn",
};

export function StateBadge({ rollout }: { rollout: Rollout }): JSX.Element {
  const { state, notBefore, reverted } = rollout;
  if (reverted !== null) return <Badge>{t("rolloutReverted")}</Badge>;
  if (obstacleOf(rollout)) return <Badge tone="warn">{t("rolloutEvent_stalled")}</Badge>;
  const isScheduled = state === "pending" && isFuture(notBefore);
  const label = awaitsReview(rollout)
    ? "awaitingReview"
    : isScheduled
      ? "rolloutScheduled"
      : (`rolloutState_${state}` as const);
  return <Badge tone={STATE_TONES[state]}>{t(label)}</Badge>;
}

export function stepName(step: StepSelector): string {
  if ("count" in step) return t(step.count === 1 ? "stepOneClient" : "stepCount", { n: step.count });
  if ("percent" in step) return step.percent === 100 ? t("stepAllClients") : t("stepPercent", { n: step.percent });
  return step.labels ?? step.addresses?.join(", ") ?? "";
}

/** A manual step pauses when it begins, and bakes once it is resumed. */
export const bakeText = ({ manual, bakeMs }: Step): string =>
  t(manual ? "pauseThenBake" : "bakeFor", { time: formatDuration(bakeMs) });

export const gateName = ({ type, endpoint }: { type: GateSpec["type"]; endpoint?: string | null }): string =>
  endpoint ? `${t(`gate_${type}`)} (${endpoint})` : t(`gate_${type}`);

/** Names the gate that caused a rollback, and the application that it is about. */
export const failedGateSummary = (gate: GateResult): string =>
  [t("gateFailedShort", { name: gateName(gate) }), gate.application].filter(Boolean).join(" · ");

/** Shows a strategy's steps in one line. */
export function StepChain({ steps }: { steps: Step[] }): JSX.Element {
  return (
    <ol class="step-chain" aria-label={t("rolloutSteps")}>
      {steps.map((step, index) => (
        <li key={`${index + 1}`}>
          <strong>{stepName(step)}</strong>{" "}
          <span class="muted">{step.manual ? bakeText(step) : formatDuration(step.bakeMs)}</span>
        </li>
      ))}
    </ol>
  );
}
