// The list page that MCP servers and agents share.

import type { ComponentType, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import type { AiKey, WirePage } from "../../api/ai_registry.ts";
import type { Page as ListPage } from "../../api/configs.ts";
import { Alert } from "../../components/alert.tsx";
import { Filters } from "../../components/filters.tsx";
import type { IconName } from "../../components/icon.tsx";
import { Page } from "../../components/page.tsx";
import { NoRows, VirtualTable } from "../../components/virtual_table.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { useServerEvents } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { namespace, queryParam, updateQuery } from "../../router.ts";

/** A user with only `ai/` permissions receives no config events. */
export const REGISTRY_POLL_INTERVAL_MS = 15_000;
/** Endpoints can be in services whose events the user does not receive. */
export const ENDPOINT_POLL_INTERVAL_MS = 3000;

/** Calls `refetch` when a version index in `group` changes. */
export function useIndexEvents(group: string, refetch: () => void): void {
  useServerEvents(
    refetch,
    ({ configs, again }) =>
      again.includes("configs") ||
      again.includes("access") ||
      configs.some((it) => it.group === group && it.namespace === namespace.peek()),
  );
}

type Found<T> = ListPage<T> & Pick<WirePage, "ignored">;

interface RegistryListProps<T> {
  title: string;
  description: string;
  icon: IconName;
  indexGroup: string;
  columns: readonly string[];
  /** The key's name is the search text. */
  find: (filter: AiKey, page: number, size: number, signal: AbortSignal) => Promise<Found<T>>;
  row: (item: T) => JSX.Element[];
  countLabel: (total: number) => string;
  empty: { title: string; text: string };
  createLabel: string;
  CreateDialog: ComponentType<{ namespace: string; onClose: () => void }>;
}

export function RegistryList<T>(props: RegistryListProps<T>): JSX.Element {
  const { title, createLabel, CreateDialog } = props;
  const [total, setTotal] = useState<number | undefined>(undefined);
  const [ignored, setIgnored] = useState<NonNullable<WirePage["ignored"]>>([]);
  const [generation, setGeneration] = useState(0);
  const [isCreating, setCreating] = useState(false);
  const filter = { namespace: namespace.value, name: queryParam("q") };
  const refetch = () => setGeneration((it) => it + 1);
  useIndexEvents(props.indexGroup, refetch);
  useEffect(() => {
    const timer = setInterval(() => document.hidden || refetch(), REGISTRY_POLL_INTERVAL_MS);
    return () => clearInterval(timer);
  }, []);
  const find = async (page: number, size: number, signal: AbortSignal) => {
    const found = await props.find(filter, page, size, signal);
    setIgnored(found.ignored ?? []);
    return found;
  };
  return (
    <Page
      title={title}
      description={props.description}
      actions={
        can("w", { namespace: filter.namespace, kind: "ai" }) && (
          <WriteButton label={createLabel} icon="plus" variant="primary" onClick={() => setCreating(true)} />
        )
      }
      toolbar={
        <>
          <Filters fields={[{ name: "q", label: t("aiFindByName") }]} />
          <span class="total">{total !== undefined && props.countLabel(total)}</span>
        </>
      }
      isFilled
    >
      {isCreating && <CreateDialog namespace={filter.namespace} onClose={() => setCreating(false)} />}
      {ignored.length > 0 && (
        <Alert tone="warn">
          <details class="disclosure">
            <summary>{t("aiIgnored", { n: ignored.length, group: props.indexGroup })}</summary>
            <ul class="names">
              {ignored.map(({ dataId, reason }) => (
                <li key={dataId}>
                  <code>{dataId}</code> {reason}
                </li>
              ))}
            </ul>
          </details>
        </Alert>
      )}
      <VirtualTable
        class="registry"
        label={title}
        columns={props.columns.map((label) => ({ label }))}
        listKey={JSON.stringify(filter)}
        generation={generation}
        find={find}
        row={props.row}
        onFound={setTotal}
        empty={
          <NoRows
            icon={props.icon}
            {...props.empty}
            onClear={filter.name === "" ? undefined : () => updateQuery({ q: "" })}
          />
        }
      />
    </Page>
  );
}
