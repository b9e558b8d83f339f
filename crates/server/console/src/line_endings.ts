// How the lines of a content end.

/** Empty where there is one line only. */
export function lineEnds(text: string): "" | "LF" | "CRLF" | "mixed" {
  const hasCrlf = text.includes("\r\n");
  // A lone CR would not survive being edited either.
  if (/\r(?!\n)/.test(text) || (hasCrlf && /(^|[^\r])\n/.test(text))) return "mixed";
  if (hasCrlf) return "CRLF";
  return text.includes("\n") ? "LF" : "";
}
