// The Changes page: the user's drafts, and recent config changes that can be undone.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Change, listHistory } from "../../api/history.ts";
import { REGISTRY_PAGES } from "../../api/kinds.ts";
import { Filters } from "../../components/filters.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel, namespaceName } from "../../components/namespace.tsx";
import { Card, Page } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { displayName } from "../../display_name.ts";
import { usePagedQuery, useServerEvents } from "../../hooks/query.ts";
import { formatDateTime, formatDay, formatTime, t } from "../../i18n.ts";
import { can, hasAiRegistry } from "../../permissions.ts";
import { href, namespace, queryParam, updateQuery } from "../../router.ts";
import { hasQuorum } from "../../status.ts";
import { Drafts } from "./draft_list.tsx";
import { ChangeRollout, OperationBadges } from "./history.tsx";
import { configHref } from "./links.ts";
import { QueryCheckbox } from "./query_checkbox.tsx";
import { RollbackRecovery } from "./redelivery.tsx";
import { RegistryCheckbox, shownKinds } from "./registry_filter.tsx";
import { RequestedUndo, UndoDialog, undoLabel } from "./rollback.tsx";
import { TouchedKeys } from "./touched_keys.tsx";

const COLUMNS = ["changeTime", "dataId", "namespace", "changeOperation", "changeRevision", "changeAuthor"] as const;

/** Links to the MCP server or agent that a changed document belongs to, or else to the config's history. */
function ChangeLink({ change }: { change: Change }): JSX.Element {
  const { namespace: ns, registryName: name } = change;
  const pages = hasAiRegistry() ? REGISTRY_PAGES[change.kind] : undefined;
  const registryHref =
    pages &&
    (name === undefined || change.operation === "deleted"
      ? href(pages.list, { ns })
      : href(pages.detail, { ns, name }));
  const to = registryHref ?? configHref(change, { tab: "history", v: String(change.number) });
  return (
    <a class="link mono" href={to} title={name && change.id}>
      {name ?? change.id}
    </a>
  );
}

function Row({ change, onUndo }: { change: Change; onUndo: () => void }): JSX.Element {
  const undo = {
    label: undoLabel(change),
    onSelect: onUndo,
    isDanger: change.operation === "created",
    isHidden: change.isGray || !can("w", { namespace: change.namespace, kind: "configs" }),
    deniedReason: hasQuorum.value ? undefined : t("needsQuorum"),
  };
  return (
    <tr>
      <td class="muted nowrap" title={formatDateTime(change.time)}>
        {formatTime(change.time)}
      </td>
      <td class="grow">
        <ChangeLink change={change} /> <span class="muted">{change.group}</span>
        {change.note !== "" && <div class="change-note">{change.note}</div>}
        <TouchedKeys change={change} max={5} />
      </td>
      <td>
        <NamespaceLabel id={change.namespace} />
      </td>
      <td>
        <OperationBadges change={change} />
      </td>
      <td class="mono muted" data-label={t("changeRevision")}>
        {change.revision}
      </td>
      <td title={change.user}>
        {displayName(change.user)} <span class="mono muted">{change.address}</span>
        {change.rollout && (
          <span class="cell-note">
            <ChangeRollout change={change} />
          </span>
        )}
      </td>
      <td class="actions">
        <RowActions name={change.id} actions={[undo]} inline={undo.isDanger ? 0 : 1} />
      </td>
    </tr>
  );
}

function Days({ changes, onUndo }: { changes: Change[]; onUndo: (change: Change) => void }): JSX.Element {
  const day = ([name, ofDay]: [string, Change[]]) => (
    <Card key={name} title={name} isFlush>
      <table class="change-table">
        <thead>
          <tr>
            {COLUMNS.map((it) => (
              <th key={it}>{t(it)}</th>
            ))}
            <th>
              <span class="sr-only">{t("actions")}</span>
            </th>
          </tr>
        </thead>
        <tbody>
          {ofDay.map((it) => (
            <Row key={it.number} change={it} onUndo={() => onUndo(it)} />
          ))}
        </tbody>
      </table>
    </Card>
  );
  return <>{[...Map.groupBy(changes, (it) => formatDay(it.time))].map(day)}</>;
}

export function ChangesPage(): JSX.Element {
  const [undone, setUndone] = useState<Change | undefined>(undefined);
  const isEverywhere = queryParam("all") !== "";
  const filter = {
    namespace: isEverywhere ? undefined : namespace.value,
    name: queryParam("q") || undefined,
    kind: shownKinds(),
    isRemoved: queryParam("removed") !== "",
  };
  const list = usePagedQuery(
    (after, signal) => listHistory({ ...filter, keys: true }, after, signal),
    (it) => it.number,
    [JSON.stringify(filter)],
  );
  useServerEvents(
    list.refetch,
    ({ configs, again }) =>
      again.includes("configs") || configs.some((it) => isEverywhere || it.namespace === filter.namespace),
  );
  const isFiltered = filter.name !== undefined || filter.isRemoved;
  const title = isEverywhere ? t("noChanges") : t("noChangesIn", { namespace: namespaceName(namespace.value) });
  const empty = (
    <EmptyState title={isFiltered ? undefined : title} text={t(isFiltered ? "nothingFound" : "noChangesText")}>
      {!isEverywhere && (
        <button type="button" class="button" onClick={() => updateQuery({ all: "1" })}>
          {t("showAllNamespaces")}
        </button>
      )}
    </EmptyState>
  );
  return (
    <Page title={t("navChanges")} description={t("changesDescription")}>
      <RollbackRecovery />
      <Drafts />
      <div class="toolbar">
        <Filters fields={[{ name: "q", label: t("configNameFilter") }]} />
        <QueryCheckbox name="all" label={t("allNamespaces")} />
        <QueryCheckbox name="removed" label={t("deletedOnly")} />
        <RegistryCheckbox />
      </div>
      <LoadState query={list}>
        {(all) => (all.length === 0 ? empty : <Days changes={all} onUndo={setUndone} />)}
      </LoadState>
      {list.more !== undefined && (
        <button type="button" class="button" disabled={list.isLoading} onClick={list.more}>
          {t("loadOlder")}
        </button>
      )}
      {undone && <UndoDialog revision={undone.revision} change={undone} onClose={() => setUndone(undefined)} />}
      <RequestedUndo />
    </Page>
  );
}
