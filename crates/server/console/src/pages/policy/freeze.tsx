// The dialogs that add a freeze to a namespace, and end the freezes in effect.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { addFreeze, endFreezes, type FreezeWindow, getPolicy, type PolicyStatus } from "../../api/policy.ts";
import { getRollout } from "../../api/rollouts.ts";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { showToast } from "../../components/toast.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { isValidNote, NoteField } from "../config/note_field.tsx";
import { openRollout } from "../config/publish_plan.ts";
import { FreezeForm } from "./freeze_form.tsx";

export function FreezeDialog({ namespace, onClose }: { namespace: string; onClose: () => void }): JSX.Element {
  const policy = useQuery((signal) => getPolicy(namespace, signal), []).data;
  const names = { namespace: namespaceName(namespace) };
  const freeze = async (window: FreezeWindow) => {
    await addFreeze(namespace, window);
    const time = window.until && formatDateTime(Date.parse(window.until));
    showToast(time ? t("freezeAdded", { ...names, time }) : t("freezeAddedWeekly", names));
  };
  return (
    <FreezeForm
      title={t("freezeTitle", names)}
      action={t("freeze")}
      facts={[namespaceFact(namespace)]}
      onDone={freeze}
      onClose={onClose}
    >
      <p>
        {t("freezeText")} {policy && t(policy.exists ? "freezeByRules" : "freezeCreatesPolicy")}{" "}
        {Boolean(policy?.policyApprovals) && t("freezeEndNeedsApproval")}
      </p>
    </FreezeForm>
  );
}

export function UnfreezeDialog({ status, onClose }: { status: PolicyStatus; onClose: () => void }): JSX.Element {
  const [note, setNote] = useState("");
  const needsApproval = status.policyApprovals > 0;
  const unfreeze = async () => {
    const rollout = await endFreezes(status.namespace, note);
    if (rollout !== null) openRollout(await getRollout(rollout));
  };
  return (
    <ConfirmDialog
      title={t("unfreeze")}
      action={t(needsApproval ? "requestApproval" : "unfreeze")}
      facts={[namespaceFact(status.namespace)]}
      isReady={isValidNote(note)}
      onDone={unfreeze}
      onClose={onClose}
    >
      <p>
        {t("unfreezeText")} {needsApproval && t("freezeEndNeedsApproval")}
      </p>
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}
