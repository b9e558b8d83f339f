// Backup API: downloads, which the browser fetches from one node in ranges, and scheduled backups.

import { t } from "../i18n.ts";
import { download, isNotFound, requestJson } from "./client.ts";

const PATH = "/quorate/v1/backup";
/** Size of each range request. The server allows up to 8 MiB. */
const RANGE_BYTES = 4 << 20;

export interface BackupProgress {
  receivedBytes: number;
  totalBytes: number;
}

/**
 * Creates a backup and returns the complete file. It never returns a partial file.
 *
 * @throws {Error} if a request fails, the download ends early or `signal` is aborted
 */
export async function downloadBackup(
  onProgress: (progress: BackupProgress) => void,
  signal: AbortSignal,
): Promise<Blob> {
  const { name, sizeBytes } = (await requestJson("POST", PATH, { signal })) as { name: string; sizeBytes: number };
  const ranges: Blob[] = [];
  let offset = 0;
  while (offset < sizeBytes) {
    onProgress({ receivedBytes: offset, totalBytes: sizeBytes });
    const range = await download(PATH, { name, offset, length: RANGE_BYTES }).catch((error: unknown) => {
      throw isNotFound(error) ? new Error(t("backupUnavailable")) : error;
    });
    signal.throwIfAborted();
    if (range.size === 0) break;
    ranges.push(range);
    offset += range.size;
  }
  if (offset !== sizeBytes) throw new Error(t("backupIncomplete", { received: offset, total: sizeBytes }));
  return new Blob(ranges, { type: "application/octet-stream" });
}

export interface StoredBackup {
  name: string;
  url: string;
  time: number;
  revision: number;
  sizeBytes: number;
  /** `null` if the backup is not encrypted. */
  keyId: string | null;
}

interface EnabledSchedule {
  enabled: true;
  destination: string;
  intervalMs: number;
  keep: number;
  keepDaily: number;
  /** In the past while a backup is due or running. */
  nextRunAt: number | null;
  isRequested: boolean;
  isOverdue: boolean;
  /** The newest backup that was read back and verified. */
  lastSuccess: StoredBackup | null;
  /** Cleared by a success. */
  lastFailure: { time: number; node: string; message: string } | null;
  consecutiveFailures: number;
  retentionWarning: string | null;
  /** Newest first. `null` unless the destination was listed. */
  backups: StoredBackup[] | null;
  listError: string | null;
}

export type BackupSchedule = EnabledSchedule | { enabled: false };

/** Returns the status of scheduled backups. With `list`, the node also lists the destination, which can be slow. */
export const getBackupSchedule = async (list: boolean, signal?: AbortSignal): Promise<BackupSchedule> =>
  (await requestJson("GET", "/quorate/v1/backups", { params: { list }, signal })) as BackupSchedule;

/** Requests an immediate backup from the leader. It does not wait for the result. */
export async function requestBackup(): Promise<void> {
  await requestJson("POST", "/quorate/v1/backups", { json: {} });
}
