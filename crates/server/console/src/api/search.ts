// Text search in data IDs and config content.

import { requestJson } from "./client.ts";
import type { CursorPage } from "./history.ts";
import type { Schemas } from "./schema.ts";

export type Match = Schemas["Matches"]["matches"][number];

/** The number of configs in one page that were not searched, because masking hides their whole content. */
export interface Unsearched {
  unsearched: number;
  /** The cursor of the page. */
  page: string | undefined;
}

/** Maximum number of matching lines shown per config. */
export const MAX_LINES_PER_CONFIG = 5;

/** Returns a page of matches. It can be empty before the end, because the server limits the work per request. */
export async function search(
  text: string,
  namespace: string | undefined,
  after: string | undefined,
  signal: AbortSignal,
): Promise<CursorPage<Match | Unsearched>> {
  // Two extra matches: one for the data ID, and one to detect that more lines match.
  const params = { text, namespace, after, limit: 100, lines: MAX_LINES_PER_CONFIG + 2 };
  const { matches, next, unsearched = 0 } = await requestJson("GET", "/quorate/v1/search", { params, signal });
  return { items: unsearched > 0 ? [...matches, { unsearched, page: after }] : matches, next };
}
