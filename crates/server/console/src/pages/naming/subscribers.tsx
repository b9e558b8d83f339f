// The callers and the dependencies of a service.

import type { JSX } from "preact";

import type { ServiceKey } from "../../api/services.ts";
import { type CallersReport, type Dependency, getCallers } from "../../api/usage.ts";
import { Alert } from "../../components/alert.tsx";
import { Status } from "../../components/badge.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel } from "../../components/namespace.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Table } from "../../components/table.tsx";
import { RelativeTime } from "../../components/time.tsx";
import { CLIENT_COLUMNS, ClientRow, observationText, readerKey } from "../../components/usage.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { CallGraph, dependencyHref, dependencyTone } from "./call_graph.tsx";

const POLL_INTERVAL_MS = 10_000;

function DependencyTable({ dependencies }: { dependencies: Dependency[] }): JSX.Element {
  return (
    <Table label={t("usageDependsOn")} columns={["service", "namespace", "group", "state", "usageLastSeen"]}>
      {dependencies.map((it) => (
        <tr key={dependencyHref(it)}>
          <td>
            <a class="link" href={dependencyHref(it)}>
              {it.name}
            </a>
          </td>
          <td>
            <NamespaceLabel id={it.namespace} />
          </td>
          <td>{it.group}</td>
          <td>
            <Status tone={dependencyTone(it)}>
              {it.status === null ? t("serviceNotFound") : t(`serviceStatus_${it.status}`)}
            </Status>
          </td>
          <td>
            <RelativeTime ms={it.lastSeen} />
          </td>
        </tr>
      ))}
    </Table>
  );
}

function Report({ name, report }: { name: string; report: CallersReport }): JSX.Element {
  const { total, callers, dependencies, isCut, silentNodes } = report;
  return (
    <>
      <IncompleteResults unreachableNodes={silentNodes} />
      {total + dependencies.length > 0 ? (
        <CallGraph name={name} report={report} />
      ) : (
        <EmptyState icon="listeners" title={t("noSubscribers")} text={t("noSubscribersHint")} />
      )}
      <p class="muted">
        {observationText(report)} {isCut && t("usageCut")}
      </p>
      {dependencies.length > 0 && (
        <section class="stack">
          <h2>{t("usageDependsOn")}</h2>
          <DependencyTable dependencies={dependencies} />
        </section>
      )}
      {total > 0 && (
        <section class="stack">
          <h2>{t("usageCalledBy")}</h2>
          {total > callers.length && <Alert>{t("subscribersTruncated", { n: callers.length, total })}</Alert>}
          <Table label={t("usageCalledBy")} columns={[...CLIENT_COLUMNS, "usageLastSeen"]}>
            {callers.map((it) => (
              <ClientRow key={readerKey(it)} client={it}>
                {it.isSubscribed ? (
                  <Status tone="good">{t("usageSubscribed")}</Status>
                ) : (
                  <RelativeTime ms={it.lastSeen} />
                )}
              </ClientRow>
            ))}
          </Table>
        </section>
      )}
    </>
  );
}

export function Subscribers({ serviceKey }: { serviceKey: ServiceKey }): JSX.Element {
  const query = useQuery((signal) => getCallers(serviceKey, signal), []);
  usePolling(POLL_INTERVAL_MS, query);
  return <LoadState query={query}>{(report) => <Report name={serviceKey.name} report={report} />}</LoadState>;
}
