// The status of scheduled backups, and the backups at their destination.

import type { JSX } from "preact";

import { type BackupSchedule, getBackupSchedule, requestBackup, type StoredBackup } from "../../api/backup.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { CopyButton, Snippet } from "../../components/copy.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card } from "../../components/page.tsx";
import { Stat } from "../../components/stat.tsx";
import { EmptyState } from "../../components/states.tsx";
import { showError, showToast } from "../../components/toast.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatDateTime, formatDuration, formatRelativeTime, formatSize, t } from "../../i18n.ts";
import { isFuture } from "../../local_time.ts";
import { can } from "../../permissions.ts";
import { LastBackupStat } from "../cluster/data_protection.tsx";

const POLL_INTERVAL_MS = 2000;
const COLUMNS = ["changeTime", "changeRevision", "backupSize", "encryptionKey", "name", "actions"] as const;

function Row({ backup }: { backup: StoredBackup }): JSX.Element {
  return (
    <tr>
      <td class="nowrap">{formatDateTime(backup.time)}</td>
      <td class="mono" data-label={t("changeRevision")}>
        {backup.revision}
      </td>
      <td class="nowrap">{formatSize(backup.sizeBytes)}</td>
      <td>{backup.keyId === null ? <Badge>{t("notEncrypted")}</Badge> : <code>{backup.keyId}</code>}</td>
      <td class="grow mono muted">{backup.name}</td>
      <td class="actions">
        <CopyButton text={backup.url} label={t("backupCopyUrl")} />
      </td>
    </tr>
  );
}

/** Lists the destination again after each attempt, because a failed one can mean that the backups are gone. */
function StoredBackups({ attempt }: { attempt: number }): JSX.Element {
  const query = useQuery((signal) => getBackupSchedule(true, signal), [attempt]);
  const list = (schedule: BackupSchedule) => {
    if (!schedule.enabled) return null;
    if (schedule.listError !== null)
      return (
        <Alert tone="warn" title={t("backupListFailed")}>
          <span lang="en">{schedule.listError}</span>
        </Alert>
      );
    if (!schedule.backups?.length) return <EmptyState icon="backup" text={t("noBackups")} />;
    return (
      <table>
        <thead>
          <tr>
            {COLUMNS.map((it) => (
              <th key={it}>{t(it)}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {schedule.backups.map((it) => (
            <Row key={it.name} backup={it} />
          ))}
        </tbody>
      </table>
    );
  };
  return <LoadState query={query}>{list}</LoadState>;
}

function ScheduleStatus({ schedule, onChanged }: { schedule: BackupSchedule; onChanged: () => void }): JSX.Element {
  const { destination, intervalMs, keep, keepDaily, nextRunAt, isRequested, lastFailure, retentionWarning } = schedule;
  const isDue = isRequested || (nextRunAt !== null && !isFuture(nextRunAt));
  const run = async () => {
    await requestBackup();
    showToast(t("backupRequested"));
    onChanged();
  };
  const runButton = can("w", { area: "backup" }) && (
    <WriteButton
      label={t("backupNow")}
      deniedReason={isRequested ? t("backupRequested") : undefined}
      onClick={() => void run().catch(showError)}
    />
  );
  return (
    <>
      {lastFailure !== null && (
        <Alert
          tone="bad"
          title={t("backupFailed", {
            time: formatDateTime(lastFailure.time),
            node: lastFailure.node,
            n: schedule.consecutiveFailures,
          })}
        >
          <span lang="en">{lastFailure.message}</span>
        </Alert>
      )}
      {retentionWarning !== null && (
        <Alert tone="warn" title={t("backupRetentionFailed")}>
          <span lang="en">{retentionWarning}</span>
        </Alert>
      )}
      <div class="stats">
        <LastBackupStat schedule={schedule} />
        <Stat
          label={t("backupNextRun")}
          value={isDue ? t("backupDue") : nextRunAt === null ? undefined : formatRelativeTime(nextRunAt)}
          note={t("backupEvery", { time: formatDuration(intervalMs ?? 0) })}
        />
        <Stat
          label={t("backupRetention")}
          value={t("backupKeep", { n: keep ?? 0 })}
          note={t("backupKeepDaily", { n: keepDaily ?? 0 })}
        />
      </div>
      <Card title={t("scheduledBackups")} description={<code>{destination}</code>} actions={runButton} isFlush>
        <div class="backup-list">
          <StoredBackups attempt={schedule.attemptRevision} />
        </div>
      </Card>
    </>
  );
}

export function ScheduledBackups(): JSX.Element {
  const query = useQuery((signal) => getBackupSchedule(false, signal), []);
  usePolling(POLL_INTERVAL_MS, query, query.data?.enabled === true);
  return (
    <LoadState query={query}>
      {(schedule) =>
        schedule.enabled ? (
          <ScheduleStatus schedule={schedule} onChanged={query.refetch} />
        ) : (
          <Card title={t("scheduledBackups")} actions={<Badge>{t("featureOff")}</Badge>}>
            <p>{t("scheduledBackupsOff")}</p>
            <Snippet label={t("settingsFile")} text={'backup_url = "file:///mnt/backups"\nbackup_every = "1h"'} />
          </Card>
        )
      }
    </LoadState>
  );
}
