// Whether a content that is written can be read as its format.

import { useEffect, useState } from "preact/hooks";

import { type Mistake, mistakeIn } from "../api/configs.ts";

/** Who types is not told in the middle of a word. */
const PAUSE_MS = 400;
/** What is longer is sent only once, to be published. */
const LONGEST = 256 * 1024;
/** Anything is one of these. */
const FREE = new Set(["text", "html"]);

export function useMistake({ type, content }: { type: string; content: string }): Mistake | undefined {
  const [mistake, setMistake] = useState<Mistake | undefined>(undefined);
  useEffect(() => {
    const control = new AbortController();
    const look = () => {
      // Nobody is kept from writing because it cannot be checked.
      const isFree = FREE.has(type) || content.length > LONGEST;
      const found = isFree ? Promise.resolve(undefined) : mistakeIn(type, content, control.signal);
      found.then(setMistake, () => undefined);
    };
    const timer = setTimeout(look, PAUSE_MS);
    return () => {
      clearTimeout(timer);
      control.abort();
    };
  }, [type, content]);
  return mistake;
}
