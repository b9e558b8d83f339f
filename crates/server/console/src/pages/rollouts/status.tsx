// The alert that explains why a rollout waits, is paused or has ended.

import type { JSX } from "preact";

import type { GateResult, RolloutCause, Rollout } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { displayName } from "../../display_name.ts";
import { formatDateTime, language, t } from "../../i18n.ts";
import { user } from "../../session.ts";
import { AddressList } from "../config/redelivery.tsx";
import { gateSummary, ServerMessage } from "./gates.tsx";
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

function Waiting({ rollout }: { rollout: Rollout }): JSX.Element | null {
  const { waiting, notBefore, notAfter, author } = rollout;
  if (!waiting) return null;
  // The server's message about the gates can say what to do, so a translation never replaces it.
  const code = WAITS.find((it) => it === waiting.code && (it !== "gates" || language.value !== "en"));
  return (
    <Alert
      title={code === undefined ? waiting.message : t(`waiting_${code}`, { time: formatDateTime(notBefore ?? 0) })}
    >
      {code === "approvals" && author === user.value && `${t("authorCannotApprove")} `}
      {code === "gates" && <span lang="en">{waiting.message} </span>}
      {t("expiresAt", { time: formatDateTime(notAfter) })}
    </Alert>
  );
}

/** Returns what a cause's message adds after its gate's message, except the addresses that `Recovery` lists. */
function advice({ message }: RolloutCause, gate: GateResult): string {
  const start = message.indexOf(gate.message);
  return withoutRestarts(start < 0 ? message : message.slice(start + gate.message.length));
}

const withoutRestarts = (message: string): string => message.replace(/These clients received the change .*/, "").trim();

interface GateCauseProps {
  rollout: Rollout;
  cause: RolloutCause;
  gate: GateResult;
}

function GateCause({ rollout: { state, step }, cause, gate }: GateCauseProps): JSX.Element {
  const paused = gate.hold ? "pausedByHold" : "pausedByGate";
  const title = state === "paused" ? paused : gate.verdict === "fail" ? "rolledBackByGate" : "rolledBackByUnknown";
  const message = `${gate.message} ${advice(cause, gate)}`;
  const summary = gateSummary(gate);
  return (
    <Alert tone={STATE_TONES[state]} title={t(title, { name: gateName(gate), n: step ?? 1 })}>
      {summary || <span lang="en">{message}</span>} {state === "rolled_back" && t("rolledBackText")}
      {summary !== "" && <ServerMessage text={message} />}
      <AddressList label={t("lostAddresses")} addresses={gate.lostAddresses} />
    </Alert>
  );
}

export function RolloutStatus({ rollout }: { rollout: Rollout }): JSX.Element | null {
  const { state, cause, reverted, updated } = rollout;
  if (state === "pending") return <Waiting rollout={rollout} />;
  if (reverted !== null) {
    const values = { who: displayName(reverted.user) || t("anonymousCaller"), time: formatDateTime(reverted.time) };
    return <Alert tone="neutral">{t("revertedBy", values)}</Alert>;
  }
  if (state === "completed") {
    return (
      <Alert tone="good" title={t("completedAt", { time: formatDateTime(updated) })}>
        {cause?.code === "promoted" &&
          // The server also skips the steps by itself if no client listens.
          t(cause.message.startsWith("Promoted") ? "rolloutCause_promoted" : "stepsSkippedUnheard")}
      </Alert>
    );
  }
  if (cause === null) return null;
  if (cause.gate !== null) return <GateCause rollout={rollout} cause={cause} gate={cause.gate} />;
  const code = CAUSES.find((it) => it === cause.code);
  const restartAddresses = cause.restartAddresses ?? [];
  const showsMessage = code === undefined || DETAILED.has(code) || restartAddresses.length > 0;
  return (
    <Alert tone={STATE_TONES[state]} title={code && t(`rolloutCause_${code}`)}>
      {state === "rolled_back" && t("rolledBackText")}
      {showsMessage && <span lang="en"> {withoutRestarts(cause.message)}</span>}
    </Alert>
  );
}
