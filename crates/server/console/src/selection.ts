// The configs selected in the list for bulk actions.

import { signal } from "@preact/signals";

import { type ConfigKey, type ConfigSummary, type Filter, findAllConfigs, MAX_PAGE_SIZE } from "./api/configs.ts";
import { mapLimited } from "./concurrency.ts";
import { onSessionEvent } from "./session.ts";

export const qualifiedName = ({ group, id }: Pick<ConfigKey, "group" | "id">): string => `${group}/${id}`;

/** The selected rows, by `qualifiedName`. A selection covers one namespace, and fits in one atomic change. */
export const selection = signal<{ namespace: string; rows: Map<string, ConfigSummary> }>({
  namespace: "",
  rows: new Map(),
});

export function setSelection(namespace: string, rows: Iterable<ConfigSummary>): void {
  selection.value = { namespace, rows: new Map([...rows].map((row) => [qualifiedName(row), row])) };
}

/** Keeps a request's URL below the usual limit of a reverse proxy. */
const MAX_NAMES_LENGTH = 4000;

/** Updates the selected rows, and drops those that were deleted or that the filter hides. */
export async function followList(filter: Filter, abort: AbortSignal): Promise<void> {
  const { namespace, rows } = selection.peek();
  if (namespace !== filter.namespace || rows.size === 0) return;
  let length = 0;
  const batchOf = (name: string) => Math.floor((length += encodeURIComponent(`${name},`).length) / MAX_NAMES_LENGTH);
  const batches = [...Map.groupBy(rows.keys(), batchOf).values()];
  const found = await mapLimited(batches, (names) => findAllConfigs({ ...filter, configs: names.join() }, abort));
  const listed = new Map(found.flat().map((row) => [qualifiedName(row), row]));
  // The user may have changed the selection meanwhile.
  const current = selection.peek();
  const kept = [...current.rows].flatMap(([name, row]) => (rows.has(name) ? (listed.get(name) ?? []) : row));
  if (current.namespace === namespace && !abort.aborted) setSelection(namespace, kept);
}

export function toggleSelected(namespace: string, row: ConfigSummary): void {
  const current = selection.peek();
  const rows = new Map(current.namespace === namespace ? current.rows : []);
  if (!rows.delete(qualifiedName(row)) && rows.size < MAX_PAGE_SIZE) rows.set(qualifiedName(row), row);
  selection.value = { namespace, rows };
}

onSessionEvent("newUser", () => setSelection("", []));
