// The list of the clients of all nodes and namespaces, those with problems first.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Client, ClientList } from "../../api/clients.ts";
import { Status } from "../../components/badge.tsx";
import { Filters } from "../../components/filters.tsx";
import { Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { displayName } from "../../display_name.ts";
import { formatNumber, formatRelativeTime, t } from "../../i18n.ts";
import { href, queryParam } from "../../router.ts";
import { QueryCheckbox } from "../config/query_checkbox.tsx";
import { findingCause } from "./findings.ts";
import { clientName, ClientResults, nameOrigin } from "./results.tsx";

const PAGE_SIZE = 100;
const COLUMNS = ["application", "address", "auditUser", "clientSdk", "clientConfigs", "clientServices", "state"] as const;

function ClientStatus({ findings: [first], problems, isConnected, lastSeenMs }: Client): JSX.Element {
  if (first !== undefined) {
    return (
      <>
        <Status tone="bad">{t(problems === 1 ? "clientOneProblem" : "clientProblems", { n: problems })}</Status>
        <small class="cell-note">{findingCause(first)}</small>
      </>
    );
  }
  if (isConnected) return <Status tone="good">{t("itemStatus_ok")}</Status>;
  return <Status>{t("clientSeenAt", { time: formatRelativeTime(lastSeenMs) })}</Status>;
}

function Row({ client }: { client: Client }): JSX.Element {
  return (
    <tr>
      <td>
        <a class="link" href={href("client", { id: client.id })}>
          {clientName(client)}
        </a>
        <small class="cell-note">{nameOrigin(client)}</small>
      </td>
      <td class="mono">{client.address}</td>
      <td data-label={t("auditUser")}>{displayName(client.user) || "–"}</td>
      <td data-label={t("clientSdk")}>{client.sdk || "–"}</td>
      <td data-label={t("clientConfigs")}>{formatNumber(client.configs)}</td>
      <td data-label={t("clientServices")}>{formatNumber(client.services)}</td>
      <td class="grow">
        <ClientStatus {...client} />
      </td>
    </tr>
  );
}

function ClientTable({ filter }: { filter: Record<string, string> }): JSX.Element {
  const [skip, setSkip] = useState(0);
  const render = ({ clients, total, withProblems }: ClientList) =>
    total === 0 ? (
      <EmptyState icon="search" title={t("noClients")} text={t("noClientsText")} />
    ) : (
      <>
        <p class="muted">{t("clientsSummary", { total, n: withProblems })}</p>
        <table class="clients" aria-label={t("navClients")}>
          <thead>
            <tr>
              {COLUMNS.map((it) => (
                <th key={it}>{t(it)}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {clients.map((it) => (
              <Row key={it.id} client={it} />
            ))}
          </tbody>
        </table>
        {total > clients.length && (
          <div class="inline">
            <button type="button" disabled={skip === 0} onClick={() => setSkip(skip - PAGE_SIZE)}>
              {t("clientsPrevious")}
            </button>
            <button type="button" disabled={skip + PAGE_SIZE >= total} onClick={() => setSkip(skip + PAGE_SIZE)}>
              {t("clientsNext")}
            </button>
          </div>
        )}
      </>
    );
  return <ClientResults params={{ ...filter, skip, limit: PAGE_SIZE }}>{render}</ClientResults>;
}

export function ClientsPage(): JSX.Element {
  const filter = { q: queryParam("q"), sdk: queryParam("sdk"), problems: String(queryParam("problems") !== "") };
  const fields = [
    { name: "q", label: t("clientSearch") },
    { name: "sdk", label: t("clientSdkFilter") },
  ];
  const toolbar = (
    <>
      <Filters fields={fields} />
      <QueryCheckbox name="problems" label={t("clientsOnlyProblems")} />
    </>
  );
  return (
    <Page title={t("navClients")} description={t("clientsDescription")} toolbar={toolbar}>
      <ClientTable key={JSON.stringify(filter)} filter={filter} />
    </Page>
  );
}
