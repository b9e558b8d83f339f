// A service's instance table, with actions for one or several instances.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import {
  type Instance,
  listInstances,
  type InstanceOverride,
  type ServiceKey,
  updateInstances,
} from "../../api/services.ts";
import type { Page } from "../../api/configs.ts";
import { type Query, useSerialActions } from "../../hooks/query.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Filters } from "../../components/filters.tsx";
import { RowCheckbox } from "../../components/virtual_table.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { showToast } from "../../components/toast.tsx";
import { t } from "../../i18n.ts";
import { EditInstancesDialog } from "./edit_instances.tsx";

const addressOf = ({ ip, port }: Instance): string => (ip.includes(":") ? `[${ip}]:${port}` : `${ip}:${port}`);
const idOf = (it: Instance): string => `${it.cluster} ${addressOf(it)}`;

const receivesTraffic = ({ isEnabled, isHealthy, weight }: Instance): boolean => isEnabled && isHealthy && weight > 0;

/** Returns whether these instances include all that currently receive traffic, based on a fresh read. */
async function areLastHealthy(serviceKey: ServiceKey, instances: Instance[]): Promise<boolean> {
  const { total, items } = await listInstances(serviceKey, "");
  const taken = new Set(instances.map(idOf));
  const serving = items.filter(receivesTraffic);
  // Unhealthy instances are listed first, so a truncated list may omit healthy ones.
  return total === items.length && serving.length > 0 && serving.every((it) => taken.has(idOf(it)));
}

function Metadata({ metadata }: { metadata: Record<string, string> }): JSX.Element {
  return (
    <>
      {Object.entries(metadata).map(([name, value]) => (
        <span key={name} class="tag">
          {name}={value}
        </span>
      ))}
    </>
  );
}

interface ListProps {
  serviceKey: ServiceKey;
  all: Instance[];
  query: Query<Page<Instance>>;
  mayWrite: boolean;
}

function List({ serviceKey, all, query, mayWrite }: ListProps): JSX.Element {
  const [edited, setEdited] = useState<Instance[]>([]);
  const [pending, setPending] = useState<{ instances: Instance[]; said: InstanceOverride } | undefined>(undefined);
  const [picked, setPicked] = useState<ReadonlySet<string>>(new Set());
  const { isBusy, act } = useSerialActions(query);
  const chosen = all.filter((it) => picked.has(idOf(it)));
  const set = async (instances: Instance[], override: InstanceOverride) => {
    await updateInstances(serviceKey, instances, override);
    query.refetch();
    showToast(t("saved"));
  };
  /** Applies the override, but asks for confirmation if no instance would receive traffic afterward. */
  const setSafely = async (instances: Instance[], override: InstanceOverride) => {
    const isTaken = override.isEnabled === false || override.weight === 0;
    if (!isTaken || !(await areLastHealthy(serviceKey, instances))) return set(instances, override);
    setPending({ instances, said: override });
    query.refetch();
  };
  const enable = (event: MouseEvent, instances: Instance[], isEnabled: boolean) =>
    act(event, () => setSafely(instances, { isEnabled }));
  const toggle = (id: string) => {
    const next = new Set(picked);
    if (!next.delete(id)) next.add(id);
    setPicked(next);
  };
  const hasAll = chosen.length === all.length;
  const row = (it: Instance) => (
    <tr key={idOf(it)} class={it.isEnabled ? "" : "dimmed"}>
      {mayWrite && (
        <td class="select-cell">
          <RowCheckbox name={addressOf(it)} isPicked={picked.has(idOf(it))} onToggle={() => toggle(idOf(it))} />
        </td>
      )}
      <td class="mono">{addressOf(it)}</td>
      <td>
        <span class={it.isHealthy ? "dot good" : "dot bad"}>{t(it.isHealthy ? "healthy" : "unhealthy")}</span>
        {!it.isEnabled && <span class="badge warn">{t("disabled")}</span>}
      </td>
      <td data-label={t("weight")}>{it.weight}</td>
      <td data-label={t("inCluster")}>{it.cluster}</td>
      <td data-label={t("kind")} class="muted">
        {t(it.isEphemeral ? "ephemeral" : "persistent")}
      </td>
      <td class="grow">
        <Metadata metadata={it.metadata} />
      </td>
      {mayWrite && (
        <td class="actions">
          <button
            type="button"
            class="quiet"
            aria-disabled={isBusy}
            onClick={(event) => enable(event, [it], !it.isEnabled)}
          >
            {t(it.isEnabled ? "disable" : "enable")}
          </button>
          <button type="button" class="quiet" onClick={() => setEdited([it])}>
            {t("edit")}
          </button>
        </td>
      )}
    </tr>
  );
  return (
    <>
      {chosen.length > 0 && (
        <div class="selection-bar">
          <b role="status">{t("picked", { n: chosen.length })}</b>
          {([true, false] as const).map((isEnabled) => (
            <button
              key={String(isEnabled)}
              type="button"
              class="button"
              aria-disabled={isBusy}
              onClick={(event) => enable(event, chosen, isEnabled)}
            >
              {t(isEnabled ? "enable" : "disable")}
            </button>
          ))}
          <button type="button" class="button" onClick={() => setEdited(chosen)}>
            {t("edit")}
          </button>
        </div>
      )}
      <table class="instances">
        <thead>
          <tr>
            {mayWrite && (
              <th class="select-cell">
                <RowCheckbox
                  name={t("pickAll")}
                  isPicked={hasAll}
                  onToggle={() => setPicked(new Set(hasAll ? [] : all.map(idOf)))}
                />
              </th>
            )}
            {(["address", "state", "weight", "inCluster", "kind", "metadata"] as const).map((it) => (
              <th key={it}>{t(it)}</th>
            ))}
            {mayWrite && <th>{t("actions")}</th>}
          </tr>
        </thead>
        <tbody>{all.map(row)}</tbody>
      </table>
      {edited.length > 0 && (
        <EditInstancesDialog
          instances={edited}
          title={edited.map(addressOf).join(", ")}
          onSave={(override) => setSafely(edited, override)}
          onClose={() => setEdited([])}
        />
      )}
      {pending !== undefined && (
        <FormDialog
          title={t(pending.said.isEnabled === false ? "disable" : "edit")}
          action={t(pending.said.isEnabled === false ? "disable" : "save")}
          isDangerous
          onDone={() => set(pending.instances, pending.said)}
          onClose={() => setPending(undefined)}
        >
          <p>{t("lastHealthy", { name: pending.instances.filter(receivesTraffic).map(addressOf).join(", ") })}</p>
        </FormDialog>
      )}
    </>
  );
}

export function Instances({ serviceKey, query, mayWrite }: Omit<ListProps, "all">): JSX.Element {
  return (
    <LoadState query={query}>
      {({ total, items }) => (
        <div class="sheet">
          {total > items.length && (
            <p class="alert warn">
              {t("count", { n: total })} · {t("firstOnes", { n: items.length })}
            </p>
          )}
          <Filters fields={[{ name: "address", label: t("address") }]} />
          {items.length === 0 ? (
            <EmptyState text={t("noInstances")} />
          ) : (
            <List serviceKey={serviceKey} all={items} query={query} mayWrite={mayWrite} />
          )}
        </div>
      )}
    </LoadState>
  );
}
