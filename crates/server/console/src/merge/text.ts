// Three-way merge of text by line. Unlike diff3, it merges edits of adjacent lines, which are separate settings.

import { detectLineEndings } from "../line_endings.ts";
import { changedSide, type Choice, type Conflict } from "./conflict.ts";
import { findEdits, type LineEdit, settingName } from "./line_edits.ts";

/** Lines that both sides changed differently. */
export interface TextConflict extends Omit<Conflict, "id"> {
  /** Whether both sides only added lines. */
  isInsertion: boolean;
  /** The order in which the lines of both sides keep their parents. */
  order: Choice;
}

export interface TextMerge {
  conflicts: TextConflict[];
  /** Returns the merged text, with one choice for each of `conflicts`. The default is mine. */
  resolve: (choices: (Choice | undefined)[]) => string;
}

const BOM = "\uFEFF";

/** Separates the lines from the BOM and line endings, which are merged on their own. */
function parse(text: string, keepsCr: boolean) {
  const bom = text.startsWith(BOM) ? BOM : "";
  const lines = text.slice(bom.length).split(keepsCr ? "\n" : /\r?\n/);
  const hasFinalNewline = text.endsWith("\n");
  if (lines.at(-1) === "") lines.pop();
  return { bom, lines, hasFinalNewline };
}

/** A range of base lines and each side's edits in it. */
interface Region {
  start: number;
  end: number;
  mine: LineEdit[];
  theirs: LineEdit[];
}

const indentation = (line = ""): number => line.length - line.trimStart().length;

function overlaps(region: Region, edit: LineEdit, base: string[]): boolean {
  if (edit.start < region.end) return true;
  if (edit.start > region.end || edit.start !== edit.end) return false;
  if (region.start === region.end) return true;
  // A line appended to a block that the other side deleted would end up under the wrong parent.
  const isDeleted = [...region.mine, ...region.theirs].every((it) => it.lines.length === 0);
  return isDeleted && indentation(edit.lines[0]) > indentation(base[region.start]);
}

function findRegions(base: string[], mine: string[], theirs: string[]): Region[] {
  const edits = [
    ...findEdits(base, mine).map((edit) => ({ edit, side: "mine" as const })),
    ...findEdits(base, theirs).map((edit) => ({ edit, side: "theirs" as const })),
  ].toSorted((a, b) => a.edit.start - b.edit.start || a.edit.end - b.edit.end);
  const regions: Region[] = [];
  for (const { edit, side } of edits) {
    let region = regions.at(-1);
    if (region === undefined || !overlaps(region, edit, base)) {
      region = { start: edit.start, end: edit.end, mine: [], theirs: [] };
      regions.push(region);
    }
    region.end = Math.max(region.end, edit.end);
    region[side].push(edit);
  }
  return regions;
}

function applyEdits(base: string[], { start, end }: Region, edits: LineEdit[]): string[] {
  const parts: string[][] = [];
  let at = start;
  for (const edit of edits) {
    parts.push(base.slice(at, edit.start), edit.lines);
    at = edit.end;
  }
  return [...parts, base.slice(at, end)].flat();
}

const hasText = (line: string): boolean => line.trim() !== "";

/** Suggests keeping both sides if they only added different settings at the same position. */
function describe({ start, end }: Region, line: number, mine: string[], theirs: string[]): TextConflict {
  const isInsertion = start === end;
  // Lines that continue the block above must precede those that start a new one.
  const order = indentation(mine.find(hasText)) > indentation(theirs.find(hasText)) ? "bothMineFirst" : "both";
  const names = new Set(mine.filter(hasText).map(settingName));
  const isShared = theirs.some((it) => names.has(settingName(it)));
  // Two values of the same setting cannot both be kept.
  const canKeepBoth = mine.length > 0 && theirs.length > 0 && !(isShared && mine.length + theirs.length === 2);
  const combinations: Choice[] = canKeepBoth ? ["both", "bothMineFirst"] : [];
  const suggested = isInsertion && !isShared ? order : undefined;
  return { field: "content", line, mine, theirs, combinations, suggested, isInsertion, order };
}

export function mergeText(baseText: string, myText: string, theirText: string): TextMerge {
  const endings = [baseText, myText, theirText].map(detectLineEndings);
  // With mixed line endings, a CR stays part of its line.
  const keepsCr = endings.includes("mixed");
  const ending = changedSide(endings[0], endings[1] || endings[0], endings[2] || endings[0]);
  const newline = ending === "CRLF" && !keepsCr ? "\r\n" : "\n";
  const [base, my, their] = [parse(baseText, keepsCr), parse(myText, keepsCr), parse(theirText, keepsCr)];
  const conflicts: TextConflict[] = [];
  /** Merged lines, or the index of a conflict. */
  const parts: (string[] | number)[] = [];
  let [at, theirShift] = [0, 0];
  for (const region of findRegions(base.lines, my.lines, their.lines)) {
    const [mine, theirs] = [applyEdits(base.lines, region, region.mine), applyEdits(base.lines, region, region.theirs)];
    parts.push(base.lines.slice(at, region.start));
    const isSame = mine.length === theirs.length && mine.every((line, index) => line === theirs[index]);
    if (region.mine.length === 0) parts.push(theirs);
    else if (region.theirs.length === 0 || isSame) parts.push(mine);
    else {
      parts.push(conflicts.length);
      conflicts.push(describe(region, region.start + theirShift + 1, mine, theirs));
    }
    theirShift += theirs.length - (region.end - region.start);
    at = region.end;
  }
  parts.push(base.lines.slice(at));
  const resolve = (choices: (Choice | undefined)[]): string => {
    const lines = parts.flatMap((part) => {
      if (typeof part !== "number") return part;
      const { mine = [], theirs = [] } = conflicts[part] ?? {};
      return { mine, theirs, both: [...theirs, ...mine], bothMineFirst: [...mine, ...theirs] }[choices[part] ?? "mine"];
    });
    const hasFinalNewline = changedSide(base.hasFinalNewline, my.hasFinalNewline, their.hasFinalNewline);
    const end = hasFinalNewline && lines.length > 0 ? newline : "";
    return changedSide(base.bom, my.bom, their.bom) + lines.join(newline) + end;
  };
  return { conflicts, resolve };
}
