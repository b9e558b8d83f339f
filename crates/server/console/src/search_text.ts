// The text of the search page. It can be a secret, so it stays in memory, and out of the URL and browser storage.

import { signal } from "@preact/signals";

import { queryParam } from "./router.ts";
import { user } from "./session.ts";

export const searchText = signal("");

/** Matches an IPv4 or IPv6 address, or a prefix of one. */
export const ADDRESS = /^\d{1,3}(\.\d{0,3}){1,3}(:\d{0,5})?$|^[\da-f]{0,4}(:[\da-f]{0,4})+$/i;

/** Returns the address filter of a service's page. A search result sets `searched` instead of `address`. */
export const addressFilter = (): string =>
  queryParam("searched") !== "" && ADDRESS.test(searchText.value) ? searchText.value : queryParam("address");

// A user must not see the previous user's text.
user.subscribe(() => (searchText.value = ""));
