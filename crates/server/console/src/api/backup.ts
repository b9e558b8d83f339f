// Backup API. A node creates the backup, and the browser downloads it from that node in ranges.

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
