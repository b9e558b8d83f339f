// A service's instance table, with filters and actions for one or several instances.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Instance, InstanceList, ServiceKey } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { AddressLink } from "../../components/application.tsx";
import { Filter } from "../../components/filters.tsx";
import { KeyValueTags } from "../../components/key_value_editor.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { NoRows, RowCheckbox } from "../../components/virtual_table.tsx";
import { writeAction, WriteButton } from "../../components/write_controls.tsx";
import type { Query } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { queryParam, updateQuery } from "../../router.ts";
import { addressFilter } from "../../search_text.ts";
import { useInstanceActions } from "./instance_actions.tsx";
import { instanceAddress, instanceId } from "./instance_address.ts";
import { hasOverrides } from "./overrides.ts";
import { InstanceStatus } from "./status.tsx";

const COLUMNS = ["address", "state", "weight", "instanceCluster", "metadata"] as const;

export function Instances({ serviceKey, query }: { serviceKey: ServiceKey; query: Query<InstanceList> }): JSX.Element {
  const [selectedIds, setSelectedIds] = useState<ReadonlySet<string>>(new Set());
  const { setOnline, edit, clearOverrides, deregister, markHealthy, dialogs } = useInstanceActions(serviceKey, query);
  const mayWrite = query.data?.service.mayWrite !== false;
  // Bulk actions never apply to instances that the filter hides.
  const selected = query.data?.items.filter((it) => selectedIds.has(instanceId(it))) ?? [];
  const overridden = selected.filter(hasOverrides);
  const toggle = (id: string) => {
    const next = new Set(selectedIds);
    if (!next.delete(id)) next.add(id);
    setSelectedIds(next);
  };
  const rowActions = (it: Instance) => [
    {
      label: t(it.isEnabled ? "takeOffline" : "bringOnline"),
      onSelect: (event: MouseEvent) => setOnline(event, [it], !it.isEnabled),
    },
    { label: t("edit"), onSelect: () => edit([it]) },
    {
      label: t("clearOverrides"),
      isHidden: !hasOverrides(it),
      onSelect: (event: MouseEvent) => clearOverrides(event, [it]),
    },
    {
      label: t("markHealthy"),
      isHidden: it.unhealthy?.reason !== "set_manually",
      onSelect: (event: MouseEvent) => markHealthy(event, it),
    },
    // A running client would register its ephemeral instance again.
    {
      label: t("deregister"),
      isDanger: true,
      isHidden: it.isEphemeral,
      onSelect: (event: MouseEvent) => deregister(event, it),
    },
  ];
  const renderRow = (it: Instance) => {
    const [id, address] = [instanceId(it), instanceAddress(it)];
    return (
      <tr key={id} class={it.isEnabled ? "" : "dimmed"}>
        {mayWrite && (
          <td class="select-cell">
            <RowCheckbox name={address} isPicked={selectedIds.has(id)} onToggle={() => toggle(id)} />
          </td>
        )}
        <td class="mono">{it.isEphemeral ? <AddressLink address={address} id={it.ip} /> : address}</td>
        <td>
          <InstanceStatus instance={it} />
        </td>
        <td data-label={t("weight")}>{it.weight}</td>
        <td data-label={t("instanceCluster")}>{it.cluster}</td>
        <td class="grow">
          <KeyValueTags entries={it.metadata} />
        </td>
        {mayWrite && (
          <td class="actions">
            <RowActions name={address} actions={rowActions(it).map(writeAction)} inline={2} />
          </td>
        )}
      </tr>
    );
  };
  const renderTable = ({ total, items, service }: InstanceList) => {
    if (items.length === 0) {
      const clear =
        service.instances !== 0 ? () => updateQuery({ address: "", searched: "", metadata: "" }) : undefined;
      const hint = t(service.isEphemeral ? "noInstancesHint" : "noPersistentInstancesHint");
      return <NoRows icon="service" title={t("noInstances")} text={hint} onClear={clear} />;
    }
    const hasAll = selected.length === items.length;
    const toggleAll = () => setSelectedIds(new Set(hasAll ? [] : items.map(instanceId)));
    return (
      <>
        {total > items.length && <Alert>{t("firstOfTotal", { n: items.length, total })}</Alert>}
        <table class="instances">
          <thead>
            <tr>
              {mayWrite && (
                <th class="select-cell">
                  <RowCheckbox name={t("pickAll")} isPicked={hasAll} onToggle={toggleAll} />
                </th>
              )}
              {COLUMNS.map((it) => (
                <th key={it}>{t(it)}</th>
              ))}
              {mayWrite && <th>{t("actions")}</th>}
            </tr>
          </thead>
          <tbody>{items.map(renderRow)}</tbody>
        </table>
      </>
    );
  };
  return (
    <>
      <div class="toolbar">
        <search class="filters">
          <Filter
            value={addressFilter()}
            label={t("instanceAddress")}
            isFirst
            onChange={(address) => updateQuery({ address, searched: "" })}
          />
          <Filter
            value={queryParam("metadata")}
            label={t("metadataFilter")}
            isFirst={false}
            onChange={(metadata) => updateQuery({ metadata })}
          />
        </search>
        {mayWrite && selected.length > 0 && (
          <div class="inline bulk-instance-actions">
            <span role="status">{t("picked", { n: selected.length })}</span>
            <WriteButton label={t("bringOnline")} onClick={(event) => setOnline(event, selected, true)} />
            <WriteButton label={t("takeOffline")} onClick={(event) => setOnline(event, selected, false)} />
            <WriteButton label={t("edit")} onClick={() => edit(selected)} />
            {overridden.length > 0 && (
              <WriteButton label={t("clearOverrides")} onClick={(event) => clearOverrides(event, overridden)} />
            )}
          </div>
        )}
      </div>
      <LoadState query={query}>{renderTable}</LoadState>
      {dialogs}
    </>
  );
}
