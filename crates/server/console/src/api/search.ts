// Search for a text or key in data IDs and config content.

import { t } from "../i18n.ts";
import { ApiError, isUnreachable, requestJson } from "./client.ts";
import type { CursorPage } from "./history.ts";
import type { Schemas } from "./schema.ts";

export type Match = Schemas["Matches"]["matches"][number];

/** What one page did not search completely. */
export interface Skipped extends Omit<Schemas["Matches"], "matches" | "next"> {
  /** The cursor of the page. */
  page: string | undefined;
}

/** Maximum number of matching lines shown per config. */
export const MAX_LINES_PER_CONFIG = 5;

export interface SearchRequest {
  text: string;
  namespace: string | undefined;
  /** Also searches masked values. The server audits each masked config that matches. */
  reveal: boolean;
}

const ROUTE = "/quorate/v1/search";

/** Returns a page of matches. It can have none before the end, because the server limits the work per request. */
export async function search(
  { text, namespace, reveal }: SearchRequest,
  after: string | undefined,
  signal: AbortSignal,
): Promise<CursorPage<Match | Skipped>> {
  // Two extra matches: one for the data ID, and one to detect that more lines match.
  const params = { namespace, after, limit: 100, lines: MAX_LINES_PER_CONFIG + 2, reveal: reveal || undefined };
  try {
    const { matches, next, ...skipped } = await requestJson("POST", ROUTE, { params, json: { text }, signal });
    return { items: [...matches, { ...skipped, page: after }], next };
  } catch (cause) {
    // The default message for a POST warns about a write.
    if (isUnreachable(cause)) throw new ApiError(0, 0, t("noResponse"), 0, "unreachable");
    const isBlocked = cause instanceof ApiError && [404, 405].includes(cause.status);
    throw isBlocked ? new Error(t("searchBlocked"), { cause }) : cause;
  }
}
