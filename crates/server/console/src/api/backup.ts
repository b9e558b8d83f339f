// Backup API: downloads, which the browser fetches from one node in ranges, and scheduled backups.

import { t } from "../i18n.ts";
import { download, isNotFound, requestJson } from "./client.ts";
import type { ResponseOf } from "./schema.ts";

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
  const { name, sizeBytes } = await requestJson("POST", PATH, { signal });
  const ranges: Blob[] = [];
  let offset = 0;
  while (offset < sizeBytes) {
    onProgress({ receivedBytes: offset, totalBytes: sizeBytes });
    const params = { name, offset, length: RANGE_BYTES };
    const range = await download(PATH, { params }).catch((error: unknown) => {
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

export type StoredBackup = NonNullable<BackupSchedule["backups"]>[number];
export type BackupSchedule = ResponseOf<"GET", "/quorate/v1/backups">;

/** Returns the status of scheduled backups. With `list`, the node also lists the destination, which can be slow. */
export const getBackupSchedule = (list: boolean, signal?: AbortSignal): Promise<BackupSchedule> =>
  requestJson("GET", "/quorate/v1/backups", { params: { list }, signal });

/** Requests an immediate backup from the leader. It does not wait for the result. */
export async function requestBackup(): Promise<void> {
  await requestJson("POST", "/quorate/v1/backups", { json: {} });
}
