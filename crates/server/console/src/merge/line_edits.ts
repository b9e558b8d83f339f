// Finds the smallest independent edits that turn one list of lines into another.

import { diffArrays } from "diff";

/** Replaces the base lines from `start` up to `end` with `lines`. */
export interface LineEdit {
  start: number;
  end: number;
  lines: string[];
}

/** The Content Security Policy allows no worker, so this limits how long one side's diff can block the page. */
const TIME_LIMIT_MS = 400;

/** A differing range of the base, and the range of the other side that replaces it. */
interface Hunk {
  start: number;
  end: number;
  from: number;
  to: number;
}

/** Returns the differing ranges, or `undefined` if the deadline passes first. */
function findHunks(base: string[], side: string[], deadline: number): Hunk[] | undefined {
  const parts = diffArrays(base, side, { timeout: Math.max(1, deadline - Date.now()) });
  if (parts === undefined) return undefined;
  const hunks: Hunk[] = [];
  let [start, from] = [0, 0];
  for (const { added, removed, count } of parts) {
    const [end, to] = [added ? start : start + count, removed ? from : from + count];
    if (added || removed) {
      const last = hunks.at(-1);
      if (last?.end === start && last.to === from) Object.assign(last, { end, to });
      else hunks.push({ start, end, from, to });
    }
    [start, from] = [end, to];
  }
  return hunks;
}

/** Returns the part of a line that names a setting, such as `port` in `port: 80`. */
export function settingName(line: string): string {
  const end = line.search(/[=:>]/);
  return end < 0 ? line : line.slice(0, end);
}

/** Splits a hunk into one edit per setting, so that an overlap on one line does not affect its neighbors. */
function splitHunk(base: string[], side: string[], hunk: Hunk, deadline: number): LineEdit[] {
  const [before, after] = [base.slice(hunk.start, hunk.end), side.slice(hunk.from, hunk.to)];
  const unmatched = findHunks(before.map(settingName), after.map(settingName), deadline);
  if (unmatched === undefined) return [{ start: hunk.start, end: hunk.end, lines: after }];
  const edits: LineEdit[] = [];
  let [at, from] = [0, 0];
  const pairLinesUntil = (end: number) => {
    for (; at < end; at++, from++) {
      if (before[at] === after[from]) continue;
      edits.push({ start: hunk.start + at, end: hunk.start + at + 1, lines: after.slice(from, from + 1) });
    }
  };
  for (const part of unmatched) {
    if (part.end - part.start === part.to - part.from) continue;
    pairLinesUntil(part.start);
    edits.push({ start: hunk.start + part.start, end: hunk.start + part.end, lines: after.slice(part.from, part.to) });
    [at, from] = [part.end, part.to];
  }
  pairLinesUntil(before.length);
  return edits;
}

/** Returns the edits in order. If the diff takes too long, the whole differing range is one edit. */
export function findEdits(base: string[], side: string[]): LineEdit[] {
  const deadline = Date.now() + TIME_LIMIT_MS;
  let [start, end, to] = [0, base.length, side.length];
  while (start < end && start < to && base[start] === side[start]) start++;
  while (start < end && start < to && base[end - 1] === side[to - 1]) [end, to] = [end - 1, to - 1];
  // Half of the time is reserved for matching by setting name, which is fast even if most values changed.
  const hunks = findHunks(base, side, deadline - TIME_LIMIT_MS / 2) ?? [{ start, end, from: start, to }];
  return hunks.flatMap((hunk) => splitHunk(base, side, hunk, deadline));
}

/** Returns the index in `side` of the base line at `index`, even if it was edited or moved, or -1 if it was deleted. */
export function followLine(base: string[], side: string[], index: number): number {
  let shift = 0;
  for (const { start, end, lines } of findEdits(base, side)) {
    if (start > index) break;
    if (end > index) {
      const line = base[index] ?? "";
      const edited = lines.findIndex((it) => settingName(it) === settingName(line));
      if (edited >= 0) return start + shift + edited;
      return base.indexOf(line) === base.lastIndexOf(line) ? side.indexOf(line) : -1;
    }
    shift += lines.length - (end - start);
  }
  return index + shift;
}
