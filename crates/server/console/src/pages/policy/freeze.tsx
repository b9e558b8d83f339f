// The dialogs that add a freeze to a namespace, and end the freezes in effect.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { addFreeze, endFreezes, type FreezeWindow, getPolicy, type PolicyStatus } from "../../api/policy.ts";
import { getRollout } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { showToast } from "../../components/toast.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { isValidNote, NoteField } from "../config/note_field.tsx";
import { openRollout } from "../config/publish_plan.ts";
import { FreezeForm } from "./freeze_form.tsx";
import { scopeText } from "./freeze_scope.tsx";

/** Only an administrator of the whole namespace is sure to see every rule. */
const completeScope = (policy: PolicyStatus | undefined) =>
  policy?.exists && policy.canBypass ? policy.freezeScope : null;

function describeScope(policy: PolicyStatus): string {
  const scope = completeScope(policy);
  return scope ? scopeText(scope) : t(policy.exists ? "freezeByRules" : "freezeCreatesPolicy");
}

export function FreezeDialog({ namespace, onClose }: { namespace: string; onClose: () => void }): JSX.Element {
  const policy = useQuery((signal) => getPolicy(namespace, signal), []).data;
  const names = { namespace: namespaceName(namespace) };
  const isPointless = completeScope(policy)?.frozen.length === 0;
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
      isReady={!isPointless}
      onDone={freeze}
      onClose={onClose}
    >
      <p>
        {t("freezeText")} {policy && !isPointless && describeScope(policy)}{" "}
        {Boolean(policy?.policyApprovals) && t("freezeEndNeedsApproval")}
      </p>
      {isPointless && <Alert tone="warn">{t(policy?.error ? "policyInvalidTitle" : "policyFreezesUnused")}</Alert>}
    </FreezeForm>
  );
}

export function UnfreezeDialog({ status, onClose }: { status: PolicyStatus; onClose: () => void }): JSX.Element {
  const [note, setNote] = useState("");
  const needsApproval = status.policyApprovals > 0;
  const unfreeze = async () => {
    const rollout = await endFreezes(status.namespace, note).catch(async (cause: unknown) => {
      const isOver = isConflict(cause) && (await getPolicy(status.namespace)).freeze === null;
      throw isOver ? new Error(t("freezeAlreadyOver"), { cause }) : cause;
    });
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
