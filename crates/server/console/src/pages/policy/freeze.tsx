// The dialog that freezes a namespace from now, or from a later time.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { addFreeze, getPolicy } from "../../api/policy.ts";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { Field } from "../../components/field.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { TimeField } from "../../components/time.tsx";
import { showToast } from "../../components/toast.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { fromLocalInput, isFuture, toLocalInput, utcOffset } from "../../local_time.ts";
import { isValidNote, noteError } from "../config/note_field.tsx";

const DAY_MS = 86_400_000;

/** Formats a time with the user's offset, so that the policy stays readable. */
const toRfc3339 = (ms: number): string => toLocalInput(ms, true) + utcOffset(ms);

export function FreezeDialog({ namespace, onClose }: { namespace: string; onClose: () => void }): JSX.Element {
  const policy = useQuery((signal) => getPolicy(namespace, signal), []).data;
  const [fromText, setFromText] = useState("");
  const [untilText, setUntilText] = useState(() => toLocalInput(Date.now() + DAY_MS));
  const [reason, setReason] = useState("");
  const [from, until = 0] = [fromLocalInput(fromText), fromLocalInput(untilText)];
  const untilError = isFuture(until) && until > (from ?? 0) ? undefined : t("freezeEndInvalid");
  const names = { namespace: namespaceName(namespace) };
  const freeze = async () => {
    const window = { from: from === undefined ? undefined : toRfc3339(from), until: toRfc3339(until) };
    await addFreeze(namespace, { ...window, reason: reason.trim() || undefined });
    showToast(t("freezeAdded", { ...names, time: formatDateTime(until) }));
  };
  return (
    <ConfirmDialog
      title={t("freezeTitle", names)}
      action={t("freeze")}
      facts={[namespaceFact(namespace)]}
      size="medium"
      isReady={untilError === undefined && isValidNote(reason)}
      onDone={freeze}
      onClose={onClose}
    >
      <p>
        {t("freezeText")} {policy && t(policy.exists ? "freezeByRules" : "freezeCreatesPolicy")}{" "}
        {Boolean(policy?.policyApprovals) && t("freezeEndNeedsApproval")}
      </p>
      <div class="field-row">
        <TimeField label={t("freezeFrom")} value={fromText} onInput={setFromText} />
        <TimeField label={t("freezeUntil")} value={untilText} error={untilError} onInput={setUntilText} />
      </div>
      <Field label={t("freezeReason")} value={reason} error={noteError(reason)} onInput={setReason} />
    </ConfirmDialog>
  );
}
