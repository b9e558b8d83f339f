// The dialog of every write to the AI registry. If the policy blocks the write, it offers approval or an emergency.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type AiKey, type PolicyPath, WritePending } from "../../api/ai_registry.ts";
import { hasErrorCode } from "../../api/client.ts";
import { Checkbox } from "../../components/checkbox.tsx";
import { FormDialog, type FormDialogProps } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { showToast } from "../../components/toast.tsx";
import { t } from "../../i18n.ts";
import { useCan } from "../../permissions.ts";
import { href, navigate } from "../../router.ts";

interface PolicyChoice {
  isEmergency: boolean;
  reason: string;
}

interface PolicyFieldsProps {
  item: AiKey;
  choice: PolicyChoice;
  onChange: (choice: PolicyChoice) => void;
}

function PolicyFields({ item, choice, onChange }: PolicyFieldsProps): JSX.Element {
  const mayBypass = useCan({ namespace: item.namespace, ai: item.name })("a");
  return (
    <>
      {mayBypass && (
        <Checkbox
          label={t("bypassPolicy")}
          isChecked={choice.isEmergency}
          onChange={(isEmergency) => onChange({ ...choice, isEmergency })}
        />
      )}
      <Field
        label={t(choice.isEmergency ? "emergencyReason" : "aiRequestReason")}
        value={choice.reason}
        onInput={(reason) => onChange({ ...choice, reason })}
        hint={choice.isEmergency ? t("emergencyHint") : undefined}
        isRequired={choice.isEmergency}
      />
    </>
  );
}

function toPolicyPath(choice: PolicyChoice | undefined): PolicyPath {
  if (choice === undefined) return {};
  const note = choice.reason.trim();
  return choice.isEmergency ? { emergency: note } : { requestApproval: true, note };
}

interface WriteDialogProps extends Omit<FormDialogProps, "onDone"> {
  item: AiKey;
  onDone: (policy: PolicyPath) => Promise<void>;
}

export function WriteDialog({ item, onDone, children, ...props }: WriteDialogProps): JSX.Element {
  // Only the server knows which documents a write changes, and so which rules apply.
  const [choice, setChoice] = useState<PolicyChoice>();
  const submit = (): Promise<void> =>
    onDone(toPolicyPath(choice)).catch((error: unknown) => {
      if (error instanceof WritePending) {
        navigate(href("rollout", { ns: item.namespace, rollout: String(error.rollout) }));
        showToast(t("aiRequested", { name: item.name }));
        return;
      }
      if (!hasErrorCode(error, "approval_required", "rollout_required", "frozen")) throw error;
      setChoice({ isEmergency: false, reason: "" });
      throw new Error(t(error.errorCode === "frozen" ? "aiFrozen" : "aiNeedsRequest", { name: item.name }));
    });
  const action = choice === undefined ? props.action : t(choice.isEmergency ? "publishEmergency" : "requestApproval");
  return (
    <FormDialog {...props} action={action} onDone={submit}>
      {children}
      {choice !== undefined && <PolicyFields item={item} choice={choice} onChange={setChoice} />}
    </FormDialog>
  );
}
