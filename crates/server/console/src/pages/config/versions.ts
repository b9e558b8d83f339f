// What was there after each change of a configuration. A record keeps what was replaced, so that what a change made
// is in the record after it, or live. Lists of changes begin with the newest.

import type { Config, Key, Wanted } from "../../api/configs.ts";
import { gray } from "../../api/gray.ts";
import { type Change, record } from "../../api/history.ts";

/** With what was there before the first change that is kept. */
export function withEarliest(all: Change[], hasMore: boolean): Change[] {
  const oldest = all.findLast((it) => !it.isGray);
  if (hasMore || oldest === undefined || oldest.operation === "made") return all;
  return [...all, { ...oldest, number: 0, operation: "earlier" }];
}

/** What everybody was given from a change on, until the next. */
export async function liveAfter(
  of: Key,
  all: Change[],
  at: number,
  live: Config | undefined,
  signal: AbortSignal,
): Promise<Wanted | undefined> {
  const next = all.slice(0, at).findLast((it) => !it.isGray);
  if (next === undefined) return live;
  return next.operation === "made" ? undefined : record(of, next.number, signal);
}

export interface Version {
  before: Wanted | undefined;
  /** `undefined` where it was deleted. */
  after: Wanted | undefined;
}

/** Of a gray release: beside it stands what all others were given. */
async function releaseAt(...[of, all, at, live, signal]: Parameters<typeof versionAt>): Promise<Version> {
  const change = all[at];
  const next = all.slice(0, at).findLast((it) => it.isGray);
  const [others, kept, newer] = await Promise.all([
    liveAfter(of, all, at, live, signal),
    change && record(of, change.number, signal),
    next === undefined ? gray(of, signal) : record(of, next.number, signal),
  ]);
  if (kept === undefined) return { before: undefined, after: others };
  // It has a content alone: the rest was the same for all.
  const { content, encryptedDataKey } = newer ?? kept;
  const before = { ...(others ?? kept), content: kept.content, encryptedDataKey: kept.encryptedDataKey };
  if (change?.operation === "made") return { before: others, after: before };
  if (change?.operation === "deleted") return { before, after: others };
  return { before, after: { ...before, content, encryptedDataKey } };
}

export async function versionAt(
  of: Key,
  all: Change[],
  at: number,
  live: Config | undefined,
  signal: AbortSignal,
): Promise<Version> {
  const change = all[at];
  if (change === undefined) return { before: undefined, after: undefined };
  if (change.isGray) return releaseAt(of, all, at, live, signal);
  const kept = change.operation === "earlier" ? undefined : record(of, change.number, signal);
  if (change.operation === "made") return { before: undefined, after: await kept };
  if (change.operation === "deleted") return { before: await kept, after: undefined };
  const [before, after] = await Promise.all([kept, liveAfter(of, all, at, live, signal)]);
  return { before, after };
}
