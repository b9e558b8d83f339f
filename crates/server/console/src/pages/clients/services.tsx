// What callers receive from the services that an application registers.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isNotFound } from "../../api/client.ts";
import type { Client, ItemName } from "../../api/clients.ts";
import { isAboutService, type ProblemReport } from "../../api/problems.ts";
import { type InstanceList, listInstances } from "../../api/services.ts";
import { Status } from "../../components/badge.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel } from "../../components/namespace.tsx";
import { Card } from "../../components/page.tsx";
import { Table } from "../../components/table.tsx";
import { type Query, usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { instanceAddress, instanceId } from "../naming/instance_address.ts";
import { describeProblems, InstanceStatus, ServiceStatusLabel } from "../naming/status.tsx";
import { ProblemRow } from "../overview/problems.tsx";
import { itemHref } from "./closest_match.tsx";
import { fullName } from "./findings.ts";
import { POLL_INTERVAL_MS } from "./results.tsx";

const COLUMNS = ["name", "namespace", "state", "clientRegisteredAddresses"] as const;
/** Each service costs a request, and a Dubbo provider can register hundreds. */
const COLLAPSED_ROWS = 10;
const MAX_INSTANCES = 20;

/** Returns `null` for a service that was retired, or whose registration was denied. */
const findInstances = (service: ItemName, signal: AbortSignal): Promise<InstanceList | null> =>
  listInstances(service, {}, signal, MAX_INSTANCES).catch((error: unknown) => {
    if (isNotFound(error)) return null;
    throw error;
  });

function ServiceState({ list }: { list: InstanceList | null }): JSX.Element {
  if (list === null) return <Status>{t("itemStatus_absent")}</Status>;
  return (
    <>
      <ServiceStatusLabel service={list.service} />
      <small class="cell-note">{describeProblems(list.service)}</small>
    </>
  );
}

function ServiceRow({ service }: { service: ItemName }): JSX.Element {
  const query = useQuery((signal) => findInstances(service, signal), []);
  usePolling(POLL_INTERVAL_MS, query);
  const { items = [], total = 0 } = query.data ?? {};
  return (
    <tr>
      <td class="mono">
        <a class="link" href={itemHref(service)}>
          {service.name}
        </a>
      </td>
      <td class="muted">
        <NamespaceLabel id={service.namespace} /> · {service.group}
      </td>
      <td>
        <LoadState query={query}>{(list) => <ServiceState list={list} />}</LoadState>
      </td>
      <td class="grow">
        {query.data && total === 0 && <span class="muted">{t("noInstances")}</span>}
        {items.map((it) => (
          <div key={instanceId(it)} class="inline">
            <span class="mono">{instanceAddress(it)}</span> <InstanceStatus instance={it} />
          </div>
        ))}
        {total > items.length && <small class="cell-note">{t("showingOf", { shown: items.length, total })}</small>}
      </td>
    </tr>
  );
}

interface ServicesCardProps {
  clients: Client[];
  problems: Query<ProblemReport>;
}

export function ServicesCard({ clients, problems }: ServicesCardProps): JSX.Element | null {
  const [limit, setLimit] = useState(COLLAPSED_ROWS);
  // An item with a suggestion is in a wrong namespace, which the user may be unable to read.
  const items = clients.flatMap((it) => it.items ?? []).filter((it) => it.relation === "registers" && !it.suggestion);
  const problemsOf = (service: ItemName) => problems.data?.problems.filter((it) => isAboutService(it, service)) ?? [];
  const services = [...new Map(items.map((it) => [fullName(it), it])).values()].toSorted(
    (a, b) => problemsOf(b).length - problemsOf(a).length || fullName(a).localeCompare(fullName(b)),
  );
  if (services.length === 0) return null;
  const shown = services.slice(0, limit);
  const showAll = services.length > limit && (
    <button type="button" class="button small" onClick={() => setLimit(Infinity)}>
      {t("problemsShowAll", { n: services.length })}
    </button>
  );
  return (
    <Card title={t("navServices")} description={t("clientServicesText")} actions={showAll} isFlush>
      <Table class="clients client-items" label={t("navServices")} columns={COLUMNS}>
        {shown.map((it) => (
          <ServiceRow key={fullName(it)} service={it} />
        ))}
      </Table>
      <LoadState query={problems}>
        {() => (
          <ul class="problem-list">
            {shown.flatMap(problemsOf).map((it) => (
              <ProblemRow key={it.summary} problems={[it]} />
            ))}
          </ul>
        )}
      </LoadState>
    </Card>
  );
}
