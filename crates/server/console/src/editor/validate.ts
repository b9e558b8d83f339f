// Server-side syntax check of the content being edited.

import { useEffect, useState } from "preact/hooks";

import { type SyntaxProblem, checkSyntax } from "../api/configs.ts";

/** Avoids reporting errors while the user is typing. */
const DEBOUNCE_MS = 400;
/** Longer content is not sent to the server until it is published. */
const MAX_CHECKED_LENGTH = 256 * 1024;
/** Formats that accept any content. */
const UNCHECKED_TYPES = new Set(["text", "html"]);

export function useSyntaxCheck({ type, content }: { type: string; content: string }): SyntaxProblem | undefined {
  const [problem, setProblem] = useState<SyntaxProblem | undefined>(undefined);
  useEffect(() => {
    const controller = new AbortController();
    const check = () => {
      // A failed check is ignored, so that it never blocks editing.
      const isUnchecked = UNCHECKED_TYPES.has(type) || content.length > MAX_CHECKED_LENGTH;
      const found = isUnchecked ? Promise.resolve(undefined) : checkSyntax(type, content, controller.signal);
      found.then(setProblem, () => undefined);
    };
    const timer = setTimeout(check, DEBOUNCE_MS);
    return () => {
      clearTimeout(timer);
      controller.abort();
    };
  }, [type, content]);
  return problem;
}
