// Name matching in the browser, with the rules of the server's list filters.

/** Returns a test for a part of any of the names, or for a pattern with `*`. It ignores case. */
export function nameFilter(text: string): (...names: string[]) => boolean {
  const source = text.replaceAll(/[$()+.?[\\\]^{|}]/g, "\\$&").replaceAll(/\*+/g, ".*");
  const pattern = new RegExp(text.includes("*") ? `^${source}$` : source, "i");
  return (...names) => names.some((it) => pattern.test(it));
}
