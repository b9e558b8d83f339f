// Editable key-value pairs, and the patches that record what the user changed.

export interface KeyValueRow {
  key: string;
  value: string;
  /** The key under which the entry is stored. It stays valid even if it is blank. */
  storedKey?: string;
}

/** Changed entries. `null` removes the key. */
export type KeyValuePatch = Record<string, string | null>;

export const toRows = (entries: Record<string, string>): KeyValueRow[] =>
  Object.entries(entries).map(([key, value]) => ({ key, value, storedKey: key }));

const isBlank = ({ key, value, storedKey }: KeyValueRow): boolean => key === "" && value === "" && storedKey !== "";
const lacksKey = ({ key, storedKey }: KeyValueRow): boolean => key.trim() === "" && key !== storedKey;

/** Returns the entries, without blank rows. */
export const fromRows = (rows: KeyValueRow[]): Record<string, string> =>
  Object.fromEntries(rows.filter((row) => !isBlank(row)).map(({ key, value }) => [key, value]));

/** Returns the index of the first row whose key is missing or repeated, or -1. */
export const findInvalidRow = (rows: KeyValueRow[]): number =>
  rows.findIndex((row, index) => !isBlank(row) && (lacksKey(row) || rows.findIndex((it) => it.key === row.key) < index));

export function createPatch(before: Record<string, string>, after: Record<string, string>): KeyValuePatch {
  const removed = Object.keys(before).filter((key) => !Object.hasOwn(after, key));
  const changed = Object.entries(after).filter(([key, value]) => before[key] !== value);
  return Object.fromEntries([...removed.map((key) => [key, null] as const), ...changed]);
}
