// Editable key-value pairs, and the patches that record what the user changed.

export interface KeyValueRow {
  key: string;
  value: string;
}

/** Changed entries. `null` removes the key. */
export type KeyValuePatch = Record<string, string | null>;

export const toRows = (entries: Record<string, string>): KeyValueRow[] =>
  Object.entries(entries).map(([key, value]) => ({ key, value }));

const isBlank = ({ key, value }: KeyValueRow): boolean => key === "" && value === "";

/** Returns the entries, without blank rows. */
export const fromRows = (rows: KeyValueRow[]): Record<string, string> =>
  Object.fromEntries(rows.filter((row) => !isBlank(row)).map(({ key, value }) => [key, value]));

/** Returns the index of the first row whose key is missing or repeated, or -1. */
export const findInvalidRow = (rows: KeyValueRow[]): number =>
  rows.findIndex(
    (row, index) => !isBlank(row) && (row.key.trim() === "" || rows.findIndex((it) => it.key === row.key) < index),
  );

export function createPatch(before: Record<string, string>, after: Record<string, string>): KeyValuePatch {
  const removed = Object.keys(before).filter((key) => !Object.hasOwn(after, key));
  const changed = Object.entries(after).filter(([key, value]) => before[key] !== value);
  return Object.fromEntries([...removed.map((key) => [key, null] as const), ...changed]);
}
