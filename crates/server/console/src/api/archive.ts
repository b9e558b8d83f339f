// Config export and import as ZIP archives. The browser reads an archive only to preview the import.

import { requestData, download } from "./client.ts";
import type { ConfigSummary } from "./configs.ts";

const PATH = "/v3/console/cs/config";

/** Downloads the configs as one archive. */
export const exportArchive = (namespace: string, rows: ConfigSummary[]): Promise<Blob> =>
  download(`${PATH}/export2`, { namespaceId: namespace, ids: rows.map((row) => row.number).join(",") });

export interface ImportResult {
  done: number;
  skipped: number;
}

/** Publishes the configs in an archive. Existing configs are overwritten if `isReplacing` is set, otherwise skipped. */
export async function importArchive(namespace: string, file: File, isReplacing: boolean): Promise<ImportResult> {
  const params = { namespaceId: namespace, policy: isReplacing ? "OVERWRITE" : "SKIP" };
  const response = await requestData<{ succCount?: number; skipCount?: number }>("POST", `${PATH}/import`, {
    params,
    file,
  });
  return { done: response.succCount ?? 0, skipped: response.skipCount ?? 0 };
}

export interface Entry {
  group: string;
  id: string;
  content: () => Promise<string>;
}

const [END, DIRECTORY] = [0x06054b50, 0x02014b50];
const [STORED, DEFLATED] = [0, 8];
const END_SIZE = 22;

/** Returns the configs in an archive, or an empty list if the file is not a ZIP archive. */
export async function readArchiveEntries(file: File): Promise<Entry[]> {
  const bytes = new DataView(await file.arrayBuffer());
  let end = bytes.byteLength - END_SIZE;
  while (end >= 0 && bytes.getUint32(end, true) !== END) end--;
  if (end < 0) return [];
  const found: Entry[] = [];
  let index = bytes.getUint32(end + 16, true);
  while (index < end && bytes.getUint32(index, true) === DIRECTORY) {
    const [name, extra, comment] = [28, 30, 32].map((from) => bytes.getUint16(index + from, true)) as [
      number,
      number,
      number,
    ];
    const path = new TextDecoder().decode(new Uint8Array(bytes.buffer, index + 46, name));
    const [method, size] = [bytes.getUint16(index + 10, true), bytes.getUint32(index + 20, true)];
    const local = bytes.getUint32(index + 42, true);
    const slash = path.indexOf("/");
    // Configs are stored as group/dataId. Files at the top level hold metadata.
    if (slash > 0 && !path.endsWith("/") && (method === STORED || method === DEFLATED)) {
      const content = () => {
        const begin = local + 30 + bytes.getUint16(local + 26, true) + bytes.getUint16(local + 28, true);
        const compressed = new Blob([new Uint8Array(bytes.buffer as ArrayBuffer, begin, size)]);
        const inflated = new DecompressionStream("deflate-raw");
        return method === STORED ? compressed.text() : new Response(compressed.stream().pipeThrough(inflated)).text();
      };
      found.push({ group: path.slice(0, slash), id: path.slice(slash + 1), content });
    }
    index += 46 + name + extra + comment;
  }
  return found;
}
