// The dialog that adds a freeze to a namespace without approval.

import type { JSX } from "preact";

import { addFreeze, type FreezeWindow, getPolicy } from "../../api/policy.ts";
import { namespaceFact } from "../../components/facts.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { showToast } from "../../components/toast.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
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
