// Config export and import as ZIP archives.

import { requestNacos, upload } from "./client.ts";
import type { ConfigSummary } from "./configs.ts";
import { noteOmissions } from "./kinds.ts";
import { type Plan, toPlan } from "./plan.ts";
import type { Schemas } from "./schema.ts";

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

export interface ImportSource {
  namespace: string;
  file: File;
  /** The treatment of configs that already exist. */
  onConflict: "overwrite" | "skip";
}

type ImportResult = Schemas["ArchiveImportResult"];

export interface ImportPlan {
  source: ImportSource;
  result: ImportResult;
  plan: Plan;
  fingerprint: string;
}

/** Returns what an import would do. With `only`, it plans one config and includes its diff. */
export async function planImport(
  source: ImportSource,
  signal: AbortSignal,
  only?: { group: string; dataId: string; reveal: boolean },
): Promise<ImportPlan> {
  const { file, ...params } = source;
  const response = await upload("/quorate/v1/import/plan", file, { ...params, ...only }, signal);
  return { ...response, source, plan: toPlan(response) };
}

/** Runs the planned import. It fails with a conflict if a config has changed since the plan. */
export async function importArchive({ source, fingerprint }: ImportPlan, note: string): Promise<ImportResult> {
  const { file, ...params } = source;
  const result = await upload("/quorate/v1/import", file, { ...params, fingerprint, note: note || undefined });
  noteOmissions(result.omissions);
  return result;
}
