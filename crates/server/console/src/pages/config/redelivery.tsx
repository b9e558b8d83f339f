// After a rollback: the clients that may need a restart, and the offer to redeliver the restored content.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { dryRunRedelivery, type Redelivery, rollBack } from "../../api/rollback.ts";
import { Alert } from "../../components/alert.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { showToast } from "../../components/toast.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { queryParam, updateQuery } from "../../router.ts";
import { EmergencyField, isValidReason } from "./note_field.tsx";

export function AddressList({ label, addresses }: { label: string; addresses: string[] }): JSX.Element | null {
  if (addresses.length === 0) return null;
  return (
    <div class="lost-addresses">
      <span>{label}</span>
      {addresses.map((it) => (
        <code key={it}>{it}</code>
      ))}
    </div>
  );
}

function RedeliverButton({ revision, needsEmergency }: Redelivery): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const [reason, setReason] = useState("");
  const redeliver = async () => {
    await rollBack({ redeliver: revision }, { emergency: needsEmergency ? reason.trim() : undefined });
    showToast(t("redelivered"));
    updateQuery({ rollback: "" });
  };
  return (
    <>
      <WriteButton label={t("redeliver")} onClick={() => setOpen(true)} />
      {isOpen && (
        <ConfirmDialog
          title={t("redeliverTitle")}
          action={t(needsEmergency ? "publishEmergency" : "redeliver")}
          facts={[{ label: t("changeRevision"), value: String(revision) }]}
          isDangerous={needsEmergency}
          isReady={!needsEmergency || isValidReason(reason)}
          onDone={redeliver}
          onClose={() => setOpen(false)}
        >
          <p>{t("redeliverEffect")}</p>
          {needsEmergency && <EmergencyField reason={reason} onInput={setReason} />}
        </ConfirmDialog>
      )}
    </>
  );
}

interface RecoveryProps {
  restartAddresses?: string[] | undefined;
  /** The clients that still fail their probe. Absent if nothing probes them. */
  unrecovered?: string[] | undefined;
  redelivery?: Redelivery | undefined;
}

export function Recovery({ restartAddresses, unrecovered, redelivery }: RecoveryProps): JSX.Element | null {
  if (unrecovered?.length === 0) return <Alert tone="good">{t("clientsRecovered")}</Alert>;
  const addresses = unrecovered ?? restartAddresses ?? [];
  if (addresses.length === 0 && redelivery === undefined) return null;
  return (
    <Alert
      tone={unrecovered ? "bad" : "info"}
      title={t(unrecovered ? "recoveryFailed" : "recoveryUnknown")}
      actions={redelivery && <RedeliverButton {...redelivery} />}
    >
      {t("recoveryCause")} {t(redelivery ? "recoveryRedeliver" : "recoveryRestart")}
      <AddressList label={t(unrecovered ? "unrecoveredAddresses" : "restartAddresses")} addresses={addresses} />
    </Alert>
  );
}

/** Follows up on the revision in the `rollback` parameter, which the user's own rollback sets. */
export function RollbackRecovery(): JSX.Element {
  const revision = Number(queryParam("rollback"));
  const { data } = useQuery(
    async (signal) => (revision > 0 ? dryRunRedelivery(revision, signal) : {}),
    [revision],
  );
  return <Recovery {...data} />;
}
