// The config list of a namespace.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Filter, findConfigs, MAX_PAGE_SIZE, type ConfigSummary, SORTS } from "../../api/configs.ts";
import { draftKey, drafts } from "../../drafts.ts";
import { useServerEvents } from "../../hooks/query.ts";
import { Filters } from "../../components/filters.tsx";
import { Icon } from "../../components/icon.tsx";
import { NoRows, type RowSelection, VirtualTable } from "../../components/virtual_table.tsx";
import { showError } from "../../components/toast.tsx";
import { author } from "../../display_name.ts";
import { qualifiedName, setSelection, selection, refreshSelection, toggleSelected } from "../../selection.ts";
import { queryParam, href, namespace, updateQuery } from "../../router.ts";
import { formatRelativeTime, formatDateTime, t } from "../../i18n.ts";
import { Import, BulkActions } from "./bulk_actions.tsx";

export function Tags({ tags }: { tags: string }): JSX.Element {
  const all = tags.split(",").filter((tag) => tag.trim() !== "");
  return (
    <>
      {all.map((tag) => (
        <span key={tag} class="tag">
          {tag}
        </span>
      ))}
    </>
  );
}

function cells(row: ConfigSummary): JSX.Element[] {
  const { namespace: ns, group, id } = row;
  const hasDraft = draftKey(ns, group, id) in drafts.value;
  return [
    <a key="id" href={href("config", { group, id })}>
      {id}
      {hasDraft && <span class="badge info">{t("draft")}</span>}
      {row.hasGray && <span class="badge info">{t("gray")}</span>}
    </a>,
    <span key="group">{group}</span>,
    <span key="type" class="muted">
      {row.type}
    </span>,
    <span key="more" class="muted" title={row.description}>
      <Tags tags={row.tags} />
      {row.description}
    </span>,
    <span key="when" class="muted" title={formatDateTime(row.modified)}>
      {formatRelativeTime(row.modified)}
    </span>,
    <span key="who" class="muted" title={row.user}>
      {author(row)}
    </span>,
  ];
}

function useRowSelection(filter: Filter, total: number | undefined): RowSelection<ConfigSummary> {
  const ns = namespace.value;
  const rows = selection.value.namespace === ns ? selection.value.rows : new Map<string, ConfigSummary>();
  const hasAll = rows.size > 0 && rows.size >= Math.min(total ?? 0, MAX_PAGE_SIZE);
  const toggleAll = () => {
    if (hasAll) setSelection(ns, []);
    else findConfigs(filter, 0, MAX_PAGE_SIZE).then(({ items }) => setSelection(ns, items), showError);
  };
  return {
    nameOf: (row) => row.id,
    has: (row) => rows.has(qualifiedName(row)),
    toggle: (row) => toggleSelected(ns, row),
    hasAll,
    toggleAll,
  };
}

export function ConfigsPage(): JSX.Element {
  const [total, setTotal] = useState<number | undefined>(undefined);
  const [generation, setGeneration] = useState(0);
  const [isImporting, setImporting] = useState(false);
  const sort = SORTS.find((it) => it === queryParam("sort")) ?? "name";
  const isReversed = queryParam("order") !== "";
  const filter = { namespace: namespace.value, name: queryParam("q"), tag: queryParam("tag"), sort, isReversed };
  const isFiltered = filter.name + filter.tag !== "";
  // Clicking the current sort column reverses the order.
  const sortBy = (by: string) =>
    updateQuery({ sort: by === "name" ? "" : by, order: by === sort && !isReversed ? "other" : "" });
  const picking = useRowSelection(filter, total);
  const isPicked = selection.value.namespace === namespace.value && selection.value.rows.size > 0;
  const refetch = () => setGeneration((it) => it + 1);
  useServerEvents(refetch, ({ configs, again: all }) => {
    const isHere = (it: { namespace: string }) => it.namespace === namespace.peek();
    return all.includes("configs") || configs.some(isHere);
  });
  return (
    <section class="list configs">
      <h1 class="sr-only">{t("configurations")}</h1>
      <div class="bar">
        {isPicked ? (
          <BulkActions />
        ) : (
          <>
            <Filters
              fields={[
                { name: "q", label: t("findName") },
                { name: "tag", label: t("tag") },
              ]}
            />
            <span class="total">{total !== undefined && t("count", { n: total })}</span>
            <button type="button" class="button" onClick={() => setImporting(true)}>
              {t("import")}
            </button>
            <a class="button primary" href={href("new")}>
              <Icon name="plus" />
              {t("newConfiguration")}
            </a>
          </>
        )}
      </div>
      <VirtualTable
        label={t("configurations")}
        columns={[
          { label: t("dataId"), sort: "id" },
          { label: t("group"), sort: "name" },
          { label: t("format") },
          { label: t("description") },
          { label: t("changedAt"), sort: "time", isDescending: true },
          { label: t("by"), sort: "user" },
        ]}
        sort={sort}
        isReversed={isReversed}
        onSort={sortBy}
        picking={picking}
        listKey={JSON.stringify(filter)}
        generation={generation}
        find={async (page, size, signal) => {
          const found = await findConfigs(filter, page, size, signal);
          refreshSelection(found.items);
          return found;
        }}
        row={cells}
        onFound={setTotal}
        empty={
          <NoRows text={t("noConfigurations")} onClear={isFiltered ? () => updateQuery({ q: "", tag: "" }) : undefined}>
            {filter.name !== "" && (
              <a class="button" href={href("search", { q: filter.name })}>
                {t("searchContents")}
              </a>
            )}
          </NoRows>
        }
      />
      {isImporting && <Import onClose={() => setImporting(false)} />}
    </section>
  );
}
