// A config's clients: the table on its tab, and the summary of its listeners before a change.

import type { JSX } from "preact";

import { type ConfigKey, keyParams } from "../../api/configs.ts";
import type { Listener, Listeners } from "../../api/listeners.ts";
import { getReaders, type Reader, type ReadersReport } from "../../api/usage.ts";
import { Badge, Status } from "../../components/badge.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Table } from "../../components/table.tsx";
import { CLIENT_COLUMNS, ClientRow, observationText, readerKey } from "../../components/usage.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatRelativeTime, t } from "../../i18n.ts";
import { SuggestionLink } from "../clients/closest_match.tsx";
import { type Audience, getAudience, releaseFor } from "./delivery.ts";
import { ReachNotes } from "./reach_notes.tsx";
import { describeUse } from "./usage.tsx";

const LISTENER_POLL_MS = 3000;
const MAX_NAMED_CLIENTS = 3;

/** Summarizes the listeners that a change notifies. */
export function Recipients({ listeners }: { listeners: Listeners | undefined }): JSX.Element {
  if (listeners === undefined) return <p class="recipients" />;
  const { total, items, silentNodes } = listeners;
  const names = [...new Set(items.map((it) => (it.application ? `${it.address} (${it.application})` : it.address)))];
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

interface ClientsTabProps {
  configKey: ConfigKey;
  /** The MD5 of the current version, if a rollout is serving another one. */
  stableMd5: string | undefined;
}

const clientKey = ({ address, application }: Listener | Reader): string => `${address} ${application}`;

function Clients(props: Audience & ClientsTabProps & { report: ReadersReport }): JSX.Element {
  const { listeners, releases, report, stableMd5 } = props;
  const { total, current, items, isMissing = false, suggestion } = listeners;
  const [use] = report.configs;
  const readers = Map.groupBy(use?.readers ?? [], clientKey);
  const listening = new Set(items.map(clientKey));
  const others = use?.readers.filter((it) => !listening.has(clientKey(it))) ?? [];
  const received = (listener: Listener) => {
    if (releaseFor(releases, listener) !== undefined) return <Badge tone="info">{t("gray")}</Badge>;
    const isInCohort = stableMd5 !== undefined && listener.isCurrent && listener.md5 !== stableMd5;
    return isInCohort && <Badge tone="info">{t("newVersion")}</Badge>;
  };
  const listenerRow = ([key, [it, ...same]]: [string, Listener[]]) =>
    it && (
      <ClientRow key={key} client={{ ...readers.get(clientKey(it))?.[0], ...it }}>
        <Status tone={it.isCurrent && !isMissing ? "good" : "warn"}>
          {t(isMissing ? "configMissing" : it.isCurrent ? "upToDate" : "outdated")}
        </Status>
        {same.length > 0 && <span class="muted"> × {same.length + 1}</span>} {!isMissing && received(it)}{" "}
        {it.tag !== "" && <span class="tag">{it.tag}</span>}
        <small class="cell-note">
          {it.revision !== undefined && `${t("serviceEventRevision", { revision: String(it.revision) })} · `}
          {t("node")} {it.node}
        </small>
      </ClientRow>
    );
  return (
    <>
      <IncompleteResults unreachableNodes={Math.max(listeners.silentNodes, report.silentNodes)} />
      <p>
        {suggestion && <SuggestionLink suggestion={suggestion} />}
        {total > 0 && !isMissing && t("listenersUpToDate", { n: current, all: total })}
        {total === 0 && ` ${t("noListenersText")} ${use ? describeUse(use) : ""}`}
      </p>
      <ReachNotes subject={() => ({ configs: [keyParams(props.configKey)] })} isOnPage />
      {items.length + others.length > 0 && (
        <Table label={t("navClients")} columns={[...CLIENT_COLUMNS, "state"]}>
          {[...Map.groupBy(items, (it) => JSON.stringify(it))].map(listenerRow)}
          {others.map((it) => (
            <ClientRow key={readerKey(it)} client={it}>
              <Status>{t(it.isSubscribed ? "itemUse_listens" : "notListening")}</Status>
              <small class="cell-note">{t("clientSeenAt", { time: formatRelativeTime(it.lastSeen) })}</small>
            </ClientRow>
          ))}
        </Table>
      )}
      <p class="muted">
        {(use?.isCut || total > items.length) && t("usageCut")} {observationText(report)} {t("usageAdminReads")}
      </p>
    </>
  );
}

/** Lists a config's listeners, and then the clients that have only read it. */
export function ClientsTab(props: ClientsTabProps): JSX.Element {
  const { configKey } = props;
  const query = useQuery((signal) => Promise.all([getAudience(configKey, signal), getReaders(configKey, signal)]), []);
  usePolling(LISTENER_POLL_MS, query);
  return (
    <LoadState query={query}>{([audience, report]) => <Clients {...props} {...audience} report={report} />}</LoadState>
  );
}
