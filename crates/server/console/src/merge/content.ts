// Three-way merge of a config's content, loaded on first use. The lines are merged here. If the content has keys, the
// server corrects that result until it has exactly the intended keys and values, and reports the conflicts by key.

import type { EditedTexts, KeyMerge } from "../api/merge.ts";
import { type Choice, choiceFor, type Choices, type Conflict, withIds } from "./conflict.ts";
import { mergeText, type TextConflict } from "./text.ts";

export interface ContentMerge {
  conflicts: Conflict[];
  /** `undefined` if no text has the chosen values. */
  content: string | undefined;
  lostComments: string[];
  /** Whether only the lines were merged. */
  isByLine: boolean;
}

/** The server reads no longer content by key. */
const MAX_KEYED_LENGTH = 1 << 20;

const isComment = (line: string): boolean => /^\s*(#|\/\/|$)/.test(line);

/** Keeps as much text as possible. The choice affects only the layout, because the server corrects the values. */
const layoutChoice = ({ isInsertion, mine, theirs, order }: TextConflict): Choice =>
  isInsertion || [...mine, ...theirs].every(isComment) ? order : "mine";

const keyConflicts = ({ conflicts }: KeyMerge): Conflict[] =>
  withIds(
    conflicts.map(({ key, mine, theirs, canKeepBoth }) => ({
      field: "content" as const,
      key,
      mine,
      theirs,
      combinations: canKeepBoth ? ["both" as const] : [],
      suggested: undefined,
    })),
  );

/** Returns a function that applies the user's choices. */
export async function mergeContent(
  { base, mine, theirs }: Pick<EditedTexts, "base" | "mine" | "theirs">,
  mergeKeys: (texts: EditedTexts) => Promise<KeyMerge>,
): Promise<(choices: Choices) => Promise<ContentMerge>> {
  const text = mergeText(base, mine, theirs);
  const texts = { base, mine, theirs, byLine: text.resolve(text.conflicts.map(layoutChoice)) };
  const isSmall = [base, mine, theirs].every((it) => it.length <= MAX_KEYED_LENGTH);
  const suggested = isSmall ? await mergeKeys({ ...texts, keepTheirs: [], keepBoth: [] }) : undefined;
  if (suggested?.hasKeys !== true) {
    const conflicts = withIds(text.conflicts);
    const resolve = (choices: Choices) => text.resolve(conflicts.map((it) => choiceFor(it, choices)));
    return async (choices) => ({ conflicts, content: resolve(choices), lostComments: [], isByLine: true });
  }
  const conflicts = keyConflicts(suggested);
  return async (choices) => {
    const keysFor = (choice: Choice) =>
      conflicts.filter((it) => choiceFor(it, choices) === choice).map((it) => it.key ?? "");
    const chosen = { keepTheirs: keysFor("theirs"), keepBoth: keysFor("both") };
    const isSuggested = chosen.keepTheirs.length + chosen.keepBoth.length === 0;
    const { content, lostComments } = isSuggested ? suggested : await mergeKeys({ ...texts, ...chosen });
    return { conflicts, content: content ?? undefined, lostComments, isByLine: false };
  };
}
