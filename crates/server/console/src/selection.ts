// Configurations that were picked in a list, for what is done with them together.

import { signal } from "@preact/signals";

import type { Key, Row } from "./api/configs.ts";

export const nameOf = ({ group, id }: Pick<Key, "group" | "id">): string => `${group}/${id}`;

/** Those of one namespace, by their names. */
export const picked = signal<{ namespace: string; rows: Map<string, Row> }>({ namespace: "", rows: new Map() });

export function pick(namespace: string, rows: Iterable<Row>): void {
  picked.value = { namespace, rows: new Map([...rows].map((row) => [nameOf(row), row])) };
}

/** What was picked is known as it is in the list by now. */
export function renewPicks(rows: Row[]): void {
  const known = picked.peek();
  const newer = rows.filter((row) => {
    const before = known.rows.get(nameOf(row));
    return before !== undefined && row.namespace === known.namespace && before.md5 !== row.md5;
  });
  if (newer.length > 0) pick(known.namespace, [...known.rows.values(), ...newer]);
}

export function togglePick(namespace: string, row: Row): void {
  const known = picked.peek();
  const rows = new Map(known.namespace === namespace ? known.rows : []);
  if (!rows.delete(nameOf(row))) rows.set(nameOf(row), row);
  picked.value = { namespace, rows };
}
