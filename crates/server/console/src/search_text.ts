// The text of the search page. It can be a secret, so it stays in memory, and out of the URL and browser storage.

import { effect, signal } from "@preact/signals";

import { page, queryParam, updateQuery } from "./router.ts";
import { user } from "./session.ts";

export const searchText = signal("");

/** Matches an IPv4 or IPv6 address, or a prefix of one. */
export const ADDRESS = /^\d{1,3}(\.\d{0,3}){1,3}(:\d{0,5})?$|^[\da-f]{0,4}(:[\da-f]{0,4})+$/i;

/** Returns the address filter of a service's page. A search result sets `searched` instead of `address`. */
export const addressFilter = (): string =>
  queryParam("searched") !== "" && ADDRESS.test(searchText.value) ? searchText.value : queryParam("address");

// Links from release 0.6.0 and earlier have the text in `q`.
effect(() => {
  if (page.value !== "search" || queryParam("q") === "") return;
  searchText.value = queryParam("q");
  updateQuery({ q: "" });
});

let owner = "";
effect(() => {
  // The text of a link has no owner yet, and survives the login.
  if (owner !== "") searchText.value = "";
  owner = user.value;
});
