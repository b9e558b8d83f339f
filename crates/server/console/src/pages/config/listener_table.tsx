// A config's listeners: the table on its tab, and the summary before a change.

import type { JSX } from "preact";

import type { ConfigKey } from "../../api/configs.ts";
import type { Listener, Listeners } from "../../api/listeners.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge, Status } from "../../components/badge.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { EmptyState } from "../../components/states.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { href } from "../../router.ts";
import { SuggestionLink } from "../clients/closest_match.tsx";
import { type Audience, getAudience, releaseFor } from "./delivery.ts";

const LISTENER_POLL_MS = 3000;
const MAX_NAMED_CLIENTS = 3;

/** Summarizes the listeners that a change notifies. */
export function Recipients({ listeners }: { listeners: Listeners | undefined }): JSX.Element {
  if (listeners === undefined) return <p class="recipients" />;
  const { total, items, silentNodes } = listeners;
  const names = [...new Set(items.map(({ address, app }) => (app === "" ? address : `${address} (${app})`)))];
  const shown = names.length > MAX_NAMED_CLIENTS ? [...names.slice(0, MAX_NAMED_CLIENTS), "…"] : names;
  return (
    <p class="recipients muted" title={names.join("\n")}>
      {total === 0
        ? t("notifiesNone")
        : t(total === 1 ? "notifiesOne" : "notifiesMany", { n: total, list: shown.join(", ") })}
      {silentNodes > 0 && ` ${t("listenersIncomplete", { n: silentNodes })}`}
    </p>
  );
}

function ListenerStatus({ listener, isMissing }: { listener: Listener; isMissing: boolean }): JSX.Element {
  if (isMissing) return <Status tone="warn">{t("configMissing")}</Status>;
  return listener.isCurrent ? (
    <Status tone="good">{t("upToDate")}</Status>
  ) : (
    <Status tone="warn">{t("outdated")}</Status>
  );
}

export const protocolName = (protocol: string): string => (protocol === "grpc" ? "gRPC" : protocol.toUpperCase());

interface ListenersProps {
  configKey: ConfigKey;
  /** The MD5 of the current version, if a rollout is serving another one. */
  stableMd5: string | undefined;
}

function Table({ listeners, releases, stableMd5 }: Audience & Pick<ListenersProps, "stableMd5">): JSX.Element {
  const received = (listener: Listener) => {
    if (releaseFor(releases, listener) !== undefined) return <Badge tone="info">{t("gray")}</Badge>;
    const isInCohort = stableMd5 !== undefined && listener.isCurrent && listener.md5 !== stableMd5;
    return isInCohort ? <Badge tone="info">{t("newVersion")}</Badge> : t("currentVersion");
  };
  const { total, current, items, isMissing = false, suggestion } = listeners;
  if (total === 0) return <EmptyState title={t("noListeners")} text={t("noListenersText")} />;
  const row = ([key, [it, ...same]]: [string, Listener[]]) =>
    it && (
      <tr key={key}>
        <td>
          <a class="link mono" href={href("client", { id: it.address })}>
            {it.address}
          </a>
          {same.length > 0 && <span class="muted"> × {same.length + 1}</span>}
        </td>
        <td>
          <ListenerStatus listener={it} isMissing={isMissing} />
        </td>
        <td>{isMissing ? "–" : received(it)}</td>
        <td data-label={t("application")}>
          {it.app} {it.tag !== "" && <span class="tag">{it.tag}</span>}
        </td>
        <td data-label={t("listenerProtocol")} class="muted">
          {protocolName(it.protocol)}
        </td>
        <td data-label={t("node")} class="mono muted">
          {it.node}
        </td>
      </tr>
    );
  return (
    <>
      <p class="muted">
        {suggestion && <SuggestionLink suggestion={suggestion} />}
        {!isMissing && t("listenersUpToDate", { n: current, all: total })}
        {total > items.length && ` ${t("firstOnes", { n: items.length })}`}
      </p>
      <table>
        <thead>
          <tr>
            {(["address", "state", "listenerReceives", "application", "listenerProtocol", "node"] as const).map(
              (it) => (
                <th key={it}>{t(it)}</th>
              ),
            )}
          </tr>
        </thead>
        <tbody>{[...Map.groupBy(items, (it) => JSON.stringify(it))].map(row)}</tbody>
      </table>
    </>
  );
}

export function ListenersTab({ configKey, stableMd5 }: ListenersProps): JSX.Element {
  const query = useQuery((signal) => getAudience(configKey, signal), []);
  usePolling(LISTENER_POLL_MS, query);
  const silentNodes = query.data?.listeners.silentNodes ?? 0;
  return (
    <>
      {silentNodes > 0 && <Alert tone="warn">{t("listenersIncomplete", { n: silentNodes })}</Alert>}
      <LoadState query={query}>{(audience) => <Table {...audience} stableMd5={stableMd5} />}</LoadState>
    </>
  );
}
