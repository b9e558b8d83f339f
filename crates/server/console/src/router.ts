// Client-side routing. The URL holds the view state, so a reload or a shared link shows the same view.

import { computed, effect, signal } from "@preact/signals";

import { BASE } from "./base_path.ts";
// These must run before this module reads the URL, because they replace a Nacos bookmark or an OIDC callback URL.
import "./bookmarks.ts";
import "./oidc_callback.ts";
import { confirmLeaving } from "./unsaved_edits.ts";

export const PAGES = [
  "overview",
  "configs",
  "config",
  "new",
  "services",
  "service",
  "mcp-servers",
  "mcp-server",
  "agents",
  "agent",
  "rollouts",
  "rollout",
  "gray",
  "clients",
  "client",
  "locks",
  "changes",
  "compare",
  "namespaces",
  "policy",
  "restore",
  "cluster",
  "access",
  "backup",
  "integrations",
  "tokens",
  "audit",
  "search",
  "help",
] as const;
export type PageName = (typeof PAGES)[number];
export type QueryParams = Record<string, string | undefined>;

const currentUrl = signal(new URL(location.href));

addEventListener("popstate", () => {
  const shown = currentUrl.value;
  if (shown.pathname === location.pathname && shown.search === location.search) return;
  // Back cannot be canceled, so staying adds the shown page to the history again.
  confirmLeaving(
    () => (currentUrl.value = new URL(location.href)),
    () => history.pushState(null, "", shown),
  );
});

/** The current page, or `undefined` if the path matches no page. */
export const page = computed<PageName | undefined>(() => {
  const name = currentUrl.value.pathname.slice(BASE.length).replace(/\/$/, "");
  return name === "" ? "overview" : PAGES.find((candidate) => candidate === name);
});

/** Returns a query parameter, or an empty string if it is absent. */
export const queryParam = (name: string): string => currentUrl.value.searchParams.get(name) ?? "";

export const PUBLIC = "public";
export const DEFAULT_GROUP = "DEFAULT_GROUP";
export const namespace = computed(() => queryParam("ns") || PUBLIC);
/** The namespace to which `here` limits a page that otherwise covers all namespaces. */
export const scope = computed(() => (queryParam("here") === "" ? undefined : namespace.value));

/** Returns the URL of a page, in the current namespace unless `query` sets `ns`. */
export function href(to: PageName, query: QueryParams = {}): string {
  const all = { ns: namespace.value, ...query };
  const pairs = Object.entries(all).filter(
    (pair): pair is [string, string] =>
      pair[1] !== undefined && pair[1] !== "" && !(pair[0] === "ns" && pair[1] === PUBLIC),
  );
  const text = new URLSearchParams(pairs).toString();
  return `${BASE}${to}${text === "" ? "" : `?${text}`}`;
}

/** The last URL of each list page, including its filters. */
const lastListUrls: Partial<Record<PageName, { namespace: string; address: string }>> = {};
const LIST_PAGES: ReadonlySet<PageName> = new Set(["configs", "services", "clients", "mcp-servers", "agents"]);
effect(() => {
  if (page.value === undefined || !LIST_PAGES.has(page.value)) return;
  lastListUrls[page.value] = {
    namespace: namespace.value,
    address: currentUrl.value.pathname + currentUrl.value.search,
  };
});

/** Returns the URL of a list page, with the filters last used in the current namespace. */
export function listHref(to: PageName): string {
  const list = lastListUrls[to];
  return list?.namespace === namespace.value ? list.address : href(to);
}

/** Opens a page. Wrap the call in `confirmLeaving` if another form can be open. */
export function navigate(to: string): void {
  history.pushState(null, "", to);
  currentUrl.value = new URL(location.href);
}

/** Updates query parameters without adding a history entry, so that Back does not step through typed filters. */
export function updateQuery(changes: QueryParams): void {
  const url = new URL(currentUrl.value);
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined || value === "") url.searchParams.delete(name);
    else url.searchParams.set(name, value);
  }
  if (url.href === currentUrl.value.href) return;
  history.replaceState(null, "", url);
  currentUrl.value = url;
}

/** Handles clicks on internal links without a page load. */
export function handleLinkClick(event: MouseEvent): void {
  if (event.defaultPrevented || event.button !== 0) return;
  if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  const link = event.composedPath().find((it): it is HTMLAnchorElement => it instanceof HTMLAnchorElement);
  if (link?.getAttribute("href")?.startsWith("#")) return;
  if (link === undefined || link.target !== "" || link.origin !== location.origin) return;
  if (!link.pathname.startsWith(BASE) || link.pathname.startsWith(`${BASE}-/`)) return;
  event.preventDefault();
  confirmLeaving(() => navigate(link.href));
}
