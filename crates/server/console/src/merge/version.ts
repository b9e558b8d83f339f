// Three-way merge of a config's content and metadata.

import type { ConfigVersion } from "../api/configs.ts";
import { mergeKeys } from "../api/merge.ts";
import { hasKeys } from "../formats.ts";
import { md5 } from "../md5.ts";
import { changedSide, choiceFor, type Choices, type Conflict, METADATA_FIELDS, withIds } from "./conflict.ts";
import type { ContentMerge } from "./content.ts";

/** The result of a merge for one set of choices. */
export interface VersionMerge {
  conflicts: Conflict[];
  choices: Choices;
  version: ConfigVersion;
  /** The comments that a side added, and that `version` lacks. */
  lostComments: string[];
  /** The number of conflicts that still need a choice. */
  undecided: number;
  /**
   * Present if the format has keys, but the server could not check the merged lines by key. The user accepts the
   * result with the choice `both` for this ID.
   */
  uncheckedId: string | undefined;
  /** Whether the user has made every choice that publishing needs. */
  isSettled: boolean;
  /** Whether `version` discards a change of the other side. */
  isOverwriting: boolean;
  /** Returns the result for other choices. */
  resolve: (choices: Choices) => Promise<VersionMerge>;
}

const splitTags = (tags: string): string[] => tags.split(",").flatMap((tag) => tag.trim() || []);

/** Merges tags as a set, which cannot conflict. */
function mergeTags(base: string, mine: string, theirs: string): string {
  if (base === mine || base === theirs) return changedSide(base, mine, theirs);
  const [before, my, their] = [splitTags(base), splitTags(mine), splitTags(theirs)];
  const isKept = (tag: string) => !before.includes(tag) || (my.includes(tag) && their.includes(tag));
  return [...new Set([...their, ...my])].filter(isKept).join(",");
}

const whole = (content: string | undefined) => async (): Promise<ContentMerge> => ({
  conflicts: [],
  content,
  lostComments: [],
  isByLine: false,
});

const mergedType = (base: ConfigVersion | undefined, mine: ConfigVersion, theirs: ConfigVersion): string =>
  changedSide(base?.type, mine.type, theirs.type) || "text";

/** Merges the contents if both sides changed them, unless the base is unknown or the content is encrypted. */
async function contentResolver(id: string, base: ConfigVersion | undefined, mine: ConfigVersion, theirs: ConfigVersion) {
  if (mine.content === theirs.content || base?.content === theirs.content) return whole(mine.content);
  if (base?.content === mine.content) return whole(theirs.content);
  if (base === undefined || mine.encryptedDataKey !== "" || theirs.encryptedDataKey !== "") return whole(undefined);
  const { mergeContent } = await import("./content.ts");
  const type = mergedType(base, mine, theirs);
  const texts = { base: base.content, mine: mine.content, theirs: theirs.content };
  return await mergeContent(texts, (edited) => mergeKeys(id, type, edited));
}

/**
 * Merges two versions of the config with the data ID `id`. If `base` is unknown, every difference is a conflict. If
 * `live` is deleted, mine is kept.
 */
export async function mergeVersions(
  id: string,
  base: ConfigVersion | undefined,
  mine: ConfigVersion,
  live: ConfigVersion | undefined,
  initial: Choices = {},
): Promise<VersionMerge> {
  const theirs = live ?? mine;
  const resolveContent = await contentResolver(id, base, mine, theirs);
  const conflicting = METADATA_FIELDS.filter(
    (field) => field !== "tags" && new Set([base?.[field], mine[field], theirs[field]]).size === 3,
  );
  const resolve = async (choices: Choices): Promise<VersionMerge> => {
    const merged = await resolveContent(choices);
    const fieldConflicts = withIds(
      [...(merged.content === undefined ? ["content" as const] : []), ...conflicting].map((field) => ({
        field,
        mine: [mine[field]],
        theirs: [theirs[field]],
        combinations: [],
        suggested: undefined,
      })),
    );
    const pick = (field: Conflict["field"]): string => {
      const conflict = fieldConflicts.find((it) => it.field === field);
      if (conflict === undefined) return mine[field] === base?.[field] ? theirs[field] : mine[field];
      return (choiceFor(conflict, choices) === "theirs" ? theirs : mine)[field];
    };
    const content = merged.content ?? pick("content");
    const pickOther = (name: keyof ConfigVersion["others"]) =>
      changedSide((base ?? mine).others[name], mine.others[name], theirs.others[name]);
    const version = {
      content,
      // The data key belongs to the ciphertext.
      encryptedDataKey: (content === theirs.content ? theirs : mine).encryptedDataKey,
      type: pick("type"),
      description: pick("description"),
      application: pick("application"),
      tags: mergeTags(base?.tags ?? "", mine.tags, theirs.tags),
      others: { use: pickOther("use"), effect: pickOther("effect"), schema: pickOther("schema") },
    };
    const conflicts: Conflict[] = [...fieldConflicts, ...merged.conflicts];
    const { lostComments } = merged;
    // The choices by key have no effect if the content conflicts as a whole.
    const decisive = merged.content === undefined ? fieldConflicts : conflicts;
    const isOverwriting =
      decisive.some((it) => choiceFor(it, choices) === "mine") || lostComments.some((it) => !mine.content.includes(it));
    const undecided = decisive.filter((it) => choiceFor(it, choices) === undefined).length;
    const isUnchecked = merged.isByLine && hasKeys({ id, type: mergedType(base, mine, theirs) });
    // Another choice, or a merge with a later version, must be checked again.
    const uncheckedId = isUnchecked ? md5(content) : undefined;
    const isSettled = undecided === 0 && (uncheckedId === undefined || choices[uncheckedId] === "both");
    return { conflicts, choices, version, lostComments, undecided, uncheckedId, isSettled, isOverwriting, resolve };
  };
  return await resolve(initial);
}
