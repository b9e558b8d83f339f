// Configurations as a ZIP archive: made and read by the server, and looked into here before they are imported.

import { call, load } from "./client.ts";
import type { Row } from "./configs.ts";

const PATH = "/v3/console/cs/config";

/** All in one archive. */
export const exported = (namespace: string, rows: Row[]): Promise<Blob> =>
  load(`${PATH}/export2`, { namespaceId: namespace, ids: rows.map((row) => row.number).join(",") });

export interface Imported {
  done: number;
  skipped: number;
}

/** Publishes what an archive holds; what is there already is replaced or kept. */
export async function importArchive(namespace: string, file: File, isReplacing: boolean): Promise<Imported> {
  const params = { namespaceId: namespace, policy: isReplacing ? "OVERWRITE" : "SKIP" };
  const told = await call<{ succCount?: number; skipCount?: number }>("POST", `${PATH}/import`, { params, file });
  return { done: told.succCount ?? 0, skipped: told.skipCount ?? 0 };
}

export interface Entry {
  group: string;
  id: string;
  content: () => Promise<string>;
}

const [END, DIRECTORY] = [0x06054b50, 0x02014b50];
const [STORED, DEFLATED] = [0, 8];
const END_SIZE = 22;

/** The configurations in an archive; empty where it is none. */
export async function entriesOf(file: File): Promise<Entry[]> {
  const bytes = new DataView(await file.arrayBuffer());
  let end = bytes.byteLength - END_SIZE;
  while (end >= 0 && bytes.getUint32(end, true) !== END) end--;
  if (end < 0) return [];
  const found: Entry[] = [];
  let at = bytes.getUint32(end + 16, true);
  while (at < end && bytes.getUint32(at, true) === DIRECTORY) {
    const [name, extra, comment] = [28, 30, 32].map((from) => bytes.getUint16(at + from, true)) as [number, number, number];
    const path = new TextDecoder().decode(new Uint8Array(bytes.buffer, at + 46, name));
    const [method, size] = [bytes.getUint16(at + 10, true), bytes.getUint32(at + 20, true)];
    const local = bytes.getUint32(at + 42, true);
    const slash = path.indexOf("/");
    // What describes the others is in no folder.
    if (slash > 0 && !path.endsWith("/") && (method === STORED || method === DEFLATED)) {
      const content = () => {
        const begin = local + 30 + bytes.getUint16(local + 26, true) + bytes.getUint16(local + 28, true);
        const packed = new Blob([new Uint8Array(bytes.buffer as ArrayBuffer, begin, size)]);
        const inflated = new DecompressionStream("deflate-raw");
        return method === STORED ? packed.text() : new Response(packed.stream().pipeThrough(inflated)).text();
      };
      found.push({ group: path.slice(0, slash), id: path.slice(slash + 1), content });
    }
    at += 46 + name + extra + comment;
  }
  return found;
}
