// The config list of a namespace.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { exportArchive } from "../../api/archive.ts";
import { type ConfigSummary, type Filter, findConfigs, MAX_PAGE_SIZE, SORTS } from "../../api/configs.ts";
import { ONLY_REGISTRY } from "../../api/kinds.ts";
import type { UnusedBasis } from "../../api/observation.ts";
import { Badge } from "../../components/badge.tsx";
import { Filters } from "../../components/filters.tsx";
import { Icon } from "../../components/icon.tsx";
import { lazy } from "../../components/lazy.tsx";
import { cachedNamespaces, NamespaceLabel, namespaceName, refreshNamespaces } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { showError, showWarning } from "../../components/toast.tsx";
import { NoRows, type RowSelection, VirtualTable } from "../../components/virtual_table.tsx";
import { splitTags } from "../../config_fields.ts";
import { author } from "../../display_name.ts";
import { configDraftKey, drafts } from "../../drafts.ts";
import { useQuery, useServerEvents } from "../../hooks/query.ts";
import { formatDateTime, formatNumber, formatRelativeTime, t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { href, namespace, navigate, page, queryParam, updateQuery } from "../../router.ts";
import { searchText } from "../../search_text.ts";
import { followList, qualifiedName, selection, setSelection, toggleSelected } from "../../selection.ts";
import { hasQuorum } from "../../status.ts";
import { DeleteDialog } from "./delete.tsx";
import { configHref, saveFile } from "./links.ts";
import { RegistryCheckbox, shownKinds } from "./registry_filter.tsx";
import { UnusedNotice, UnusedSelect } from "./usage.tsx";

const ImportDialog = lazy(async () => (await import("./import.tsx")).ImportDialog);

export function Tags({ tags }: { tags: string }): JSX.Element {
  return (
    <>
      {splitTags(tags).map((tag) => (
        <span key={tag} class="tag">
          {tag}
        </span>
      ))}
    </>
  );
}

const clearSelection = (): void => setSelection(namespace.peek(), []);

/** Downloads the rows, or without rows the whole namespace. */
async function exportConfigs(rows?: ConfigSummary[]): Promise<void> {
  if (rows?.length === 0) return;
  const ns = namespace.peek();
  const { archive, isPartial } = await exportArchive(ns, rows);
  saveFile(`${namespaceName(ns)}.zip`, archive);
  if (isPartial) showWarning(t("exportPartial"));
}

function openClone(rows: ConfigSummary[]): void {
  setSelection(namespace.peek(), rows);
  navigate(href("compare", { only: "picked" }));
}

const quorumDenial = (): string | undefined => (hasQuorum.value ? undefined : t("needsQuorum"));
const hasCloneTarget = (): boolean =>
  cachedNamespaces.value.some(({ id }) => id !== namespace.value && can("w", { namespace: id, kind: "configs" }));

/** The server omits the MD5 for a user who may see only the masked view. */
const mayRead = (row: ConfigSummary): boolean => row.md5 !== null;

function cells(row: ConfigSummary, onDelete: () => void): JSX.Element[] {
  const writes = { isHidden: !row.mayWrite, deniedReason: quorumDenial() };
  const actions = [
    { label: t("history"), to: configHref(row, { tab: "history" }) },
    { label: t("navClients"), to: configHref(row, { tab: "clients" }), isHidden: !mayRead(row) },
    { label: t("grayStart"), to: configHref(row, { do: "gray" }), ...writes },
    { label: t("cloneTo"), onSelect: () => openClone([row]), isHidden: !mayRead(row) || !hasCloneTarget() },
    { label: t("exportConfigs"), onSelect: () => void exportConfigs([row]).catch(showError), isHidden: !mayRead(row) },
    { label: t("remove"), onSelect: onDelete, isDanger: true, ...writes },
  ];
  return [
    <a key="id" href={configHref(row)}>
      <span class="link mono">{row.id}</span>
      {configDraftKey(row) in drafts.value && <Badge tone="info">{t("draft")}</Badge>}
      {row.hasGray && <Badge tone="info">{t("gray")}</Badge>}
    </a>,
    <span key="group">{row.group}</span>,
    <span key="type" class="muted">
      {row.type}
    </span>,
    <span key="description" class="muted" title={row.description}>
      <Tags tags={row.tags} />
      {row.description}
    </span>,
    <span key="modified" class="muted" title={formatDateTime(row.modified)}>
      {formatRelativeTime(row.modified)}
    </span>,
    <span key="author" class="muted" title={row.user}>
      {author(row)}
    </span>,
    <RowActions key="actions" name={row.id} actions={actions} inline={0} />,
  ];
}

function rowSelection(filter: Filter, rows: Map<string, ConfigSummary>, total: number): RowSelection<ConfigSummary> {
  const ns = namespace.value;
  const toggleAll = () => {
    if (rows.size >= Math.min(total, MAX_PAGE_SIZE)) clearSelection();
    else findConfigs(filter, 0, MAX_PAGE_SIZE).then(({ items }) => setSelection(ns, items), showError);
  };
  return {
    nameOf: (row) => row.id,
    has: (row) => rows.has(qualifiedName(row)),
    toggle: (row) => toggleSelected(ns, row),
    count: rows.size,
    toggleAll,
  };
}

function SelectionActions({ rows, onDelete }: { rows: ConfigSummary[]; onDelete: () => void }): JSX.Element {
  const denial = rows.every((row) => row.mayWrite) ? quorumDenial() : t("selectionReadOnly");
  return (
    <div class="inline config-selection">
      <strong role="status">{t("picked", { n: rows.length })}</strong>
      {rows.length === MAX_PAGE_SIZE && <span class="muted">{t("cloneLimit", { n: MAX_PAGE_SIZE })}</span>}
      {rows.every(mayRead) && hasCloneTarget() && (
        <button type="button" class="button" onClick={() => openClone(rows)}>
          {t("cloneTo")}
        </button>
      )}
      {rows.every(mayRead) && (
        <button type="button" class="button" onClick={() => void exportConfigs(rows).catch(showError)}>
          {t("exportSelected")}
        </button>
      )}
      <button
        type="button"
        class="button danger-outline"
        disabled={denial !== undefined}
        title={denial}
        onClick={onDelete}
      >
        {t("remove")}
      </button>
      <button type="button" class="quiet square" aria-label={t("clearPicked")} onClick={clearSelection}>
        <Icon name="close" />
      </button>
    </div>
  );
}

const MAX_SUGGESTED_NAMESPACES = 6;

function EmptyNamespace({ mayWrite }: { mayWrite: boolean }): JSX.Element {
  useEffect(refreshNamespaces, []);
  const others = cachedNamespaces.value
    .filter(({ id, configs }) => configs > 0 && id !== namespace.value && can("m", { namespace: id, kind: "configs" }))
    .toSorted((a, b) => b.configs - a.configs)
    .slice(0, MAX_SUGGESTED_NAMESPACES);
  const text = t(others.length > 0 ? "configsElsewhere" : mayWrite ? "noConfigsText" : "noReadableConfigs");
  return (
    <EmptyState title={t("noConfigsIn", { namespace: namespaceName(namespace.value) })} text={text}>
      {others.map(({ id, configs }) => (
        <a key={id} class="button" href={href("configs", { ns: id })}>
          <NamespaceLabel id={id} /> <span class="muted">{formatNumber(configs)}</span>
        </a>
      ))}
    </EmptyState>
  );
}

export function ConfigsPage(): JSX.Element {
  const ns = namespace.value;
  const [total, setTotal] = useState<number | undefined>(undefined);
  const [generation, setGeneration] = useState(0);
  const [isImporting, setImporting] = useState(false);
  const [deleted, setDeleted] = useState<ConfigSummary[]>([]);
  const [basis, setBasis] = useState<UnusedBasis | undefined>(undefined);
  const sort = SORTS.find((it) => it === queryParam("sort")) ?? "name";
  const isReversed = queryParam("order") !== "";
  const [name, tag, unused] = [queryParam("q"), queryParam("tag"), queryParam("unused")];
  const filter = { namespace: ns, name, tag, unused, kind: shownKinds(), sort, isReversed };
  const [forcedPeriod, setForcedPeriod] = useState("");
  const isForced = forcedPeriod === unused;
  const isRefused = (it: UnusedBasis | undefined) => it?.isConclusive === false && !isForced;
  const registry = useQuery((signal) => findConfigs({ namespace: ns, kind: ONLY_REGISTRY }, 0, 1, signal), [ns]);
  const documents = registry.data?.total ?? 0;
  const isFiltered = name + tag + unused !== "";
  // Clicking the current sort column reverses the order.
  const sortBy = (by: string) =>
    updateQuery({ sort: by === "name" ? "" : by, order: by === sort && !isReversed ? "other" : "" });
  const selected = selection.value.namespace === ns ? selection.value.rows : new Map<string, ConfigSummary>();
  const listKey = JSON.stringify([filter, isForced]);
  useQuery((signal) => followList(filter, signal), [listKey, generation]);
  // Only the comparison page uses the selection after the user leaves the list.
  useEffect(() => () => void (page.peek() === "compare" || clearSelection()), []);
  useServerEvents(
    () => {
      setGeneration((it) => it + 1);
      registry.refetch();
    },
    ({ configs, again }) => again.includes("configs") || configs.some((it) => it.namespace === ns),
  );
  const mayWrite = can("w", { namespace: ns, kind: "configs" });
  const isExportTooLarge = isFiltered && (total ?? 0) > MAX_PAGE_SIZE;
  const exportListed = async () =>
    exportConfigs(isFiltered ? (await findConfigs(filter, 0, MAX_PAGE_SIZE)).items : undefined);
  const actions = (
    <>
      {can("r", { namespace: ns, kind: "configs" }) && (
        <button
          type="button"
          class="button"
          disabled={(!total && (isFiltered || documents === 0)) || isExportTooLarge}
          title={isExportTooLarge ? t("exportLimit", { n: MAX_PAGE_SIZE }) : undefined}
          onClick={() => void exportListed().catch(showError)}
        >
          {t(isFiltered ? "exportResults" : "exportAll")}
        </button>
      )}
      {mayWrite && (
        <>
          <button
            type="button"
            class="button"
            disabled={!hasQuorum.value}
            title={quorumDenial()}
            onClick={() => setImporting(true)}
          >
            {t("importConfigs")}
          </button>
          <a class="button primary" href={href("new")}>
            <Icon name="plus" />
            {t("newConfiguration")}
          </a>
        </>
      )}
    </>
  );
  const toolbar = (
    <>
      <Filters
        fields={[
          { name: "q", label: t("configNameFilter") },
          { name: "tag", label: t("tag") },
        ]}
      />
      {can("r", { namespace: ns, kind: "configs" }) && <UnusedSelect />}
      {documents > 0 && <RegistryCheckbox count={documents} />}
      {selected.size > 0 ? (
        <SelectionActions rows={[...selected.values()]} onDelete={() => setDeleted([...selected.values()])} />
      ) : (
        <span class="total">
          {total !== undefined && t(total === 1 ? "configCountOne" : "configCountMany", { n: total })}
        </span>
      )}
    </>
  );
  const noResults = (
    <NoRows text="" onClear={() => updateQuery({ q: "", tag: "", unused: "" })}>
      {filter.name !== "" && (
        <a class="button" href={href("search")} onClick={() => (searchText.value = filter.name)}>
          {t("searchContents")}
        </a>
      )}
    </NoRows>
  );
  return (
    <Page
      title={t("navConfigs")}
      badges={!hasQuorum.value && <Badge tone="warn">{t("possiblyStaleBadge")}</Badge>}
      description={t("configsDescription", { namespace: namespaceName(ns) })}
      actions={actions}
      toolbar={toolbar}
      isFilled
    >
      {isImporting && <ImportDialog namespace={ns} onClose={() => setImporting(false)} />}
      {deleted.length > 0 && (
        <DeleteDialog configs={deleted} onDeleted={clearSelection} onClose={() => setDeleted([])} />
      )}
      {basis && <UnusedNotice basis={basis} onForce={isRefused(basis) ? () => setForcedPeriod(unused) : undefined} />}
      <VirtualTable
        class="config-list"
        label={t("navConfigs")}
        columns={[
          { label: t("dataId"), sort: "id" },
          { label: t("group"), sort: "name" },
          { label: t("format") },
          { label: t("description") },
          { label: t("modifiedAt"), sort: "time", isDescending: true },
          { label: t("modifiedBy"), sort: "user" },
          { label: t("actions") },
        ]}
        sort={sort}
        isReversed={isReversed}
        onSort={sortBy}
        picking={rowSelection(filter, selected, total ?? 0)}
        listKey={listKey}
        generation={generation}
        find={async (index, size, signal) => {
          const found = await findConfigs(filter, index, size, signal);
          setBasis(found.unused);
          return isRefused(found.unused) ? { total: 0, items: [] } : found;
        }}
        row={(row) => cells(row, () => setDeleted([row]))}
        onFound={setTotal}
        empty={isRefused(basis) ? <></> : isFiltered ? noResults : <EmptyNamespace mayWrite={mayWrite} />}
      />
    </Page>
  );
}
