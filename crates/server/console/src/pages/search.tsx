// The search page for applications, configs and services, in one namespace or all.

import type { JSX } from "preact";

import { errorMessage } from "../api/client.ts";
import { type Application, findClients } from "../api/clients.ts";
import { MAX_LINES_PER_CONFIG, type Match, search } from "../api/search.ts";
import { findServices, type ServiceRow } from "../api/services.ts";
import { useQuery, usePagedQuery } from "../hooks/query.ts";
import { EmptyState } from "../components/states.tsx";
import { Filters } from "../components/filters.tsx";
import { Alert } from "../components/alert.tsx";
import { applicationHref } from "../components/application.tsx";
import { Badge } from "../components/badge.tsx";
import { Icon } from "../components/icon.tsx";
import { LoadState } from "../components/load_state.tsx";
import { NamespaceLabel, NamespaceLabels } from "../components/namespace.tsx";
import { Page } from "../components/page.tsx";
import { canAnywhere } from "../permissions.ts";
import { queryParam, href, scope } from "../router.ts";
import { t } from "../i18n.ts";
import { ScopeCheckbox } from "./config/query_checkbox.tsx";

const MAX_SERVICES = 20;
const MAX_APPLICATIONS = 10;

/** Matches an IPv4 or IPv6 address, or a prefix of one. */
const ADDRESS = /^\d{1,3}(\.\d{0,3}){1,3}(:\d*)?$|^[\da-f]*:[\da-f:]+$/i;

const addressIn = (text: string): string | undefined => (ADDRESS.test(text) ? text : undefined);

async function services(text: string, ns: string | undefined, signal: AbortSignal): Promise<ServiceRow[]> {
  if (text === "" || !canAnywhere("r", "services")) return [];
  const address = addressIn(text);
  const by = address === undefined ? { name: text } : { address };
  return (await findServices({ namespace: ns, ...by }, 0, MAX_SERVICES, signal)).items;
}

async function applications(text: string, ns: string | undefined, signal: AbortSignal): Promise<Application[]> {
  if (text === "" || !(canAnywhere("r", "configs") || canAnywhere("r", "services"))) return [];
  const by = addressIn(text) === undefined ? { application: text } : { address: text };
  const found = await findClients({ namespace: ns, ...by, summary: true, limit: 1 }, signal);
  // The shortest name is the closest match.
  return (found.applications ?? []).toSorted((a, b) => a.name.length - b.name.length).slice(0, MAX_APPLICATIONS);
}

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
        {isService && ` · ${t("searchService")}`}
      </span>
      {isMasked && <Badge>{t("maskedBadge")}</Badge>}
    </a>
  );
}

function Line({ result }: { result: Match }): JSX.Element {
  const { namespace: ns, group, dataId, line, column, before, match, after, isCut } = result;
  return (
    <a class="search-line" href={href("config", { ns, group, id: dataId, line: String(line) })}>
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
              <a class="search-line" href={href("config", { ns, group, id: dataId, line: String(next.line) })}>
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

export function SearchPage(): JSX.Element {
  const text = queryParam("q");
  const ns = scope.value;
  const configs = usePagedQuery(
    (after, signal) => (text === "" ? Promise.resolve({ items: [], next: null }) : search(text, ns, after, signal)),
    (it) => ("unsearched" in it ? it.page : JSON.stringify([it.namespace, it.group, it.dataId, it.line])),
    [text, ns],
  );
  const named = useQuery((signal) => services(text, ns, signal), [text, ns]);
  const apps = useQuery((signal) => applications(text, ns, signal), [text, ns]);
  const error = named.error ?? apps.error;
  const { data: items = [], more } = configs;
  const data = items.filter((it) => "match" in it);
  const unsearched = items.reduce((sum, it) => sum + ("unsearched" in it ? it.unsearched : 0), 0);
  const isDone = !configs.isLoading && !named.isLoading && !apps.isLoading;
  const isEmpty = data.length === 0 && !named.data?.length && !apps.data?.length;
  const isNothing = isDone && more === undefined && text !== "" && isEmpty && error === undefined;
  return (
    <Page
      title={t("search")}
      description={t("searchDescription")}
      toolbar={
        <>
          <Filters fields={[{ name: "q", label: t("searchAll") }]} hasFocus />
          <ScopeCheckbox />
        </>
      }
    >
      {text === "" && <EmptyState icon="search" text={t("searchPrompt")} />}
      {unsearched > 0 && <Alert tone="warn">{t("searchIncomplete", { n: unsearched })}</Alert>}
      <ul class="search-results" aria-busy={!isDone} hidden={isEmpty}>
        {apps.data?.map(({ name, namespaces }) => (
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
        {named.data?.map(({ namespace: serviceNamespace, group, name }) => (
          <li key={`${serviceNamespace} ${group} ${name}`}>
            <ResultLink
              namespace={serviceNamespace}
              group={group}
              name={name}
              isService
              to={href("service", { ns: serviceNamespace, group, name, address: addressIn(text) })}
            />
          </li>
        ))}
        <Configs all={data} />
      </ul>
      <LoadState query={configs}>{() => null}</LoadState>
      {error !== undefined && <Alert tone="warn">{errorMessage(error)}</Alert>}
      {isNothing && <EmptyState icon="search" text={t("nothingFound")} />}
      {!isDone && data.length > 0 && (
        <p class="muted" role="status">
          {t("loading")}
        </p>
      )}
      {isDone && more !== undefined && (
        <button type="button" class="button" onClick={more}>
          {t("searchMore")}
        </button>
      )}
    </Page>
  );
}
