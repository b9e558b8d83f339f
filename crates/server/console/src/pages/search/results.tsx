// The results of a search, and what it skipped.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { errorMessage } from "../../api/client.ts";
import { MAX_LINES_PER_CONFIG, type Match, search, type SearchRequest, type Skipped } from "../../api/search.ts";
import { usePagedQuery } from "../../hooks/query.ts";
import { EmptyState } from "../../components/states.tsx";
import { Alert } from "../../components/alert.tsx";
import { applicationHref } from "../../components/application.tsx";
import { Badge } from "../../components/badge.tsx";
import { Icon } from "../../components/icon.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel, NamespaceLabels } from "../../components/namespace.tsx";
import { can, canAnywhere } from "../../permissions.ts";
import { href } from "../../router.ts";
import { ADDRESS } from "../../search_text.ts";
import { t } from "../../i18n.ts";
import { MaskingNotice } from "../config/reveal.tsx";
import { MAX_SEARCHED_SERVICES, type NameMatches, useNameMatches } from "./names.ts";

interface ResultLinkProps {
  namespace: string;
  group: string;
  name: string;
  isService?: boolean;
  isMasked?: boolean;
  to: string;
}

function ResultLink({
  namespace: ns,
  group,
  name,
  isService = false,
  isMasked = false,
  to,
}: ResultLinkProps): JSX.Element {
  return (
    <a class="search-result" href={to}>
      <Icon name={isService ? "service" : "config"} />
      <span class="mono">{name}</span>
      <span class="muted">
        <NamespaceLabel id={ns} /> · {group}
        {isService && ` · ${t("service")}`}
      </span>
      {isMasked && <Badge>{t("maskedBadge")}</Badge>}
    </a>
  );
}

/** Returns the link to a line. The lines of a masked view are not those of the stored content. */
function lineHref({ namespace: ns, group, dataId: id, line, isMasked }: Match): string {
  return href("config", { ns, group, id, [isMasked ? "viewLine" : "line"]: String(line) });
}

function Line({ result }: { result: Match }): JSX.Element {
  const { line, column, before, match, after, isCut } = result;
  return (
    <a class="search-line" href={lineHref(result)}>
      <span class="muted">{line}</span>
      <code>
        {before.length < column - 1 ? "…" : ""}
        {before.trimStart()}
        <mark>{match}</mark>
        {after}
        {isCut ? "…" : ""}
      </code>
    </a>
  );
}

/** Matches, grouped by config. */
function Configs({ all }: { all: Match[] }): JSX.Element {
  const found = Map.groupBy(all, (it) => JSON.stringify([it.namespace, it.group, it.dataId]));
  return (
    <>
      {[...found].map(([key, [first, ...more]]) => {
        if (first === undefined) return null;
        const { namespace: ns, group, dataId } = first;
        const lines = [first, ...more].filter((it) => it.line !== null);
        const next = lines[MAX_LINES_PER_CONFIG];
        return (
          <li key={key}>
            <ResultLink
              namespace={ns}
              group={group}
              name={dataId}
              isMasked={lines.some((it) => it.isMasked)}
              to={href("config", { ns, group, id: dataId })}
            />
            {lines.slice(0, MAX_LINES_PER_CONFIG).map((it) => (
              <Line key={it.line} result={it} />
            ))}
            {next !== undefined && (
              <a class="search-line" href={lineHref(next)}>
                <span class="muted" />
                <span class="muted">{t("moreLines")}</span>
              </a>
            )}
          </li>
        );
      })}
    </>
  );
}

interface RevealProps {
  request: SearchRequest;
  onToggleReveal: () => void;
}

