// The page of one application, or of the clients with one ID, address or user.

import { Fragment, type JSX } from "preact";
import { useState } from "preact/hooks";

import { type Client, type ClientList, isRevocation } from "../../api/clients.ts";
import { AddressLink, ApplicationLink, nameOrigin, protocolName } from "../../components/application.tsx";
import { Status } from "../../components/badge.tsx";
import { NamespaceLabels } from "../../components/namespace.tsx";
import { Card, Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Table } from "../../components/table.tsx";
import { displayName } from "../../display_name.ts";
import { formatDateTime, formatRelativeTime, t } from "../../i18n.ts";
import { listHref, scope } from "../../router.ts";
import { ScopeCheckbox } from "../config/query_checkbox.tsx";
import { useProblems } from "../overview/problems.tsx";
import { ActivityCard } from "./activity.tsx";
import { expiryText } from "./credentials.ts";
import { HOLDING_TONES, needsAttention } from "./holding.ts";
import { FindingText, ItemCards } from "./items.tsx";
import { ClientTabs, isKeysTab, KeysTab } from "./keys.tsx";
import { ClientResults, PAGE_SIZE, Pager } from "./results.tsx";
import { ServicesCard } from "./services.tsx";

const COLUMNS = ["address", "namespace", "user", "clientSdk", "state"] as const;
const COLLAPSED_ROWS = 6;
/** The server's largest page. It cannot select the clients without a name. */
const MAX_CLIENTS = 10_000;

function ProcessStatus({ end, isConnected, lastSeenMs, items }: Client): JSX.Element {
  if (end) {
    const isRevoked = isRevocation(end);
    return (
      <Status tone={isRevoked || end.kind === "connectionLost" ? "bad" : "neutral"}>
        {t(isRevoked ? "clientRevoked" : `clientEnd_${end.kind}`)} · {formatRelativeTime(end.timeMs)}
      </Status>
    );
  }
  const doubts = (["outdated", "unknown"] as const)
    .map((state) => ({ state, n: items?.filter((it) => it.state === state).length ?? 0 }))
    .filter(({ n }) => n > 0);
  const [worst] = doubts;
  const connection = isConnected ? t("clientConnected") : t("clientSeenAt", { time: formatRelativeTime(lastSeenMs) });
  return (
    <Status tone={worst ? HOLDING_TONES[worst.state] : isConnected ? "good" : "neutral"}>
      {[connection, ...doubts.map(({ state, n }) => t(`clientHolds_${state}`, { n }))].join(" · ")}
    </Status>
  );
}

function ProcessRow({ client }: { client: Client }): JSX.Element {
  const { items, totalItems, sourceAddresses, crashes, processes, namespaces } = client;
  // The problem of an item is shown in the item's row.
  const ofItems = new Set(items?.map((it) => JSON.stringify(it.finding)));
  const running = processes.filter((it) => !it.end);
  const startedMs = running[0]?.startedMs;
  const notes = [
    running.length > 1 && t("clientProcessCount", { n: running.length }),
    startedMs && t("clientSeenSince", { time: formatDateTime(startedMs) }),
    client.problems > 0 && t("clientProblems", { n: client.problems }),
    crashes > 0 && t("clientCrashes", { n: crashes }),
    items && items.length < totalItems && t("clientItemsCut", { n: items.length, total: totalItems }),
  ];
  return (
    <tr>
      <td>
        <AddressLink {...client} />
        {sourceAddresses.length > 0 && (
          <small class="cell-note">{`${t("clientSource")} ${sourceAddresses.join(", ")}`}</small>
        )}
      </td>
      <td>
        <NamespaceLabels ids={namespaces} />
      </td>
      <td data-label={t("user")}>{displayName(client.user) || "–"}</td>
      <td>
        {[client.sdk, ...client.protocols.map(protocolName)].filter(Boolean).join(" · ")}
        <small class="cell-note">{`${t("node")} ${client.nodes.join(", ")}`}</small>
      </td>
      <td class="grow">
        <ProcessStatus {...client} />
        <small class="cell-note">{notes.filter(Boolean).join(" · ")}</small>
        {client.expiringCredentials?.map((it) => (
          <div key={it.tokenId ?? it.expiresMs}>
            <Status tone={it.expiresSoon ? "warn" : "neutral"}>{expiryText(it)}</Status>
          </div>
        ))}
        {client.findings.map(
          (it) => !ofItems.has(JSON.stringify(it)) && <FindingText key={JSON.stringify(it)} finding={it} />,
        )}
      </td>
    </tr>
  );
}

/** Keeps the clients with a problem, and then those with a doubtful config, among the collapsed rows. */
const rank = ({ problems, items = [] }: Client): number => (problems > 0 ? 0 : items.some(needsAttention) ? 1 : 2);

function ProcessesCard({ clients }: { clients: Client[] }): JSX.Element {
  const [limit, setLimit] = useState(COLLAPSED_ROWS);
  const sorted = clients.toSorted((a, b) => rank(a) - rank(b));
  const showAll = clients.length > limit && (
    <button type="button" class="button small" onClick={() => setLimit(Infinity)}>
      {t("problemsShowAll", { n: clients.length })}
    </button>
  );
  return (
    <Card title={t("clientProcesses")} description={nameOrigin(clients[0]?.nameSource)} actions={showAll} isFlush>
      <Table class="clients" label={t("clientProcesses")} columns={COLUMNS}>
        {sorted.slice(0, limit).map((it) => (
          <ProcessRow key={it.id} client={it} />
        ))}
      </Table>
    </Card>
  );
}

interface ClientPageProps {
  /** An ID, address, user or application name. Empty selects the clients without a name. */
  client: string;
  /** Whether `client` is an application name. */
  isApplication: boolean;
}

export function ClientPage({ client, isApplication }: ClientPageProps): JSX.Element {
  const [skip, setSkip] = useState(0);
  const problems = useProblems();
  const isUnnamed = client === "";
  const selection = isUnnamed ? { limit: MAX_CLIENTS } : { client, skip, limit: PAGE_SIZE };
  const params = { ...selection, application: isApplication ? client : undefined, namespace: scope.value };
  const render = ({ clients, total }: ClientList) => {
    const shown = clients.filter((it) => !isApplication || it.application === client);
    return (
      <>
        {!isUnnamed && <Pager skip={skip} total={total} onChange={setSkip} />}
        {shown.length === 0 && <EmptyState icon="search" title={t("clientNotFound")} text={t("clientNotFoundText")} />}
        {[...Map.groupBy(shown, (it) => it.application)].map(([name, own]) => (
          <Fragment key={name}>
            {!isApplication && (
              <h2>
                <ApplicationLink name={name} />
              </h2>
            )}
            <ServicesCard clients={own} problems={problems} />
            <ProcessesCard clients={own} />
            <ItemCards clients={own} />
            {!isUnnamed && <ActivityCard clients={own} />}
          </Fragment>
        ))}
      </>
    );
  };
  return (
    <Page
      title={isApplication ? client || t("clientUnnamed") : t("clientDetails")}
      breadcrumb={[{ label: t("navClients"), to: listHref("clients") }]}
      actions={isApplication && <ScopeCheckbox />}
      tabs={!isUnnamed && <ClientTabs />}
    >
      {!isUnnamed && isKeysTab() ? (
        <KeysTab client={client} isApplication={isApplication} namespace={scope.value} />
      ) : (
        <ClientResults params={params}>{render}</ClientResults>
      )}
    </Page>
  );
}
