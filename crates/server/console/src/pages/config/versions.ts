// Reconstructs a config's versions from its history. An update's record stores the replaced version, so the version
// that it wrote is in the next record or is live. History lists are ordered newest first.

import type { Config, ConfigKey, ConfigVersion } from "../../api/configs.ts";
import { getGrayVersion } from "../../api/gray.ts";
import { type Change, getHistoryRecord } from "../../api/history.ts";
import type { VersionName } from "../../api/masking.ts";
import { EMPTY_VERSION } from "../../drafts.ts";

/** Appends an entry for the version before the oldest retained change, if the create record has expired. */
export function withEarliest(all: Change[], hasMore: boolean): Change[] {
  const oldest = all.findLast((it) => !it.isGray);
  if (hasMore || oldest === undefined || oldest.operation === "created") return all;
  return [...all, { ...oldest, number: 0, operation: "earlier" }];
}

/** Returns the first change after the one at `index` that is not a gray release. */
export const nextChange = (all: Change[], index: number): Change | undefined =>
  all.slice(0, index).findLast((it) => !it.isGray);

/** Names the version that was live between the change at `index` and the next change that is not a gray release. */
function liveAfter(all: Change[], index: number): VersionName {
  const next = nextChange(all, index);
  if (next === undefined) return "current";
  return next.operation === "created" ? "absent" : `history:${next.number}`;
}

/** Names the versions around a change. The live version precedes a gray release's start and follows its end. */
export function versionNamesAt(all: Change[], index: number): { from: VersionName; to: VersionName } {
  const change = all[index];
  if (change === undefined) return { from: "absent", to: "absent" };
  const { operation, isGray, grayName } = change;
  const recorded: VersionName = operation === "earlier" ? "absent" : `history:${change.number}`;
  const live = liveAfter(all, index);
  if (operation === "created") return { from: isGray ? live : "absent", to: recorded };
  if (operation === "deleted") return { from: recorded, to: isGray ? live : "absent" };
  if (!isGray) return { from: recorded, to: live };
  const next = all.slice(0, index).findLast((it) => it.grayName === grayName);
  return { from: recorded, to: next === undefined ? `gray:${grayName ?? ""}` : `history:${next.number}` };
}

/** Reads the real content of a version. Returns `undefined` if it does not exist. */
async function readVersion(
  key: ConfigKey,
  name: VersionName,
  live: Config | undefined,
  signal?: AbortSignal,
): Promise<ConfigVersion | undefined> {
  if (name === "current") return live;
  if (name === "absent") return undefined;
  const id = name.slice(name.indexOf(":") + 1);
  if (name.startsWith("history:")) return getHistoryRecord(key, Number(id), signal);
  const gray = await getGrayVersion(key, id, signal);
  return gray && { ...EMPTY_VERSION, content: gray.content, encryptedDataKey: gray.encryptedDataKey };
}

export interface Version {
  before: ConfigVersion | undefined;
  /** `undefined` if the change deleted the config. */
  after: ConfigVersion | undefined;
}

export async function versionAt(
  key: ConfigKey,
  all: Change[],
  index: number,
  live: Config | undefined,
  signal?: AbortSignal,
): Promise<Version> {
  const { from, to } = versionNamesAt(all, index);
  const isGray = all[index]?.isGray === true;
  const read = (name: VersionName) => readVersion(key, name, live, signal);
  const [before, after, formal] = await Promise.all([
    read(from),
    read(to),
    isGray ? read(liveAfter(all, index)) : undefined,
  ]);
  if (!isGray) return { before, after };
  // A gray release holds only content, so take the metadata from the live version.
  const withMetadata = (version: ConfigVersion | undefined) =>
    version && {
      ...(formal ?? before ?? version),
      content: version.content,
      encryptedDataKey: version.encryptedDataKey,
    };
  // Deleting a config ends its gray releases without a record of their last content.
  const isUpdate = all[index]?.operation === "updated";
  return { before: withMetadata(before), after: withMetadata(isUpdate ? (after ?? before) : after) };
}
