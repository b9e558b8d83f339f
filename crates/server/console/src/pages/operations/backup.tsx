// The backup page: shows scheduled backups, downloads a backup, and explains how to verify and restore it.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { type BackupProgress, downloadBackup } from "../../api/backup.ts";
import { errorMessage } from "../../api/client.ts";
import { missingPermissionMessage } from "../../api/forbidden.ts";
import { Alert } from "../../components/alert.tsx";
import { Snippet } from "../../components/copy.tsx";
import { Facts } from "../../components/facts.tsx";
import { Card, Page } from "../../components/page.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { formatSize, t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { shellQuote } from "../../shell_quote.ts";
import { saveFile } from "../config/links.ts";
import { ScheduledBackups } from "./scheduled_backups.tsx";

type Download =
  | { stage: "idle" }
  /** `progress` is absent while the node creates the backup. */
  | { stage: "running"; progress?: BackupProgress }
  | { stage: "done"; name: string; bytes: number }
  | { stage: "failed"; error: unknown };

/** Returns a name with the UTC time, such as `quorate-20261226T113000Z.backup`. */
const fileName = (): string => `quorate-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}.backup`;

function Progress({ progress, onCancel }: { progress: BackupProgress | undefined; onCancel: () => void }): JSX.Element {
  const text = progress
    ? t("backupProgress", { received: formatSize(progress.receivedBytes), total: formatSize(progress.totalBytes) })
    : t("backupCreating");
  const cancel = (
    <button type="button" class="button small" onClick={onCancel}>
      {t("cancel")}
    </button>
  );
  return (
    <Alert actions={cancel}>
      {text}
      <progress class="backup-progress" aria-label={text} max={progress?.totalBytes} value={progress?.receivedBytes} />
    </Alert>
  );
}

export function BackupPage(): JSX.Element {
  const [download, setDownload] = useState<Download>({ stage: "idle" });
  const controller = useRef<AbortController | undefined>(undefined);
  useEffect(() => () => controller.current?.abort(), []);
  const start = async () => {
    const { signal } = (controller.current = new AbortController());
    const name = fileName();
    setDownload({ stage: "running" });
    try {
      const file = await downloadBackup((progress) => setDownload({ stage: "running", progress }), signal);
      saveFile(name, file);
      setDownload({ stage: "done", name, bytes: file.size });
    } catch (error) {
      if (!signal.aborted) setDownload({ stage: "failed", error });
    }
  };
  const cancel = () => {
    controller.current?.abort();
    setDownload({ stage: "idle" });
  };
  const mayCreate = can("w", { area: "backup" });
  const name = download.stage === "done" ? download.name : "quorate.backup";
  return (
    <Page
      title={t("navBackup")}
      description={t("backupIntro")}
      actions={
        mayCreate && (
          <WriteButton
            label={t("backupDownload")}
            icon="download"
            variant="primary"
            deniedReason={download.stage === "running" ? t("backupCreating") : undefined}
            onClick={start}
          />
        )
      }
    >
      {!mayCreate && <Alert tone="warn">{missingPermissionMessage("w", "cluster/backup")}</Alert>}
      {download.stage === "running" && <Progress progress={download.progress} onCancel={cancel} />}
      {download.stage === "done" && (
        <Alert tone="good">{t("backupDone", { name, size: formatSize(download.bytes) })}</Alert>
      )}
      {download.stage === "failed" && <Alert tone="bad">{errorMessage(download.error)}</Alert>}
      <ScheduledBackups />
      <Card title={t("backupContents")}>
        <Facts
          facts={[
            { label: t("backupIncluded"), value: t("backupIncludedDetail") },
            { label: t("backupExcluded"), value: t("backupExcludedDetail") },
          ]}
        />
        <Alert tone="neutral">{t("backupUnencrypted")}</Alert>
      </Card>
      <Card title={t("backupRestore")}>
        <Snippet label={t("backupVerifyStep")} text={`quorate check ${shellQuote(name)}`} />
        <p>{t("backupRestoreStep")}</p>
        <Snippet
          label={t("backupRestoreCommand")}
          text={`quorate backup restore ${shellQuote(name)} --data-dir /var/lib/quorate`}
        />
      </Card>
    </Page>
  );
}
