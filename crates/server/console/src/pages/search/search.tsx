// The search page for applications, configs and services, in one namespace or all.

import type { JSX } from "preact";

import { Filter } from "../../components/filters.tsx";
import { lazy } from "../../components/lazy.tsx";
import { Page } from "../../components/page.tsx";
import { t } from "../../i18n.ts";
import { scope } from "../../router.ts";
import { searchText } from "../../search_text.ts";
import { ScopeCheckbox } from "../config/query_checkbox.tsx";

// The input is in the main script, so that no keystroke after Ctrl+K is lost.
const SearchResults = lazy(async () => (await import("./results.tsx")).SearchResults);

export function SearchPage(): JSX.Element {
  const text = searchText.value;
  const toolbar = (
    <>
      <search class="filters">
        <Filter value={text} label={t("searchAll")} isFirst hasFocus onChange={(it) => (searchText.value = it)} />
      </search>
      <ScopeCheckbox />
    </>
  );
  return (
    <Page title={t("search")} description={t("searchDescription")} toolbar={toolbar}>
      <SearchResults key={scope.value ?? ""} text={text} namespace={scope.value} />
    </Page>
  );
}
