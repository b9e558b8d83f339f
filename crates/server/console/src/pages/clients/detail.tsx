// The details of the clients with one ID, address or application name.

import type { JSX } from "preact";

import type { Client, ClientItem, ClientList, Finding } from "../../api/clients.ts";
import { Alert } from "../../components/alert.tsx";
import { Status, type Tone } from "../../components/badge.tsx";
import { Facts } from "../../components/facts.tsx";
import { NamespaceLabel } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { displayName } from "../../display_name.ts";
import { formatRelativeTime, t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { href, listHref } from "../../router.ts";
import { protocolName } from "../config/listener_table.tsx";
import { itemHref, SuggestionLink } from "./closest_match.tsx";
import { findingCause, findingNextStep } from "./findings.ts";
import { clientName, ClientResults, nameOrigin } from "./results.tsx";

/** The table shows the status of every item. */
const MAX_ALERTS = 10;
const COLUMNS = ["name", "group", "namespace", "clientUse", "state"] as const;
const TONES: Record<ClientItem["status"], Tone> = {
  denied: "bad",
  missing: "bad",
  down: "bad",
  outdated: "warn",
  updating: "info",
  ok: "good",
  absent: "neutral",
};

function statusText({ kind, relation, status }: ClientItem): string {
  if (status === "missing") return t(kind === "config" ? "configMissing" : "serviceMissing");
  return status === "ok" && relation === "listens" ? t("upToDate") : t(`itemStatus_${status}`);
}

function ItemRow({ item }: { item: ClientItem }): JSX.Element {
  const { kind, status, suggestion } = item;
  const hasPage = (kind === "config" || kind === "service") && status !== "missing" && status !== "absent";
  return (
    <tr>
      <td class="mono">
        {hasPage ? (
          <a class="link" href={itemHref(item)}>
            {item.name}
          </a>
        ) : (
          item.name
        )}
      </td>
      <td data-label={t("group")}>{item.group}</td>
      <td>
        <NamespaceLabel id={item.namespace} />
      </td>
      <td>
        {t(`itemKind_${item.kind}`)} · {t(`itemUse_${item.relation}`)}
      </td>
      <td class="grow">
        <Status tone={TONES[status]}>{statusText(item)}</Status>
        <small class="cell-note">{suggestion && <SuggestionLink suggestion={suggestion} />}</small>
      </td>
    </tr>
  );
}

function FindingAlert({ finding }: { finding: Finding }): JSX.Element {
  const action =
    (finding.kind === "down" && (
      <a class="button" href={itemHref(finding.item, { tab: "events" })}>
        {t("clientViewEvents")}
      </a>
    )) ||
    (finding.kind === "denied" && finding.user !== "" && can("r", { area: "access" }) && (
      <a class="button" href={href("access", { tab: "mode", q: finding.resource })}>
        {t("clientViewDenial")}
      </a>
    ));
  return (
    <Alert tone="warn" title={findingCause(finding)} actions={action}>
      {findingNextStep(finding)}
    </Alert>
  );
}

function ClientDetails({ client }: { client: Client }): JSX.Element {
  const items = client.items ?? [];
  const facts = [
    { label: t("address"), value: client.address, isCode: true },
    { label: t("clientSource"), value: client.sourceAddresses.join(", "), isCode: true },
    { label: t("auditUser"), value: displayName(client.user) },
    { label: t("clientSdk"), value: client.sdk },
    { label: t("listenerProtocol"), value: client.protocols.map(protocolName).join(", ") },
    { label: t("node"), value: client.nodes.join(", "), isCode: true },
    { label: t("clientLastSeen"), value: formatRelativeTime(client.lastSeenMs) },
  ];
  return (
    <>
      <h2 class="client-name">
        {clientName(client)} <small class="muted">{nameOrigin(client)}</small>
      </h2>
      <Facts facts={facts.filter((it) => it.value !== "")} isInline />
      {client.findings.slice(0, MAX_ALERTS).map((it) => (
        <FindingAlert key={JSON.stringify(it)} finding={it} />
      ))}
      {items.length < client.totalItems && <p class="muted">{t("firstOnes", { n: items.length })}</p>}
      {items.length > 0 && (
        <table class="clients" aria-label={clientName(client)}>
          <thead>
            <tr>
              {COLUMNS.map((it) => (
                <th key={it}>{t(it)}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {items.map((it) => (
              <ItemRow key={JSON.stringify(it)} item={it} />
            ))}
          </tbody>
        </table>
      )}
    </>
  );
}

const renderClients = ({ clients, total }: ClientList): JSX.Element => (
  <>
    {total === 0 && <EmptyState icon="search" title={t("clientNotFound")} text={t("clientNotFoundText")} />}
    {total > clients.length && <Alert>{t("firstOfTotal", { n: clients.length, total })}</Alert>}
    {clients.map((it) => (
      <ClientDetails key={it.id} client={it} />
    ))}
  </>
);

export function ClientPage({ client }: { client: string }): JSX.Element {
  return (
    <Page title={t("clientDetails")} breadcrumb={[{ label: t("navClients"), to: listHref("clients") }]}>
      <ClientResults params={{ client }}>{renderClients}</ClientResults>
    </Page>
  );
}
