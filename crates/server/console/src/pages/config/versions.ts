// Reconstructs a config's versions from its history. An update's record stores the replaced version, so the version
// that it wrote is in the next record or is live. History lists are ordered newest first.

import type { Config, ConfigKey, ConfigVersion } from "../../api/configs.ts";
import { getGrayRelease } from "../../api/gray.ts";
import { type Change, getHistoryRecord } from "../../api/history.ts";

/** Appends an entry for the version before the oldest retained change, if the create record has expired. */
export function withEarliest(all: Change[], hasMore: boolean): Change[] {
  const oldest = all.findLast((it) => !it.isGray);
  if (hasMore || oldest === undefined || oldest.operation === "made") return all;
  return [...all, { ...oldest, number: 0, operation: "earlier" }];
}

/** Returns the version that was live between the change at `index` and the next change that is not a gray release. */
export async function liveAfter(
  configKey: ConfigKey,
  all: Change[],
  index: number,
  live: Config | undefined,
  signal: AbortSignal,
): Promise<ConfigVersion | undefined> {
  const next = all.slice(0, index).findLast((it) => !it.isGray);
  if (next === undefined) return live;
  return next.operation === "made" ? undefined : getHistoryRecord(configKey, next.number, signal);
}

export interface Version {
  before: ConfigVersion | undefined;
  /** `undefined` if the change deleted the config. */
  after: ConfigVersion | undefined;
}

/** Returns the versions around a gray release change. The live version precedes its start and follows its end. */
async function grayVersionAt(...[configKey, all, index, live, signal]: Parameters<typeof versionAt>): Promise<Version> {
  const change = all[index];
  const next = all.slice(0, index).findLast((it) => it.isGray);
  const [others, recorded, newer] = await Promise.all([
    liveAfter(configKey, all, index, live, signal),
    change && getHistoryRecord(configKey, change.number, signal),
    next === undefined ? getGrayRelease(configKey, signal) : getHistoryRecord(configKey, next.number, signal),
  ]);
  if (recorded === undefined) return { before: undefined, after: others };
  // A gray release holds only content, so take the metadata from the live version.
  const { content, encryptedDataKey } = newer ?? recorded;
  const before = { ...(others ?? recorded), content: recorded.content, encryptedDataKey: recorded.encryptedDataKey };
  if (change?.operation === "made") return { before: others, after: before };
  if (change?.operation === "deleted") return { before, after: others };
  return { before, after: { ...before, content, encryptedDataKey } };
}

export async function versionAt(
  configKey: ConfigKey,
  all: Change[],
  index: number,
  live: Config | undefined,
  signal: AbortSignal,
): Promise<Version> {
  const change = all[index];
  if (change === undefined) return { before: undefined, after: undefined };
  if (change.isGray) return grayVersionAt(configKey, all, index, live, signal);
  const recorded = change.operation === "earlier" ? undefined : getHistoryRecord(configKey, change.number, signal);
  if (change.operation === "made") return { before: undefined, after: await recorded };
  if (change.operation === "deleted") return { before: await recorded, after: undefined };
  const [before, after] = await Promise.all([recorded, liveAfter(configKey, all, index, live, signal)]);
  return { before, after };
}
