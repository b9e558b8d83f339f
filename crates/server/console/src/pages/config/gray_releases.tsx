// The page that lists active gray releases.

import type { JSX } from "preact";

import { type GrayRelease, listGrayReleases } from "../../api/gray.ts";
import { Filters } from "../../components/filters.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel, namespaceName } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { author } from "../../display_name.ts";
import { useQuery, useServerEvents } from "../../hooks/query.ts";
import { formatDateTime, formatRelativeTime, t } from "../../i18n.ts";
import { href, namespace, queryParam, updateQuery } from "../../router.ts";
import { hasQuorum } from "../../status.ts";
import { type GrayActions, TargetLabel, useGrayActions } from "./gray_actions.tsx";
import { configHref } from "./links.ts";
import { QueryCheckbox } from "./query_checkbox.tsx";

const MAX_LISTED_RELEASES = 1000;

/** Loads the list from the start, because releases also disappear from it. */
async function loadReleases(filter: Parameters<typeof listGrayReleases>[0], signal: AbortSignal) {
  const list = await listGrayReleases(filter, undefined, signal);
  while (list.next !== null && list.items.length < MAX_LISTED_RELEASES) {
    const { items, next } = await listGrayReleases(filter, list.next, signal);
    list.items.push(...items);
    list.next = next;
  }
  return list;
}

function Row({ release, open }: { release: GrayRelease; open: GrayActions["open"] }): JSX.Element {
  const writes = { isHidden: !release.mayWrite, deniedReason: hasQuorum.value ? undefined : t("needsQuorum") };
  const actions = [
    { label: t("viewDiff"), onSelect: () => open("diff", release) },
    { label: t("grayPromote"), onSelect: () => open("promote", release), ...writes },
    { label: t("edit"), onSelect: () => open("editGray", release), ...writes },
    { label: t("grayStop"), onSelect: () => open("stop", release), isDanger: true, ...writes },
  ];
  return (
    <tr>
      <td>
        <a class="link mono" href={configHref(release)}>
          {release.id}
        </a>
      </td>
      <td data-label={t("group")}>{release.group}</td>
      <td>
        <NamespaceLabel id={release.namespace} />
      </td>
      <td class="grow">
        <TargetLabel target={release.target} />
      </td>
      <td class="muted nowrap" title={formatDateTime(release.time)}>
        {formatRelativeTime(release.time)}
      </td>
      <td class="muted" data-label={t("modifiedBy")}>
        {author(release)}
      </td>
      <td class="actions">
        <RowActions name={release.id} actions={actions} inline={2} />
      </td>
    </tr>
  );
}

function NoReleases({ isEverywhere }: { isEverywhere: boolean }): JSX.Element {
  const title = isEverywhere
    ? t("noGrayReleases")
    : t("noGrayReleasesIn", { namespace: namespaceName(namespace.value) });
  return (
    <EmptyState title={title} text={t("noGrayReleasesText")}>
      <a class="button primary" href={href("configs")}>
        {t("chooseConfig")}
      </a>
      {!isEverywhere && (
        <button type="button" class="button" onClick={() => updateQuery({ all: "1" })}>
          {t("showAllNamespaces")}
        </button>
      )}
    </EmptyState>
  );
}

export function GrayReleasesPage(): JSX.Element {
  const isEverywhere = queryParam("all") !== "";
  const filter = { namespace: isEverywhere ? undefined : namespace.value, name: queryParam("q") || undefined };
  const query = useQuery((signal) => loadReleases(filter, signal), [JSON.stringify(filter)]);
  useServerEvents(query.refetch, ({ configs, again }) => configs.length > 0 || again.includes("configs"));
  const { open, dialog } = useGrayActions(query.refetch);
  const toolbar = (
    <>
      <Filters fields={[{ name: "q", label: t("configNameFilter") }]} />
      <QueryCheckbox name="all" label={t("allNamespaces")} />
    </>
  );
  return (
    <Page title={t("navGray")} description={t("grayDescription")} toolbar={toolbar}>
      <LoadState query={query}>
        {({ items, total }) => {
          if (total === 0)
            return filter.name === undefined ? (
              <NoReleases isEverywhere={isEverywhere} />
            ) : (
              <EmptyState icon="search" text={t("nothingFound")} />
            );
          return (
            <>
              <table>
                <thead>
                  <tr>
                    {(["dataId", "group", "namespace", "grayClients", "modifiedAt", "modifiedBy"] as const).map(
                      (it) => (
                        <th key={it}>{t(it)}</th>
                      ),
                    )}
                    <th>
                      <span class="sr-only">{t("actions")}</span>
                    </th>
                  </tr>
                </thead>
                <tbody>
                  {items.map((it) => (
                    <Row key={configHref(it) + it.name} release={it} open={open} />
                  ))}
                </tbody>
              </table>
              {total > items.length && <p class="muted">{t("firstOnes", { n: items.length })}</p>}
            </>
          );
        }}
      </LoadState>
      {dialog}
    </Page>
  );
}
