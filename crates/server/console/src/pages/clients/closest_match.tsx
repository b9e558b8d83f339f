// Links to the existing config or service that a misspelled name probably refers to.

import type { JSX } from "preact";

import { getSuggestion, type ItemName, type Suggestion } from "../../api/clients.ts";
import { useQuery } from "../../hooks/query.ts";
import { href, type QueryParams } from "../../router.ts";
import { suggestionText } from "./findings.ts";

/** Returns the URL of a config or service. */
export const itemHref = ({ kind, namespace: ns, group, name }: ItemName, query: QueryParams = {}): string =>
  kind === "config" ? href("config", { ns, group, id: name, ...query }) : href("service", { ns, group, name, ...query });

export function SuggestionLink({ suggestion }: { suggestion: Suggestion }): JSX.Element {
  return (
    <a class="link" href={itemHref(suggestion.item)}>
      {suggestionText(suggestion)}
    </a>
  );
}

/** Shows nothing if there is no match, or if the request fails. */
export function ClosestMatch(item: ItemName): JSX.Element | null {
  const { data } = useQuery((signal) => getSuggestion(item, signal), [JSON.stringify(item)]);
  return data ? (
    <div class="closest-match">
      <SuggestionLink suggestion={data} />
    </div>
  ) : null;
}
