// The alert that explains why a rollout waits, is paused or has ended.

import type { JSX } from "preact";

import type { GateResult, RolloutDetail } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { displayName } from "../../display_name.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { user } from "../../session.ts";
import { GateMessage } from "./gates.tsx";
import { gateName, STATE_TONES } from "./labels.tsx";

const WAITS = ["approvals", "schedule", "freeze", "restored", "capacity", "gates", "starting"] as const;
const CAUSES = [
  "user",
  "manual_step",
  "freeze",
  "restored",
  "aborted",
  "rejected",
  "expired",
  "key_changed",
  "key_in_rollout",
  "invalid",
  "policy_changed",
  "promoted",
] as const;
/** Causes whose message adds a user's comment, or the name of a config or a rule. */
const DETAILED = new Set(["key_changed", "key_in_rollout", "invalid", "policy_changed"]);

function Waiting({ rollout }: { rollout: RolloutDetail }): JSX.Element | null {
  const { waiting, notBefore, notAfter, author } = rollout;
  if (!waiting) return null;
  const code = WAITS.find((it) => it === waiting.code);
  return (
    <Alert
      title={code === undefined ? waiting.message : t(`waiting_${code}`, { time: formatDateTime(notBefore ?? 0) })}
    >
      {code === "approvals" && author === user.value && `${t("authorCannotApprove")} `}
      {t("expiresAt", { time: formatDateTime(notAfter) })}
    </Alert>
  );
}

function GateCause({ rollout, gate }: { rollout: RolloutDetail; gate: GateResult }): JSX.Element {
  const { state, step } = rollout;
  const title =
    state === "paused" ? "pausedByGate" : gate.verdict === "fail" ? "rolledBackByGate" : "rolledBackByUnknown";
  return (
    <Alert tone={STATE_TONES[state]} title={t(title, { name: gateName(gate), n: step ?? 1 })}>
      <GateMessage result={gate} /> {state === "rolled_back" && t("rolledBackText")}
      {gate.lostAddresses.length > 0 && (
        <div class="lost-addresses">
          <span>{t("lostAddresses")}</span>
          {gate.lostAddresses.map((it) => (
            <code key={it}>{it}</code>
          ))}
        </div>
      )}
    </Alert>
  );
}

export function RolloutStatus({ rollout }: { rollout: RolloutDetail }): JSX.Element | null {
  const { state, cause, reverted, updated } = rollout;
  if (state === "pending") return <Waiting rollout={rollout} />;
  if (reverted !== null) {
    const values = { who: displayName(reverted.user) || t("anonymousCaller"), time: formatDateTime(reverted.time) };
    return <Alert tone="neutral">{t("revertedBy", values)}</Alert>;
  }
  if (state === "completed") {
    return (
      <Alert tone="good" title={t("completedAt", { time: formatDateTime(updated) })}>
        {cause?.code === "promoted" && t("rolloutCause_promoted")}
      </Alert>
    );
  }
  if (cause === null) return null;
  if (cause.gate !== null) return <GateCause rollout={rollout} gate={cause.gate} />;
  const code = CAUSES.find((it) => it === cause.code);
  return (
    <Alert tone={STATE_TONES[state]} title={code && t(`rolloutCause_${code}`)}>
      {state === "rolled_back" && t("rolledBackText")}
      {(code === undefined || DETAILED.has(code)) && <span lang="en">{cause.message}</span>}
    </Alert>
  );
}
