// Config export and import as ZIP archives.

import { requestData, requestNacos } from "./client.ts";
import type { ConfigSummary } from "./configs.ts";
import { noteOmissions, type Omission } from "./kinds.ts";

const PATH = "/v3/console/cs/config";

/** Downloads the configs as one archive. Without `rows`, it holds all readable configs of the namespace. */
export async function exportArchive(
  namespace: string,
  rows?: ConfigSummary[],
): Promise<{ archive: Blob; isPartial: boolean }> {
  const params = { namespaceId: namespace, ids: rows?.map((row) => row.number).join(",") };
  const response = await requestNacos("GET", `${PATH}/export2`, { params });
  return { archive: await response.blob(), isPartial: response.headers.has("Quorate-Omitted") };
}

export interface ImportResult {
  imported: number;
  skipped: number;
  /** Number of files that are not configs. */
  unrecognized: number;
}

/** Publishes the configs in an archive. The policy applies to configs that already exist. */
export async function importArchive(
  namespace: string,
  file: File,
  policy: "OVERWRITE" | "SKIP",
  note: string,
): Promise<ImportResult> {
  type Counts = Partial<Record<"succCount" | "skipCount" | "unrecognizedCount", number>>;
  const params = { namespaceId: namespace, policy, note: note || undefined };
  const counts = await requestData<Counts & { omissions?: Omission[] }>("POST", `${PATH}/import`, { params, file });
  noteOmissions(counts.omissions);
  return {
    imported: counts.succCount ?? 0,
    skipped: counts.skipCount ?? 0,
    unrecognized: counts.unrecognizedCount ?? 0,
  };
}
