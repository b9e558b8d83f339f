// Parser for `name=value` lines in form fields.

/** Returns the pairs, or the 1-based number of the first invalid line. */
export function parseKeyValues(text: string): Record<string, string> | number {
  const found: Record<string, string> = {};
  for (const [index, line] of text.split("\n").entries()) {
    if (line.trim() === "") continue;
    const end = line.indexOf("=");
    if (end < 1) return index + 1;
    found[line.slice(0, end).trim()] = line.slice(end + 1).trim();
  }
  return found;
}
