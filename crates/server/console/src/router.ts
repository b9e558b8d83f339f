// What is shown is said by the address, so that reloading or pasting it shows the same.

import { computed, effect, signal } from "@preact/signals";

// Before the address is looked at.
import "./oidc_callback.ts";

export const PAGES = [
  "configs",
  "config",
  "new",
  "services",
  "service",
  "changes",
  "compare",
  "namespaces",
  "cluster",
  "access",
  "search",
] as const;
export type PageName = (typeof PAGES)[number];
export type Query = Record<string, string | undefined>;

const BASE = "/console/";
const address = signal(new URL(location.href));

addEventListener("popstate", () => (address.value = new URL(location.href)));

/** The page that is open; `undefined` where there is none. */
export const page = computed<PageName | undefined>(() => {
  const name = address.value.pathname.slice(BASE.length).replace(/\/$/, "");
  return name === "" ? "configs" : PAGES.find((known) => known === name);
});

/** A part of the query, empty when it is not there. */
export const asked = (name: string): string => address.value.searchParams.get(name) ?? "";

export const PUBLIC = "public";
export const DEFAULT_GROUP = "DEFAULT_GROUP";
export const namespace = computed(() => asked("ns") || PUBLIC);

/** The address of a page, in the namespace that is open unless another is named. */
export function href(to: PageName, query: Query = {}): string {
  const all = { ns: namespace.value, ...query };
  const pairs = Object.entries(all).filter(
    (pair): pair is [string, string] => pair[1] !== undefined && pair[1] !== "" && !(pair[0] === "ns" && pair[1] === PUBLIC),
  );
  const text = new URLSearchParams(pairs).toString();
  return `${BASE}${to}${text === "" ? "" : `?${text}`}`;
}

/** Lists as they were left, with what they were narrowed by. */
const left: Partial<Record<PageName, { namespace: string; address: string }>> = {};
effect(() => {
  if (page.value !== "configs" && page.value !== "services") return;
  left[page.value] = { namespace: namespace.value, address: address.value.pathname + address.value.search };
});

/** The way back to a list. */
export function back(to: PageName): string {
  const list = left[to];
  return list?.namespace === namespace.value ? list.address : href(to);
}

export function go(to: string): void {
  history.pushState(null, "", to);
  address.value = new URL(location.href);
}

/** Changes the query in place: going back does not step through what was typed. */
export function refine(changes: Query): void {
  const url = new URL(address.value);
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined || value === "") url.searchParams.delete(name);
    else url.searchParams.set(name, value);
  }
  if (url.href === address.value.href) return;
  history.replaceState(null, "", url);
  address.value = url;
}

/** Follows links within the console without loading the page anew. */
export function followLinks(event: MouseEvent): void {
  if (event.defaultPrevented || event.button !== 0) return;
  if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  const link = event.composedPath().find((it): it is HTMLAnchorElement => it instanceof HTMLAnchorElement);
  if (link?.getAttribute("href")?.startsWith("#")) return;
  if (link === undefined || link.target !== "" || link.origin !== location.origin) return;
  if (!link.pathname.startsWith(BASE) || link.pathname.startsWith(`${BASE}-/`)) return;
  event.preventDefault();
  go(link.href);
}
