// The actions on a rollout. Pausing, resuming and aborting a started rollout need no confirmation.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { hasErrorCode } from "../../api/client.ts";
import {
  type ActionOptions,
  actOnRollout,
  awaitsReview,
  type Rollout,
  type RolloutAction,
} from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { Field } from "../../components/field.tsx";
import type { IconName } from "../../components/icon.tsx";
import { showError, showToast } from "../../components/toast.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { t } from "../../i18n.ts";
import { isValidNote, noteError } from "../config/note_field.tsx";
import { changeSummary, rolloutName } from "./labels.tsx";
import { useGrayChoice } from "./revert.tsx";
import { expiryText, waitText } from "./status.tsx";

/** Before the start, `abort` cancels the rollout, and `resume` waives the first check of the external gates. */
type Choice = RolloutAction | "cancel" | "waive";
type Confirmed = Exclude<Choice, "pause" | "resume" | "abort">;

interface ButtonSpec {
  choice: Choice;
  icon?: IconName;
  variant?: "primary" | "danger" | "danger-outline";
}

/** Abort is last, so that it stays in place when the other buttons change. */
const BUTTONS: ButtonSpec[] = [
  { choice: "cancel" },
  { choice: "reject", variant: "danger-outline" },
  { choice: "waive" },
  { choice: "approve", icon: "check", variant: "primary" },
  { choice: "revert", icon: "undo", variant: "danger-outline" },
  { choice: "promote" },
  { choice: "pause", icon: "pause" },
  { choice: "resume", icon: "play", variant: "primary" },
  { choice: "abort", icon: "undo", variant: "danger" },
];

function toChoice(action: RolloutAction, { state, waiting }: Rollout): Choice {
  if (state !== "pending") return action;
  if (action === "abort") return "cancel";
  // In a restored cluster, a pending rollout waits for an ordinary resume.
  return action === "resume" && waiting?.code !== "restored" ? "waive" : action;
}

const toAction = (choice: Choice): RolloutAction =>
  choice === "cancel" ? "abort" : choice === "waive" ? "resume" : choice;

function offeredChoices(rollout: Rollout): Set<Choice> {
  const offered = new Set(rollout.actions.map((it) => toChoice(it, rollout)));
  // Any other approval would have no effect, or end the rollout in a conflict.
  if (!awaitsReview(rollout)) offered.delete("approve");
  return offered;
}

function approvalEffect(rollout: Rollout): string {
  const next = rollout.waiting?.afterApproval;
  if (!next) return "";
  if (next === "approvals") return t("approveNotLast");
  if (next === "starting") return t(rollout.strategy.steps.length > 0 ? "approveStarts" : "approvePublishes");
  return `${t("approveWaits")} ${waitText(rollout, next)} ${expiryText(rollout)}`;
}

interface ConfirmationProps {
  rollout: Rollout;
  choice: Confirmed;
  onConfirm: (options: ActionOptions) => Promise<void>;
  onClose: () => void;
}

function Confirmation({ rollout, choice, onConfirm, onClose }: ConfirmationProps): JSX.Element {
  const [reason, setReason] = useState("");
  const [skipsSteps, setSkipsSteps] = useState(false);
  // The page keeps polling the rollout while the dialog is open.
  const isOffered = offeredChoices(rollout).has(choice);
  const effect = choice === "approve" ? approvalEffect(rollout) : t(`effect_${choice}`);
  const gray = useGrayChoice(rollout, choice === "revert" && isOffered);
  return (
    <ConfirmDialog
      title={t(`confirm_${choice}`, { id: String(rollout.id) })}
      action={t(`rolloutAction_${choice}`)}
      facts={[namespaceFact(rollout.namespace), { label: t("dataId"), value: changeSummary(rollout), isCode: true }]}
      isDangerous={choice !== "approve" && choice !== "promote" && choice !== "waive"}
      isReady={isOffered && gray.isReady && isValidNote(reason)}
      onDone={() => onConfirm({ reason: reason.trim(), skipsSteps, keepsGrayWithdrawn: gray.keepsWithdrawn })}
      onClose={onClose}
    >
      {choice === "approve" && rollout.rolledBackBefore !== undefined && (
        <Alert tone="warn">{t("rolledBackBefore", { id: String(rollout.rolledBackBefore) })}</Alert>
      )}
      <p>{isOffered ? effect : t("actionOutdated")}</p>
      {gray.fields}
      {choice === "approve" && rollout.strategy.steps.length > 0 && (
        <Checkbox label={t("approveWithoutSteps")} isChecked={skipsSteps} onChange={setSkipsSteps} />
      )}
      <Field
        label={t("commentOptional")}
        value={reason}
        error={noteError(reason)}
        onInput={(text) => setReason(text.replace(/\p{Cc}/gu, " "))}
      />
    </ConfirmDialog>
  );
}

export function RolloutActions({ rollout, onChanged }: { rollout: Rollout; onChanged: () => void }): JSX.Element {
  const [confirming, setConfirming] = useState<Confirmed | undefined>(undefined);
  const offered = offeredChoices(rollout);
  const perform = async (choice: Choice, options?: ActionOptions) => {
    await actOnRollout(rollout.id, toAction(choice), options)
      .catch((cause: unknown) => {
        // A revert can also fail for a reason that the page does not show, such as a trimmed history.
        const isOutdated = hasErrorCode(cause, "rollout_state") && choice !== "revert";
        throw isOutdated ? new Error(t("actionOutdated"), { cause }) : cause;
      })
      .finally(onChanged);
    showToast(t(`rolloutDone_${choice}`, { name: rolloutName(rollout.id) }));
  };
  const select = (choice: Choice) => (event: MouseEvent) => {
    // The second click of a double click could hit the button that has taken this one's place.
    if (event.detail > 1) return;
    if (choice === "pause" || choice === "resume" || choice === "abort") perform(choice).catch(showError);
    else setConfirming(choice);
  };
  return (
    <>
      {BUTTONS.filter((it) => offered.has(it.choice)).map(({ choice, ...look }) => (
        <WriteButton key={choice} label={t(`rolloutAction_${choice}`)} {...look} onClick={select(choice)} />
      ))}
      {confirming !== undefined && (
        <Confirmation
          rollout={rollout}
          choice={confirming}
          onConfirm={(options) => perform(confirming, options)}
          onClose={() => setConfirming(undefined)}
        />
      )}
    </>
  );
}
