// The Clients tab of a config: every known running client, and the version that it has received.

import type { JSX } from "preact";

import type { ConfigKey } from "../../api/configs.ts";
import { getKnownClients, type KnownClient, type KnownClients } from "../../api/listeners.ts";
import { AddressLink, ApplicationLink, protocolName } from "../../components/application.tsx";
import { Status } from "../../components/badge.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Table } from "../../components/table.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatRelativeTime, t } from "../../i18n.ts";
import { useConfigEvents } from "../config/live_config.ts";
import { SuggestionLink } from "./closest_match.tsx";
import { HOLDING_STATES, HOLDING_TONES, holdingText } from "./holding.ts";
import { PastUse } from "./past_use.tsx";
import { GapWarning } from "./results.tsx";

/** Every request surveys all nodes. A change of the config refreshes the list at once. */
const POLL_INTERVAL_MS = 10_000;
const COLUMNS = ["application", "address", "state", "changeRevision", "knownListening", "node"] as const;

interface RowProps {
  client: KnownClient;
  /** The number of clients that have this row. */
  count: number;
  /** Whether the config does not exist. */
  isMissing: boolean;
}

function Row({ client, count, isMissing }: RowProps): JSX.Element {
  const { application, nameSource, address, clientId, state, revision, lastReadMs, tag } = client;
  const hasNothing = isMissing && state === "current";
  return (
    <tr>
      <td>
        <ApplicationLink name={application} source={nameSource} />
      </td>
      <td>
        <AddressLink address={address} id={clientId} />
        {count > 1 && <span class="muted"> × {count}</span>} {tag && <span class="tag">{tag}</span>}
      </td>
      <td>
        <Status tone={hasNothing ? "warn" : HOLDING_TONES[state]}>
          {hasNothing ? t("configMissing") : holdingText(client)}
        </Status>
      </td>
      <td data-label={t("changeRevision")}>
        {client.isAbsent ? t("knownNoContent") : (revision ?? "–")}
        {lastReadMs && <small class="cell-note">{t("usageReadAt", { time: formatRelativeTime(lastReadMs) })}</small>}
      </td>
      <td>{t(client.isListening ? "itemUse_listens" : "notListening")}</td>
      <td class="muted" data-label={t("node")}>
        {client.node} · {protocolName(client.protocol)}
      </td>
    </tr>
  );
}

function Summary({ total, known }: Pick<KnownClients, "total" | "known">): JSX.Element | null {
  if (known === undefined) return null;
  return (
    <p class="inline known-summary">
      <strong>{t("knownClients", { n: total })}</strong>
      {HOLDING_STATES.map((it) => (
        <Status key={it} tone={known[it] > 0 ? HOLDING_TONES[it] : "neutral"}>
          {t("knownCount", { state: t(`holding_${it}`), n: known[it] })}
        </Status>
      ))}
    </p>
  );
}

const rank = ({ state }: KnownClient): number => HOLDING_STATES.indexOf(state);

function Clients({ list }: { list: KnownClients }): JSX.Element {
  const { items, total, known, incomplete, silentNodes, isMissing, suggestion } = list;
  const sorted = items.toSorted((a, b) => rank(a) - rank(b));
  const isComplete = incomplete.length + silentNodes === 0;
  const needsRestart = items.some((it) => it.state === "outdated" && !it.isListening);
  return (
    <>
      <IncompleteResults unreachableNodes={silentNodes} />
      <GapWarning gaps={incomplete} silentNodes={silentNodes} />
      {suggestion && (
        <p>
          <SuggestionLink suggestion={suggestion} />
        </p>
      )}
      {total === 0 && isComplete && <EmptyState icon="listeners" title={t("knownNone")} text={t("knownNoneText")} />}
      {total > 0 && (
        <>
          {!isMissing && <Summary total={total} known={known} />}
          <Table label={t("navClients")} columns={COLUMNS}>
            {[...Map.groupBy(sorted, (it) => JSON.stringify(it))].map(
              ([key, [client, ...same]]) =>
                client && <Row key={key} client={client} count={same.length + 1} isMissing={isMissing} />,
            )}
          </Table>
          <p class="muted">
            {total > items.length && t("usageCut")} {needsRestart && t("knownRestart")} {t("knownCaveat")}
          </p>
        </>
      )}
    </>
  );
}

export function ClientsTab({ configKey }: { configKey: ConfigKey }): JSX.Element {
  const query = useQuery((signal) => getKnownClients(configKey, signal), []);
  usePolling(POLL_INTERVAL_MS, query);
  useConfigEvents(configKey, query.refetch);
  return (
    <>
      <LoadState query={query}>{(list) => <Clients list={list} />}</LoadState>
      <PastUse configKey={configKey} />
    </>
  );
}
