// The alert that explains why a rollout waits, is paused or has ended.

import type { JSX } from "preact";

import type { GateResult, RolloutCause, Rollout, RolloutWait } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { displayName } from "../../display_name.ts";
import { formatDateTime, language, t } from "../../i18n.ts";
import { me } from "../../permissions.ts";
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
/** Causes whose message adds the name of a config or a rule. */
const DETAILED = new Set(["key_changed", "key_in_rollout", "invalid", "policy_changed"]);
const REMOVED_KEYS = /The rollback removes \d+ key.*/;

/** Describes a reason for which a pending rollout waits, and the freeze that it meets at its start. */
export function waitText({ waiting, notBefore }: Rollout, code: RolloutWait["code"]): string {
  const until = waiting?.frozenUntil;
  if (!until) return t(`waiting_${code}`, { time: formatDateTime(notBefore ?? 0) });
  const reason = code === "schedule" ? "freeze" : code;
  return `${t(`waiting_${reason}`)} ${t("frozenUntil", { time: formatDateTime(until) })}`;
}

export const expiryText = ({ notAfter }: Rollout): string => t("expiresAt", { time: formatDateTime(notAfter) });

function Waiting({ rollout }: { rollout: Rollout }): JSX.Element | null {
  const { waiting, author } = rollout;
  if (!waiting) return null;
  const { obstacle, message } = waiting;
  if (obstacle) {
    const isPermanent = obstacle === "key_changed" || obstacle === "author_removed";
    return (
      <Alert tone="warn" title={t("cannotStart")}>
        {t(`rolloutCause_${obstacle}`)} {isPermanent ? t("submitAgain") : expiryText(rollout)}
        {/* Only the server's message names the config. */}
        {obstacle.startsWith("key_") && <ServerMessage text={message} />}
      </Alert>
    );
  }
  // The server's message about the gates can say what to do, so a translation never replaces it.
  const code = WAITS.find((it) => it === waiting.code && (it !== "gates" || language.value !== "en"));
  return (
    <Alert title={code === undefined ? message : waitText(rollout, code)}>
      {code === "approvals" && author === me.value?.user && `${t("authorCannotApprove")} `}
      {code === "gates" && <span lang="en">{message} </span>}
      {expiryText(rollout)}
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
  // The server records an author's loss of access with the code of a policy change.
  if (code === "policy_changed" && cause.message.startsWith("The author "))
    return <Alert tone={STATE_TONES[state]} title={t("rolloutCause_author_denied")} />;
  // Of an abort's message, the title and the timeline have all but the advice about removed keys.
  const detail = code === undefined || DETAILED.has(code) ? cause.message : REMOVED_KEYS.exec(cause.message)?.[0];
  return (
    <Alert tone={STATE_TONES[state]} title={code && t(`rolloutCause_${code}`)}>
      {state === "rolled_back" && t("rolledBackText")}
      {detail && <span lang="en"> {detail}</span>}
    </Alert>
  );
}
