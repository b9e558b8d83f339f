// The applications of all nodes, those with problems or crashes first.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Application, type Client, type ClientList, type ClientQuery, isRevocation } from "../../api/clients.ts";
import { Alert } from "../../components/alert.tsx";
import { ApplicationLink } from "../../components/application.tsx";
import { Status } from "../../components/badge.tsx";
import { Filters } from "../../components/filters.tsx";
import { NamespaceLabels } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Table } from "../../components/table.tsx";
import { formatNumber, t } from "../../i18n.ts";
import { queryParam, scope, updateQuery } from "../../router.ts";
import { QueryCheckbox, ScopeCheckbox } from "../config/query_checkbox.tsx";
import { findingCause } from "./findings.ts";
import { ClientResults, PAGE_SIZE, Pager } from "./results.tsx";

const COLUMNS = ["application", "namespace", "navClients", "clientSdk", "state"] as const;

const isQuiet = ({ withProblems, crashes }: Application): boolean => withProblems + crashes === 0;

function Row({ application, members }: { application: Application; members: Client[] }): JSX.Element {
  const { name, nameSource, namespaces, clients, connected, withProblems, crashes, sdks } = application;
  const findings = members.flatMap((it) => it.findings);
  const revocation = findings.find(isRevocation);
  const finding = revocation ?? findings[0];
  // The finding expires after a few minutes, but the application is locked out until a client connects again.
  const isRevoked = revocation !== undefined || (connected === 0 && members.some((it) => isRevocation(it.end)));
  return (
    <tr>
      <td>
        <ApplicationLink name={name} source={nameSource} />
      </td>
      <td>
        <NamespaceLabels ids={namespaces} />
      </td>
      <td data-label={t("navClients")}>{formatNumber(clients)}</td>
      <td class="muted">{sdks.filter(Boolean).join(", ") || undefined}</td>
      <td class="grow">
        <span class="inline">
          {isRevoked && <Status tone="bad">{t("clientRevoked")}</Status>}
          {withProblems > 0 && (
            <Status tone={isRevoked ? "bad" : "warn"}>{t("clientsWithProblems", { n: withProblems })}</Status>
          )}
          {crashes > 0 && <Status tone="bad">{t("clientCrashes", { n: crashes })}</Status>}
          {isQuiet(application) && !isRevoked && (
            <Status tone={connected > 0 ? "good" : "neutral"}>{t("clientsConnected", { n: connected })}</Status>
          )}
        </span>
        {finding && <small class="cell-note">{findingCause(finding)}</small>}
      </td>
    </tr>
  );
}

function Applications({ filter }: { filter: ClientQuery }): JSX.Element {
  const [skip, setSkip] = useState(0);
  const render = ({ applications, clients, sdks, total, withProblems }: ClientList) => {
    if (total === 0) return <EmptyState icon="search" title={t("noClients")} text={t("noClientsText")} />;
    if (applications === undefined) return <Alert tone="warn">{t("applicationsUnsupported")}</Alert>;
    const sorted = applications.toSorted((a, b) => Number(isQuiet(a)) - Number(isQuiet(b)));
    const byApplication = Map.groupBy(clients, (it) => it.application);
    return (
      <>
        <div class="inline">
          <p class="muted">{t("clientsSummary", { applications: applications.length, total, n: withProblems })}</p>
          {Object.entries(sdks ?? {}).map(
            ([sdk, count]) =>
              sdk && (
                <button key={sdk} type="button" class="button small" onClick={() => updateQuery({ sdk })}>
                  {sdk} <span class="muted">× {formatNumber(count)}</span>
                </button>
              ),
          )}
        </div>
        <Table class="clients" label={t("navClients")} columns={COLUMNS}>
          {sorted.slice(skip, skip + PAGE_SIZE).map((it) => (
            <Row key={it.name} application={it} members={byApplication.get(it.name) ?? []} />
          ))}
        </Table>
        <Pager skip={skip} total={applications.length} onChange={setSkip} />
      </>
    );
  };
  return <ClientResults params={{ ...filter, summary: true }}>{render}</ClientResults>;
}

export function ClientsPage(): JSX.Element {
  const problems = queryParam("problems") !== "";
  const filter = { q: queryParam("q"), sdk: queryParam("sdk"), problems, namespace: scope.value };
  const fields = [
    { name: "q", label: t("clientSearch") },
    { name: "sdk", label: t("clientSdkFilter") },
  ];
  const toolbar = (
    <>
      <Filters fields={fields} />
      <QueryCheckbox name="problems" label={t("clientsOnlyProblems")} />
      <ScopeCheckbox />
    </>
  );
  return (
    <Page title={t("navClients")} description={t("clientsDescription")} toolbar={toolbar}>
      <Applications key={JSON.stringify(filter)} filter={filter} />
    </Page>
  );
}
