// A text that is looked for in data ids and contents.

import { ask } from "./client.ts";
import type { Batch } from "./history.ts";

export interface Match {
  namespace: string;
  group: string;
  dataId: string;
  /** From 1; `null` where the name has the text. */
  line: number | null;
  column: number;
  before: string;
  match: string;
  after: string;
  /** Something is missing behind. */
  isCut: boolean;
}

/** Shown of one configuration. */
export const LINES = 5;

/** Some matches, perhaps none: the server looks at so much and no more in one go. */
export async function search(
  text: string,
  namespace: string | undefined,
  after: string | undefined,
  signal: AbortSignal,
): Promise<Batch<Match>> {
  // The name is one, too, and one more tells that there are more.
  const params = { text, namespace, after, limit: 100, lines: LINES + 2 };
  const found = await ask("GET", "/quorate/v1/search", { params, signal });
  const { matches, next } = found as { matches: Match[]; next: string | null };
  return { items: matches, next };
}
