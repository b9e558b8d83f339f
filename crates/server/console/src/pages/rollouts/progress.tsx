// The progress of a staged rollout: its steps, and its clients by version.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import type { ClientCounts, Rollout, Step } from "../../api/rollouts.ts";
import type { Tone } from "../../components/badge.tsx";
import { Icon } from "../../components/icon.tsx";
import { Card } from "../../components/page.tsx";
import { formatDuration, formatNumber, t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { configHref } from "../config/links.ts";
import { bakeText, stepName } from "./labels.tsx";

/** Returns the current time, and renders again every second while `isTicking`. */
function useClock(isTicking: boolean): number {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    if (!isTicking) return undefined;
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, [isTicking]);
  return now;
}

interface StepStatus {
  tone: Tone;
  text: string;
  /** The part of the bake time that has passed, from 0 to 1. */
  baked: number;
}

function stepStatus(rollout: Rollout, step: Step, number: number, now: number): StepStatus {
  const { state, bakeEnds, cause } = rollout;
  const current = rollout.step ?? 0;
  const isPromoted = cause?.code === "promoted";
  if (number < current || (state === "completed" && !isPromoted))
    return { tone: "good", text: t("stepPassed"), baked: 1 };
  if (state === "completed") return { tone: "neutral", text: t("stepSkipped"), baked: 0 };
  if (number > current) return { tone: "neutral", text: t("stepNotStarted"), baked: 0 };
  if (state === "rolled_back") return { tone: "bad", text: t("rolloutState_rolled_back"), baked: 1 };
  if (state === "paused")
    return {
      tone: "warn",
      text: t(cause?.code === "manual_step" ? "stepAwaitsResume" : "rolloutState_paused"),
      // Resuming restarts the bake time.
      baked: 0,
    };
  if (bakeEnds === null) return { tone: "info", text: t("stepDelivering"), baked: 0 };
  const left = Math.min(step.bakeMs, bakeEnds - now);
  if (left <= 0) return { tone: "info", text: t("stepAwaitsGates"), baked: 1 };
  return { tone: "info", text: t("stepBaking", { time: formatDuration(left) }), baked: 1 - left / step.bakeMs };
}

const MARKS = { good: "check", bad: "close", warn: "pause" } as const;

export function StepsCard({ rollout }: { rollout: Rollout }): JSX.Element {
  const now = useClock(rollout.state === "running");
  const item = (step: Step, index: number) => {
    const number = index + 1;
    const { tone, text, baked } = stepStatus(rollout, step, number, now);
    const isCurrent = number === rollout.step && rollout.state !== "completed";
    return (
      <li key={number} class={`step ${tone}`} aria-current={isCurrent ? "step" : undefined}>
        <div class="step-track" aria-hidden="true">
          <span class="step-mark">{tone === "info" || tone === "neutral" ? number : <Icon name={MARKS[tone]} />}</span>
          <span class="step-bar" style={{ "--baked": `${100 * baked}%` }} />
        </div>
        <strong class={"count" in step || "percent" in step ? undefined : "mono"}>{stepName(step)}</strong>
        <span class="step-status">{text}</span>
        <span class="cell-note">{bakeText(step)}</span>
      </li>
    );
  };
  const name = rollout.strategyName;
  const hasShares = rollout.strategy.steps.some((it) => "count" in it || ("percent" in it && it.percent < 100));
  return (
    <Card
      title={t("rolloutSteps")}
      actions={<span class="muted">{name === null ? t("customSteps") : t("strategyNamed", { name })}</span>}
    >
      <ol class="steps">{rollout.strategy.steps.map(item)}</ol>
      {hasShares && <p class="cell-note">{t("stepsPerApplication")}</p>}
    </Card>
  );
}

/** Up to this many clients are drawn one by one. */
const MAX_DRAWN_CLIENTS = 60;

export function ClientsCard({ rollout, counts }: { rollout: Rollout; counts: ClientCounts }): JSX.Element {
  const { total, cohort, updated } = counts;
  const groups = [
    { kind: "updated", count: updated },
    { kind: "waiting", count: cohort - updated },
    { kind: "previous", count: total - cohort },
  ] as const;
  const { namespace, changes } = rollout;
  const [first] = changes;
  const link = first !== undefined && can("r", { namespace, kind: "configs" }) && (
    <a class="link" href={configHref({ namespace, group: first.group, id: first.dataId }, { tab: "clients" })}>
      {t("viewListeners")}
    </a>
  );
  return (
    <Card
      title={t("clientsByVersion")}
      actions={
        <>
          <span class="muted">{t("clientsByAddress")}</span>
          {link}
        </>
      }
    >
      <div class="client-versions">
        <dl class="client-counts">
          {groups.map(({ kind, count }) => (
            <div key={kind}>
              <dt>
                <span class={`client ${kind}`} />
                {t(`clients_${kind}`)}
              </dt>
              <dd class="stat-value">
                {formatNumber(count)} {total > 0 && <small>{Math.round((100 * count) / total)}%</small>}
              </dd>
            </div>
          ))}
        </dl>
        <div class={total > MAX_DRAWN_CLIENTS ? "client-map bar" : "client-map"} aria-hidden="true">
          {groups.map(({ kind, count }) =>
            total > MAX_DRAWN_CLIENTS
              ? count > 0 && <span key={kind} class={`client ${kind}`} style={{ flexGrow: String(count) }} />
              : Array.from({ length: count }, (_, at) => <span key={`${kind} ${at}`} class={`client ${kind}`} />),
          )}
        </div>
      </div>
    </Card>
  );
}
