// The conflicts of a three-way merge, and the user's choices.

import { md5 } from "../md5.ts";

export const METADATA_FIELDS = ["type", "description", "tags", "application"] as const;

/** The resolution of a conflict. `both` puts their lines first. */
export type Choice = "mine" | "theirs" | "both" | "bothMineFirst";

/** Lines, a key or a whole field that both sides changed differently. */
export interface Conflict {
  /** Stays the same across merges while both sides of the conflict do, so that the user's choice is kept. */
  id: string;
  field: "content" | (typeof METADATA_FIELDS)[number];
  /** The 1-based line in their version, if lines conflict. */
  line?: number;
  /** The path of the key, if its values conflict. */
  key?: string;
  mine: string[];
  theirs: string[];
  /** The available choices that keep both sides. */
  combinations: Choice[];
  /** The preselected choice, which keeps both sides. Without one, the user must choose. */
  suggested: Choice | undefined;
}

/** The user's choices, by conflict ID. */
export type Choices = Record<string, Choice | undefined>;

/** Returns `undefined` while the user has to choose. Until then, the merged version has my side. */
export function choiceFor({ id, combinations, suggested }: Conflict, choices: Choices): Choice | undefined {
  const choice = choices[id];
  // A later merge can have the same conflict, but no way to keep both sides.
  return choice !== undefined && ["mine", "theirs", ...combinations].includes(choice) ? choice : suggested;
}

export function withIds<T extends Omit<Conflict, "id">>(conflicts: T[]): (T & Conflict)[] {
  const seen = new Map<string, number>();
  return conflicts.map((conflict) => {
    const digest = md5(JSON.stringify([conflict.field, conflict.key, conflict.mine, conflict.theirs]));
    seen.set(digest, (seen.get(digest) ?? 0) + 1);
    return Object.assign(conflict, { id: `${digest}-${seen.get(digest)}` });
  });
}

/** Returns the side that differs from the base, preferring mine. */
export const changedSide = <T>(base: T, mine: T, theirs: T): T => (mine === base ? theirs : mine);
