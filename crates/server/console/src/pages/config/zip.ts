// Reads a ZIP archive for the import preview. Entries are decompressed on demand, and named as the server names them.

import { t } from "../../i18n.ts";

export interface ArchiveEntry {
  group: string;
  id: string;
  /** Returns the exact bytes, including a BOM. */
  read: () => Promise<Uint8Array>;
}

interface ZipFile {
  path: string;
  read: ArchiveEntry["read"];
}

// Signatures, methods and offsets are those of PKWARE's APPNOTE.TXT, section 4.3.
const [LOCAL_HEADER, DIRECTORY_HEADER, DIRECTORY_END] = [0x04034b50, 0x02014b50, 0x06054b50];
const [STORED, DEFLATED] = [0, 8];
const DIRECTORY_END_SIZE = 22;

const SYSTEM_FILE = /^__MACOSX\/|(^|\/)\.DS_Store$/;

function decodePath(bytes: Uint8Array): string {
  const utf8 = new TextDecoder().decode(bytes);
  // Chinese editions of Windows write GBK, and some tools write backslashes.
  const path = utf8.includes("\uFFFD") ? new TextDecoder("gbk").decode(bytes) : utf8;
  return path.replaceAll("\\", "/").replace(/^(\.?\/)+/, "");
}

/** Reads the content of the file whose directory header is at `header`. */
async function readFile(zip: DataView<ArrayBuffer>, header: number): Promise<Uint8Array> {
  const [method, local] = [zip.getUint16(header + 10, true), zip.getUint32(header + 42, true)];
  if (method !== STORED && method !== DEFLATED) throw new RangeError("unsupported compression method");
  const start = local + 30 + zip.getUint16(local + 26, true) + zip.getUint16(local + 28, true);
  const stored = new Uint8Array(zip.buffer, start, zip.getUint32(header + 20, true));
  if (method === STORED) return stored;
  const inflated = new Blob([stored]).stream().pipeThrough(new DecompressionStream("deflate-raw"));
  return new Uint8Array(await new Response(inflated).arrayBuffer());
}

function listFiles(zip: DataView<ArrayBuffer>, end: number, name: string): ZipFile[] {
  const files: ZipFile[] = [];
  let at = zip.getUint32(end + 16, true);
  for (let remaining = zip.getUint16(end + 10, true); remaining > 0; remaining--) {
    const header = at;
    if (zip.getUint32(header, true) !== DIRECTORY_HEADER) throw new RangeError("missing directory header");
    const pathLength = zip.getUint16(header + 28, true);
    const path = decodePath(new Uint8Array(zip.buffer, header + 46, pathLength));
    const fail = (cause: unknown) => Promise.reject(new Error(t("archiveEntryCorrupt", { name, path }), { cause }));
    if (!path.endsWith("/") && !SYSTEM_FILE.test(path))
      files.push({ path, read: () => readFile(zip, header).catch(fail) });
    at += 46 + pathLength + zip.getUint16(header + 30, true) + zip.getUint16(header + 32, true);
  }
  return files;
}

/** Returns the directory around all files of an export that was extracted and compressed again, or "". */
function findRoot(files: ZipFile[]): string {
  const metadata = files
    .map(({ path }) => /^(.*\/|)\.meta(data)?\.yml$/.exec(path)?.[1])
    .filter((it) => it !== undefined);
  const named = /^nacos_config_export[^/]*\/(?=.*\/)/.exec(files[0]?.path ?? "")?.[0];
  const root = metadata.toSorted((a, b) => a.length - b.length)[0] ?? named ?? "";
  return files.every(({ path }) => path.startsWith(root)) ? root : "";
}

/** Returns the configs, which are stored as `group/dataId`. */
function toEntries(files: ZipFile[]): ArchiveEntry[] {
  const root = findRoot(files);
  return files.flatMap(({ path, read }) => {
    const [group, id, deeper] = path.slice(root.length).split("/");
    return group === undefined || id === undefined || deeper !== undefined ? [] : [{ group, id, read }];
  });
}

/**
 * Returns the configs in an archive.
 *
 * @throws if the file is not a ZIP archive or is corrupt
 */
export async function readArchive(file: File): Promise<ArchiveEntry[]> {
  const [zip, name] = [new DataView(await file.arrayBuffer()), file.name];
  let end = zip.byteLength - DIRECTORY_END_SIZE;
  while (end >= 0 && zip.getUint32(end, true) !== DIRECTORY_END) end--;
  if (end < 0) {
    const isTruncated = zip.byteLength >= 4 && zip.getUint32(0, true) === LOCAL_HEADER;
    throw new Error(t(isTruncated ? "archiveCorrupt" : "archiveNotZip", { name }));
  }
  try {
    return toEntries(listFiles(zip, end, name));
  } catch (cause) {
    throw new Error(t("archiveCorrupt", { name }), { cause });
  }
}
