// The last verified backup, and each node's encryption keys.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type BackupSchedule, getBackupSchedule } from "../../api/backup.ts";
import { type EncryptionStatus, getEncryption, type NodeEncryption, rotateKey } from "../../api/encryption.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge, Status } from "../../components/badge.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { SelectField } from "../../components/field.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card } from "../../components/page.tsx";
import { Stat } from "../../components/stat.tsx";
import { showToast } from "../../components/toast.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatDateTime, formatNumber, formatRelativeTime, t } from "../../i18n.ts";
import { me } from "../../permissions.ts";

const POLL_INTERVAL_MS = 5000;

export function LastBackupStat({ schedule }: { schedule: BackupSchedule }): JSX.Element {
  const label = t("backupLastVerified");
  if (!schedule.enabled) return <Stat label={label} value={undefined} note={t("backupNotScheduled")} />;
  const { lastSuccess, lastFailure, isOverdue } = schedule;
  const problem = isOverdue ? t("backupOverdue") : lastFailure && t("backupFailing");
  return (
    <Stat
      label={label}
      value={lastSuccess ? formatRelativeTime(lastSuccess.time) : undefined}
      tone={problem ? "warn" : lastSuccess ? "good" : undefined}
      note={problem ?? (lastSuccess ? formatDateTime(lastSuccess.time) : t("noBackups"))}
    />
  );
}

export function BackupHealth(): JSX.Element | null {
  const query = useQuery((signal) => getBackupSchedule(false, signal), []);
  usePolling(POLL_INTERVAL_MS, query, query.data?.enabled === true);
  return query.data === undefined ? null : <LastBackupStat schedule={query.data} />;
}

const TONES = {
  off: "neutral",
  complete: "good",
  waiting: "info",
  rewriting: "info",
  blocked: "bad",
  unknown: "warn",
} as const;
const COLUMNS = ["node", "state", "keysAvailable", "keysNeeded", "filesPending"] as const;

function Keys({ ids }: { ids: string[] }): JSX.Element {
  return <span class="mono">{ids.join(", ") || "–"}</span>;
}

function NodeRow({ node }: { node: NodeEncryption }): JSX.Element {
  return (
    <tr>
      <td class="mono">{node.address}</td>
      <td class="grow">
        <Status tone={TONES[node.state]}>{t(`encryptionState_${node.state}`)}</Status>
        {node.error !== null && (
          <span class="cell-note" lang="en">
            {node.error}
          </span>
        )}
        {node.leftovers.map(({ path, hasPlaintext, keys }) => (
          <span key={path} class="cell-note">
            {t("encryptionLeftover", {
              path,
              list: [...keys, ...(hasPlaintext ? [t("notEncrypted")] : [])].join(", "),
            })}
          </span>
        ))}
      </td>
      <td data-label={t("keysAvailable")}>
        <Keys ids={node.availableKeys} />
      </td>
      <td data-label={t("keysNeeded")}>
        <Keys ids={node.neededKeys} />
      </td>
      <td data-label={t("filesPending")}>{node.state === "unknown" ? "–" : formatNumber(node.pendingFiles)}</td>
    </tr>
  );
}

/** Returns the keys other than the active one that every node has. */
const candidateKeys = ({ nodes, activeKey }: EncryptionStatus): string[] =>
  nodes[0]?.availableKeys.filter((id) => id !== activeKey && nodes.every((it) => it.availableKeys.includes(id))) ?? [];

function RotateDialog({ status, onClose }: { status: EncryptionStatus; onClose: () => void }): JSX.Element {
  const candidates = candidateKeys(status);
  const [key, setKey] = useState(candidates.at(-1) ?? "");
  const isEnabling = status.activeKey === null;
  const action = t(isEnabling ? "encryptionEnable" : "encryptionRotate");
  const rotate = async () => {
    await rotateKey(key);
    showToast(t("encryptionRotated", { name: key }));
  };
  return (
    <ConfirmDialog
      title={action}
      action={action}
      facts={isEnabling ? [] : [{ label: t("encryptionActiveKey"), value: status.activeKey, isCode: true }]}
      isDangerous={isEnabling}
      onDone={rotate}
      onClose={onClose}
    >
      <SelectField label={t("encryptionKey")} value={key} values={candidates} onChange={setKey} />
      <p>{t("encryptionRotateText")}</p>
      <Alert tone="warn">{t(isEnabling ? "encryptionEnableWarning" : "encryptionRotateWarning")}</Alert>
    </ConfirmDialog>
  );
}

function NodeKeys({ status }: { status: EncryptionStatus }): JSX.Element {
  const { activeKey, nodes, backupKeys, hasPlaintextBackups } = status;
  if (activeKey === null && nodes.every((it) => it.availableKeys.length === 0))
    return <p class="card-note muted">{t("encryptionOffText")}</p>;
  return (
    <>
      <table>
        <thead>
          <tr>
            {COLUMNS.map((it) => (
              <th key={it}>{t(it)}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {nodes.map((it) => (
            <NodeRow key={it.id} node={it} />
          ))}
        </tbody>
      </table>
      {(backupKeys.length > 0 || hasPlaintextBackups) && (
        <p class="card-note muted">
          {backupKeys.length > 0 && t("encryptionBackupKeys", { list: backupKeys.join(", ") })}{" "}
          {hasPlaintextBackups && t("encryptionPlaintextBackups")}
        </p>
      )}
    </>
  );
}

export function EncryptionCard(): JSX.Element {
  const query = useQuery(getEncryption, []);
  usePolling(POLL_INTERVAL_MS, query);
  const [isRotating, setRotating] = useState(false);
  const status = query.data;
  const close = () => {
    setRotating(false);
    query.refetch();
  };
  const actions = status && (
    <>
      {status.activeKey === null ? (
        <Badge>{t("featureOff")}</Badge>
      ) : (
        <Badge tone={status.isComplete ? "good" : "info"}>
          {t("encryptionActiveKeyIs", { name: status.activeKey })}
        </Badge>
      )}
      {me.value?.isAdmin !== false && candidateKeys(status).length > 0 && (
        <WriteButton
          label={t(status.activeKey === null ? "encryptionEnable" : "encryptionRotate")}
          variant="small"
          onClick={() => setRotating(true)}
        />
      )}
    </>
  );
  return (
    <Card title={t("encryptionAtRest")} actions={actions} isFlush>
      <LoadState query={query}>{(it) => <NodeKeys status={it} />}</LoadState>
      {isRotating && status && <RotateDialog status={status} onClose={close} />}
    </Card>
  );
}
