// The page that lists the configs that one client listens to.

import type { JSX } from "preact";

import { findListenedConfigs, type ListenedConfigs } from "../../api/listeners.ts";
import { parseAddress, parseAddressList } from "../../client_addresses.ts";
import { Alert } from "../../components/alert.tsx";
import { Filters } from "../../components/filters.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { queryParam } from "../../router.ts";
import { configHref } from "./links.ts";
import { LISTENER_POLL_MS, ListenerStatus, protocolName } from "./listener_table.tsx";

const COLUMNS = ["dataId", "group", "namespace", "state", "application", "listenerProtocol", "node"] as const;

function Table({ items, isTruncated }: ListenedConfigs): JSX.Element {
  const row = ([key, [it, ...same]]: [string, ListenedConfigs["items"]]) =>
    it && (
      <tr key={key}>
        <td class="grow">
          <a class="link mono" href={configHref(it, { tab: "listeners" })}>
            {it.id}
          </a>
          {same.length > 0 && <span class="muted"> × {same.length + 1}</span>}
        </td>
        <td data-label={t("group")}>{it.group}</td>
        <td>
          <NamespaceLabel id={it.namespace} />
        </td>
        <td>
          <ListenerStatus listener={it} />
        </td>
        <td data-label={t("application")}>
          {it.app} {it.tag !== "" && <span class="tag">{it.tag}</span>}
        </td>
        <td data-label={t("listenerProtocol")} class="muted">
          {protocolName(it)}
        </td>
        <td data-label={t("node")} class="mono muted">
          {it.node}
        </td>
      </tr>
    );
  return (
    <>
      <p class="muted">
        {t("listenersUpToDate", { n: items.filter((it) => it.isCurrent).length, all: items.length })}
        {isTruncated && ` ${t("firstOnes", { n: items.length })}`}
      </p>
      <table>
        <thead>
          <tr>
            {COLUMNS.map((it) => (
              <th key={it}>{t(it)}</th>
            ))}
          </tr>
        </thead>
        <tbody>{[...Map.groupBy(items, (it) => JSON.stringify(it))].map(row)}</tbody>
      </table>
    </>
  );
}

function Results({ address }: { address: string }): JSX.Element {
  const query = useQuery((signal) => findListenedConfigs(address, signal), [address]);
  usePolling(LISTENER_POLL_MS, query);
  const silentNodes = query.data?.silentNodes ?? 0;
  const text = t(parseAddress(address) === undefined ? "addressIncomplete" : "noListenersAtText", { address });
  return (
    <>
      {silentNodes > 0 && <Alert tone="warn">{t("listenersIncomplete", { n: silentNodes })}</Alert>}
      <LoadState query={query}>
        {(found) =>
          found.items.length === 0 ? (
            <EmptyState icon="search" title={t("noListeners")} text={text} />
          ) : (
            <Table {...found} />
          )
        }
      </LoadState>
    </>
  );
}

export function ListenersPage(): JSX.Element {
  const typed = queryParam("address");
  // A gRPC client can report a host name instead of an address, so other text is searched too.
  const address = parseAddressList(typed, []).addresses[0] ?? typed;
  return (
    <Page
      title={t("navListeners")}
      description={t("listenersDescription")}
      toolbar={<Filters fields={[{ name: "address", label: t("clientAddress") }]} hasFocus />}
    >
      {address === "" ? (
        <EmptyState icon="search" title={t("listenersPrompt")} text={t("listenersPromptText")} />
      ) : (
        <Results address={address} />
      )}
    </Page>
  );
}
