// Links to addresses that users supply.

import type { JSX } from "preact";

import type { Fact } from "../../components/facts.tsx";
import { asText } from "../../json.ts";
import { hideInText } from "./credentials.ts";

/** Links to an HTTP or HTTPS URL that contains no credentials. Any other value is shown as text. */
function ExternalLink({ url }: { url: string }): JSX.Element {
  const shown = hideInText(url);
  if (shown !== url || !/^https?:\/\/[^\s/\\@]+([/?#]\S*)?$/i.test(url)) return <span>{shown}</span>;
  return (
    <a class="link" href={url} target="_blank" rel="noopener noreferrer">
      {url}
    </a>
  );
}

/** Returns one fact with the link, or none if the URL is missing. */
export const linkFacts = (label: string, url: unknown): Fact[] =>
  asText(url) === "" ? [] : [{ label, value: <ExternalLink url={asText(url)} /> }];
