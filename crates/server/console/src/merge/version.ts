// Three-way merge of a config's content and metadata.

import type { ConfigVersion } from "../api/configs.ts";
import { md5 } from "../md5.ts";
import { changedSide, type Choice, mergeText } from "./text.ts";

export const METADATA_FIELDS = ["type", "description", "tags", "application"] as const;

/** Lines or a metadata field that both sides changed differently. */
export interface Conflict {
  /** Stays the same across merges while both sides of the conflict do, so that the user's choice is kept. */
  id: string;
  field: "content" | (typeof METADATA_FIELDS)[number];
  /** The 1-based line in their version, or `undefined` if the whole field conflicts. */
  line: number | undefined;
  mine: string[];
  theirs: string[];
  suggested: Choice;
}

/** The user's choices, by conflict ID. */
export type Choices = Record<string, Choice>;

export interface VersionMerge {
  conflicts: Conflict[];
  resolve: (choices: Choices) => ConfigVersion;
}

export const choiceFor = (conflict: Conflict, choices: Choices): Choice => choices[conflict.id] ?? conflict.suggested;

/** Returns whether the choices discard a change of the other side. */
export const isOverwriting = ({ conflicts }: VersionMerge, choices: Choices): boolean =>
  conflicts.some((it) => choiceFor(it, choices) === "mine");

const splitTags = (tags: string): string[] => tags.split(",").flatMap((tag) => tag.trim() || []);

/** Merges tags as a set, which cannot conflict. */
function mergeTags(base: string, mine: string, theirs: string): string {
  if (base === mine || base === theirs) return changedSide(base, mine, theirs);
  const [before, my, their] = [splitTags(base), splitTags(mine), splitTags(theirs)];
  const isKept = (tag: string) => !before.includes(tag) || (my.includes(tag) && their.includes(tag));
  return [...new Set([...their, ...my])].filter(isKept).join(",");
}

/** Merges by line, unless the base is unknown or the content is encrypted. */
function mergeContent(base: ConfigVersion | undefined, mine: ConfigVersion, theirs: ConfigVersion) {
  const isTrivial =
    mine.content === theirs.content || base?.content === mine.content || base?.content === theirs.content;
  const isEncrypted = mine.encryptedDataKey !== "" || theirs.encryptedDataKey !== "";
  if (!isTrivial && (base === undefined || isEncrypted)) return undefined;
  return mergeText(base?.content ?? "", mine.content, theirs.content);
}

/** Merges two versions. If `base` is unknown, every difference is a conflict. If `theirs` is deleted, mine is kept. */
export function mergeVersions(
  base: ConfigVersion | undefined,
  mine: ConfigVersion,
  theirs: ConfigVersion | undefined,
): VersionMerge {
  if (theirs === undefined) return { conflicts: [], resolve: () => mine };
  const seen = new Map<string, number>();
  const withId = (conflict: Omit<Conflict, "id">): Conflict => {
    const digest = md5(JSON.stringify([conflict.field, conflict.mine, conflict.theirs]));
    seen.set(digest, (seen.get(digest) ?? 0) + 1);
    return { ...conflict, id: `${digest}-${seen.get(digest)}` };
  };
  const fieldConflict = (field: Conflict["field"]): Conflict =>
    withId({ field, line: undefined, mine: [mine[field]], theirs: [theirs[field]], suggested: "mine" });
  const text = mergeContent(base, mine, theirs);
  const lineConflicts = text?.conflicts.map((it) => withId({ ...it, field: "content" })) ?? [];
  const conflicting = METADATA_FIELDS.filter(
    (field) => field !== "tags" && new Set([base?.[field], mine[field], theirs[field]]).size === 3,
  );
  const fieldConflicts = [...(text === undefined ? ["content" as const] : []), ...conflicting].map(fieldConflict);
  const resolve = (choices: Choices): ConfigVersion => {
    const pick = (field: Conflict["field"]): string => {
      const conflict = fieldConflicts.find((it) => it.field === field);
      if (conflict === undefined) return mine[field] === base?.[field] ? theirs[field] : mine[field];
      return (choiceFor(conflict, choices) === "theirs" ? theirs : mine)[field];
    };
    const content = text?.resolve(lineConflicts.map((it) => choiceFor(it, choices))) ?? pick("content");
    const pickOther = (name: keyof ConfigVersion["others"]) =>
      changedSide((base ?? mine).others[name], mine.others[name], theirs.others[name]);
    return {
      content,
      // The data key belongs to the ciphertext.
      encryptedDataKey: (content === theirs.content ? theirs : mine).encryptedDataKey,
      type: pick("type"),
      description: pick("description"),
      application: pick("application"),
      tags: mergeTags(base?.tags ?? "", mine.tags, theirs.tags),
      others: { use: pickOther("use"), effect: pickOther("effect"), schema: pickOther("schema") },
    };
  };
  return { conflicts: [...fieldConflicts, ...lineConflicts], resolve };
}
