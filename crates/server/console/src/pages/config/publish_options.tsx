// Shows the server's plan of a change, and the form that chooses how the change is published.

import type { JSX } from "preact";
import { useId } from "preact/hooks";

import type { Freeze } from "../../api/policy.ts";
import { isExternalGate } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { TimeField } from "../../components/time.tsx";
import { formatDateTime, formatList, t } from "../../i18n.ts";
import { gateName, rolloutName, StepChain } from "../rollouts/labels.tsx";
import { CustomSteps } from "./custom_steps.tsx";
import { Findings, PlanFailure, ServerWarnings, viewRollout } from "./findings.tsx";
import { EmergencyField } from "./note_field.tsx";
import type { Protection } from "./protection.ts";
import { CUSTOM_STRATEGY, type PublishMethod, type PublishPlan } from "./publish_plan.ts";

export const freezeTitle = ({ until }: Freeze): string => t("frozenUntil", { time: formatDateTime(until) });

/** Describes the approvals and the strategy that the policy requires. */
export const requirementText = ({ approvals, strategy }: Pick<Protection, "approvals" | "strategy">): string =>
  [
    approvals > 0 && t(approvals === 1 ? "needsOneApproval" : "needsApprovals", { n: approvals }),
    strategy !== undefined && t("needsStrategy", { name: strategy }),
  ]
    .filter(Boolean)
    .join(" ");

function StagedFields({ plan, canSchedule }: { plan: PublishPlan; canSchedule: boolean }): JSX.Element {
  const { protection, strategies, input, change, startError, probeError, unheard } = plan;
  const names = protection.strategy === undefined ? [...Object.keys(strategies), CUSTOM_STRATEGY] : [];
  const strategy = Object.hasOwn(strategies, input.strategy) ? strategies[input.strategy] : undefined;
  const external = strategy?.gates.filter(isExternalGate) ?? [];
  const hasProbe = input.probe.trim() !== "" && probeError === undefined;
  const added = [...new Set([...external.map(gateName), ...(hasProbe ? [t("gate_probe")] : [])])];
  const gates = [t("gate_delivery"), t("gate_clients"), ...added];
  return (
    <>
      <div class="staged-fields">
        <SelectField
          label={t("rolloutStrategy")}
          value={input.strategy}
          values={names}
          named={(it) => (it === CUSTOM_STRATEGY ? t("customSteps") : it)}
          onChange={(it) => change({ strategy: it })}
        />
        {canSchedule && (
          <TimeField
            label={t("startTimeOptional")}
            value={input.start}
            error={startError}
            onInput={(start) => change({ start })}
          />
        )}
        {strategy !== undefined && <StepChain steps={strategy.steps} />}
      </div>
      {input.strategy === CUSTOM_STRATEGY && (
        <CustomSteps steps={input.steps} invalid={plan.invalid} onChange={(steps) => change({ steps })} />
      )}
      <Field
        label={t("probePath")}
        value={input.probe}
        hint={t("probeHint")}
        error={probeError}
        onInput={(probe) => change({ probe })}
      />
      <p class="muted">
        {t("stagedGates", { list: formatList(gates) })} {added.length === 0 && t("stagedLimits")}
      </p>
      {unheard.length > 0 && (
        <Alert tone="warn">{t("stagedNoListeners", { list: formatList(unheard.map((it) => it.id)) })}</Alert>
      )}
    </>
  );
}

function MethodChoices({ plan }: { plan: PublishPlan }): JSX.Element {
  const { protection, choices, input, change } = plan;
  const name = useId();
  const textKey = (method: PublishMethod) => (method === "now" && protection.approvals > 0 ? "approved" : method);
  return (
    <div class="method-choices" role="radiogroup" aria-label={t("publishMethod")}>
      {choices.map(({ method, deniedReason }) => (
        <label key={method} class={`method ${method}`}>
          <input
            type="radio"
            name={name}
            checked={input.method === method}
            disabled={deniedReason !== undefined}
            onChange={() => change({ method })}
          />
          <strong>{t(`method_${textKey(method)}`)}</strong>
          <small>{deniedReason ?? t(`methodText_${textKey(method)}`)}</small>
        </label>
      ))}
    </div>
  );
}

interface PublishOptionsProps {
  plan: PublishPlan;
  /** Describes the alternative if the dialog cannot create the rollout that the policy requires. */
  blockedHint?: string;
  /** Whether a staged rollout can have a start time. */
  canSchedule?: boolean;
}

function MethodForm({ plan, blockedHint, canSchedule = true }: PublishOptionsProps): JSX.Element {
  const { protection, choices, input, change, startError } = plan;
  const { lockedBy, freeze } = protection;
  if (lockedBy !== undefined) {
    return (
      <Alert tone="warn" actions={viewRollout(lockedBy.namespace, lockedBy.id)}>
        {t("lockedByRollout", { name: rolloutName(lockedBy.id) })}
      </Alert>
    );
  }
  const requirement = requirementText(protection);
  const isBlocked = choices.every((it) => it.deniedReason !== undefined || it.method === "emergency");
  return (
    <>
      {freeze !== undefined && (
        <Alert tone="warn" title={freezeTitle(freeze)}>
          {freeze.reason}
        </Alert>
      )}
      {requirement !== "" && (
        <Alert tone={isBlocked ? "warn" : "info"}>
          {requirement} {isBlocked && blockedHint}
        </Alert>
      )}
      {choices.length > 1 && <MethodChoices plan={plan} />}
      {input.method === "scheduled" && (
        <TimeField
          label={t("startTime")}
          value={input.start}
          error={startError}
          onInput={(start) => change({ start })}
        />
      )}
      {input.method === "staged" && <StagedFields plan={plan} canSchedule={canSchedule} />}
      {input.method === "emergency" && (
        <EmergencyField reason={input.emergencyReason} onInput={(emergencyReason) => change({ emergencyReason })} />
      )}
    </>
  );
}

export function PublishOptions(props: PublishOptionsProps): JSX.Element {
  const { server, refusals, protection } = props.plan;
  const { changes = [], warnings } = server.shown ?? {};
  const pending = new Map(
    changes.flatMap((change) => change.rollouts.filter((it) => it.state === "pending").map((it) => [it.id, change])),
  );
  // The form names the rollout that holds the lock.
  const errors = refusals.filter((it) => it.errorCode !== "in_rollout" || protection.lockedBy === undefined);
  return (
    <div class="publish-options">
      <Findings changes={changes} force={refusals.length === 0 ? server.force : undefined} />
      {errors.length > 0 && (
        <Alert tone="bad">
          {errors.map(({ part, message }) => (
            <div key={part + message}>
              {changes.length > 1 && part > 0 && `${changes[part - 1]?.id}: `}
              {message}
            </div>
          ))}
        </Alert>
      )}
      {[...pending].map(([id, { namespace }]) => (
        <Alert key={id} tone="warn" actions={viewRollout(namespace, id)}>
          {t("errorOpenRollout", { rollout: String(id) })}
        </Alert>
      ))}
      <MethodForm {...props} />
      <ServerWarnings warnings={warnings} />
      {server.error !== undefined && <PlanFailure error={server.error} onRetry={server.refetch} />}
    </div>
  );
}