function SkippedNotes({ pages, request, onToggleReveal }: RevealProps & { pages: Skipped[] }): JSX.Element {
  const { namespace, reveal } = request;
  const count = (field: "masked" | "unsearched" | "unparsed") => pages.reduce((sum, it) => sum + (it[field] ?? 0), 0);
  const mayRead = namespace === undefined ? canAnywhere("r", "configs") : can("r", { namespace, kind: "configs" });
  const isMasked = count("masked") + count("unsearched") > 0;
  const toggle = mayRead && (
    <button type="button" class="button small" onClick={onToggleReveal}>
      <Icon name={reveal ? "lock" : "eye"} />
      {t(reveal ? "maskAgain" : "reveal")}
    </button>
  );
  return (
    <>
      {reveal && !isMasked && <MaskingNotice isRevealed mayReveal onToggle={onToggleReveal} />}
      {isMasked && (
        <Alert tone="warn" actions={toggle} {...(reveal && { title: t("revealedTitle") })}>
          {count("masked") > 0 && `${t("searchMasked", { n: count("masked") })} `}
          {count("unsearched") > 0 && `${t("searchIncomplete", { n: count("unsearched") })} `}
          {t(mayRead && !reveal ? "searchRevealHint" : "searchNeedsRead")}
        </Alert>
      )}
      {count("unparsed") > 0 && <p class="muted">{t("searchUnparsed", { n: count("unparsed") })}</p>}
      {pages.some((it) => it.isPartial) && <p class="muted">{t("searchPartial")}</p>}
    </>
  );
}

const isMatch = (item: Match | Skipped): item is Match => "match" in item;

function Matches({ request, names, onToggleReveal }: RevealProps & { names: NameMatches }): JSX.Element {
  const configs = usePagedQuery(
    (after, signal) => search(request, after, signal),
    (it) => (isMatch(it) ? JSON.stringify([it.namespace, it.group, it.dataId, it.line]) : it.page),
    [],
    isMatch,
  );
  const { applications, services, error } = names;
  const { data: items = [], more } = configs;
  const data = items.filter(isMatch);
  const searched = ADDRESS.test(request.text) ? "1" : "";
  const isDone = !configs.isLoading && !names.isLoading;
  const isEmpty = data.length + services.length + applications.length === 0;
  const isNothing = isDone && more === undefined && isEmpty && (error ?? configs.error) === undefined;
  return (
    <>
      <SkippedNotes pages={items.filter((it) => "page" in it)} request={request} onToggleReveal={onToggleReveal} />
      {names.isPartial && <p class="muted">{t("searchServiceLimit", { n: MAX_SEARCHED_SERVICES })}</p>}
      <ul class="search-results" aria-busy={!isDone} hidden={isEmpty}>
        {applications.map(({ name, namespaces }) => (
          <li key={name}>
            <a class="search-result" href={applicationHref(name)}>
              <Icon name="listeners" />
              <span class="mono">{name || t("clientUnnamed")}</span>
              <span class="muted inline">
                <NamespaceLabels ids={namespaces} /> · {t("application")}
              </span>
            </a>
          </li>
        ))}
        {services.map(({ namespace: serviceNamespace, group, name }) => (
          <li key={`${serviceNamespace} ${group} ${name}`}>
            <ResultLink
              namespace={serviceNamespace}
              group={group}
              name={name}
              isService
              to={href("service", { ns: serviceNamespace, group, name, searched })}
            />
          </li>
        ))}
        <Configs all={data} />
      </ul>
      <LoadState query={configs}>{() => null}</LoadState>
      {error !== undefined && <Alert tone="warn">{errorMessage(error)}</Alert>}
      {isNothing && <EmptyState icon="search" text={t("nothingFound")} />}
      {!isDone && items.length > 0 && (
        <p class="muted" role="status">
          {t("loading")}
        </p>
      )}
      {isDone && more !== undefined && (
        <button type="button" class="button" onClick={more}>
          {t("searchMore")}
        </button>
      )}
      {data.some((it) => it.line !== null) && <p class="muted">{t("searchReplaceHint")}</p>}
    </>
  );
}

type SearchProps = Omit<SearchRequest, "reveal">;

function RevealableMatches({ names, ...props }: SearchProps & { names: NameMatches }): JSX.Element {
  const [reveal, setReveal] = useState(false);
  const toggle = () => setReveal(!reveal);
  return <Matches key={String(reveal)} request={{ ...props, reveal }} names={names} onToggleReveal={toggle} />;
}

export function SearchResults({ text, namespace }: SearchProps): JSX.Element {
  const names = useNameMatches(text, namespace);
  if (text === "") return <EmptyState icon="search" text={t("searchPrompt")} />;
  // The key ends a reveal with its search, so that typing never sends an audited request.
  return <RevealableMatches key={`${namespace} ${text}`} text={text} namespace={namespace} names={names} />;
}
