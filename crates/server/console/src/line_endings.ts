// Line ending detection.

/** Returns the line ending style, or an empty string for a single line. */
export function detectLineEndings(text: string): "" | "LF" | "CRLF" | "mixed" {
  const hasCrlf = text.includes("\r\n");
  // A lone CR counts as mixed, because the editor would otherwise normalize it.
  if (/\r(?!\n)/.test(text) || (hasCrlf && /(^|[^\r])\n/.test(text))) return "mixed";
  if (hasCrlf) return "CRLF";
  return text.includes("\n") ? "LF" : "";
}
