// The browser's clock and time zone, and the values of date and time inputs, which use that zone.

const MINUTE_MS = 60_000;

/** Returns the value of an input, such as `2026-12-26T14:30`, with seconds if `hasSeconds` is set. */
export function toLocalInput(ms: number, hasSeconds = false): string {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * MINUTE_MS);
  return local.toISOString().slice(0, hasSeconds ? 19 : 16);
}

/** Returns the timestamp of an input's value, or `undefined` if it is empty or invalid. */
export function fromLocalInput(value: string): number | undefined {
  const ms = new Date(value).getTime();
  return Number.isNaN(ms) ? undefined : ms;
}

/** Returns the browser's UTC offset at a time, such as `+08:00`. */
export function utcOffset(ms = Date.now()): string {
  const minutes = -new Date(ms).getTimezoneOffset();
  return (minutes < 0 ? "-" : "+") + new Date(Math.abs(minutes) * MINUTE_MS).toISOString().slice(11, 16);
}

export const isFuture = (ms: number | null | undefined): boolean => (ms ?? 0) > Date.now();
