// Reconstructs a config's versions from its history. An update's record stores the replaced version, so the version
// that it wrote is in the next record or is live. History lists are ordered newest first.

import type { Config, ConfigKey, ConfigVersion } from "../../api/configs.ts";
import { getGrayVersion, type GrayRelease } from "../../api/gray.ts";
import { type Change, getHistoryRecord, listHistory } from "../../api/history.ts";

/** Appends an entry for the version before the oldest retained change, if the create record has expired. */
export function withEarliest(all: Change[], hasMore: boolean): Change[] {
  const oldest = all.findLast((it) => !it.isGray);
  if (hasMore || oldest === undefined || oldest.operation === "created") return all;
  return [...all, { ...oldest, number: 0, operation: "earlier" }];
}

/** Returns the version that was live between the change at `index` and the next change that is not a gray release. */
async function liveAfter(
  configKey: ConfigKey,
  all: Change[],
  index: number,
  live: Config | undefined,
  signal?: AbortSignal,
): Promise<ConfigVersion | undefined> {
  const next = all.slice(0, index).findLast((it) => !it.isGray);
  if (next === undefined) return live;
  return next.operation === "created" ? undefined : getHistoryRecord(configKey, next.number, signal);
}

/** Returns the version that was live when a gray release started, or `undefined` if there was none or it expired. */
export async function versionAtGrayStart(
  release: GrayRelease,
  live: Config | undefined,
): Promise<ConfigVersion | undefined> {
  const { namespace, group, id, name } = release;
  const all: Change[] = [];
  let after: string | undefined;
  do {
    const { items, next } = await listHistory({ namespace, group, id }, after);
    all.push(...items);
    // Editing or widening a release does not merge later publishes into it, so only its start counts.
    const start = all.findIndex((it) => it.grayName === name && it.operation === "created");
    if (start >= 0) return liveAfter(release, all, start, live);
    after = next ?? undefined;
  } while (after !== undefined);
  return undefined;
}

export interface Version {
  before: ConfigVersion | undefined;
  /** `undefined` if the change deleted the config. */
  after: ConfigVersion | undefined;
}

/** Returns the versions around a gray release change. The live version precedes its start and follows its end. */
async function grayVersionAt(...[configKey, all, index, live, signal]: Parameters<typeof versionAt>): Promise<Version> {
  const change = all[index];
  const next = all.slice(0, index).findLast((it) => it.grayName === change?.grayName);
  const [formal, recorded, newer] = await Promise.all([
    liveAfter(configKey, all, index, live, signal),
    change && getHistoryRecord(configKey, change.number, signal),
    next === undefined
      ? getGrayVersion(configKey, change?.grayName ?? "", signal)
      : getHistoryRecord(configKey, next.number, signal),
  ]);
  if (recorded === undefined) return { before: undefined, after: formal };
  // A gray release holds only content, so take the metadata from the live version.
  const { content, encryptedDataKey } = newer ?? recorded;
  const before = { ...(formal ?? recorded), content: recorded.content, encryptedDataKey: recorded.encryptedDataKey };
  if (change?.operation === "created") return { before: formal, after: before };
  if (change?.operation === "deleted") return { before, after: formal };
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
  if (change.operation === "created") return { before: undefined, after: await recorded };
  if (change.operation === "deleted") return { before: await recorded, after: undefined };
  const [before, after] = await Promise.all([recorded, liveAfter(configKey, all, index, live, signal)]);
  return { before, after };
}
