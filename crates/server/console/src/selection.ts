// The configs selected in the list for bulk actions.

import { signal } from "@preact/signals";

import type { ConfigKey, ConfigSummary } from "./api/configs.ts";
import { onSessionEvent } from "./session.ts";

export const qualifiedName = ({ group, id }: Pick<ConfigKey, "group" | "id">): string => `${group}/${id}`;

/** The selected rows, by `qualifiedName`. A selection covers one namespace. */
export const selection = signal<{ namespace: string; rows: Map<string, ConfigSummary> }>({
  namespace: "",
  rows: new Map(),
});

export function setSelection(namespace: string, rows: Iterable<ConfigSummary>): void {
  selection.value = { namespace, rows: new Map([...rows].map((row) => [qualifiedName(row), row])) };
}

/** Updates selected rows whose content has changed since they were selected. */
export function refreshSelection(rows: ConfigSummary[]): void {
  const current = selection.peek();
  const newer = rows.filter((row) => {
    const before = current.rows.get(qualifiedName(row));
    return before !== undefined && row.namespace === current.namespace && before.md5 !== row.md5;
  });
  if (newer.length > 0) setSelection(current.namespace, [...current.rows.values(), ...newer]);
}

export function toggleSelected(namespace: string, row: ConfigSummary): void {
  const current = selection.peek();
  const rows = new Map(current.namespace === namespace ? current.rows : []);
  if (!rows.delete(qualifiedName(row))) rows.set(qualifiedName(row), row);
  selection.value = { namespace, rows };
}

onSessionEvent("newUser", () => setSelection("", []));
