// The text of the search page. It can be a secret, so it stays in memory, and out of the URL and browser storage.

import { effect, signal } from "@preact/signals";

import { page, queryParam, updateQuery } from "./router.ts";
import { user } from "./session.ts";

export const searchText = signal("");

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
