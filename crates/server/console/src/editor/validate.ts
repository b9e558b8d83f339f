// Server-side syntax check of the content being edited.

import { useEffect, useRef, useState } from "preact/hooks";

import { type SyntaxProblem, checkSyntax } from "../api/configs.ts";
import { UNCHECKED_FORMATS } from "../formats.ts";

/** Avoids reporting errors while the user is typing. */
const DEBOUNCE_MS = 400;
/** Longer content is not sent to the server until it is reviewed. */
const MAX_CHECKED_LENGTH = 256 * 1024;

export function useSyntaxCheck(version: {
  type: string;
  content: string;
  encryptedDataKey?: string;
}): SyntaxProblem | undefined {
  const { type, content, encryptedDataKey = "" } = version;
  const [problem, setProblem] = useState<SyntaxProblem | undefined>(undefined);
  const isFirstCheck = useRef(true);
  useEffect(() => {
    const controller = new AbortController();
    const check = () => {
      // A failed check is ignored, so that it never blocks editing.
      const isUnchecked = UNCHECKED_FORMATS.has(type) || encryptedDataKey !== "" || content.length > MAX_CHECKED_LENGTH;
      const found = isUnchecked ? Promise.resolve(undefined) : checkSyntax(type, content, controller.signal);
      found.then(setProblem, () => undefined);
    };
    const timer = setTimeout(check, isFirstCheck.current ? 0 : DEBOUNCE_MS);
    isFirstCheck.current = false;
    return () => {
      clearTimeout(timer);
      controller.abort();
    };
  }, [type, content, encryptedDataKey]);
  return problem;
}
