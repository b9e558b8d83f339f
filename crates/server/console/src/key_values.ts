// Names and values that people write, one pair a line.

/** The pairs, or the number of the first line that is none. */
export function pairsIn(text: string): Record<string, string> | number {
  const found: Record<string, string> = {};
  for (const [at, line] of text.split("\n").entries()) {
    if (line.trim() === "") continue;
    const end = line.indexOf("=");
    if (end < 1) return at + 1;
    found[line.slice(0, end).trim()] = line.slice(end + 1).trim();
  }
  return found;
}
