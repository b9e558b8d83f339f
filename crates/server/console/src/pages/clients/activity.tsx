// An application's crashes and the changes of its configs, in one list.

import type { JSX } from "preact";

import type { Client, ClientItem } from "../../api/clients.ts";
import { type Change, listHistory } from "../../api/history.ts";
import { AddressLink } from "../../components/application.tsx";
import { Status } from "../../components/badge.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel } from "../../components/namespace.tsx";
import { Card } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Table } from "../../components/table.tsx";
import { author } from "../../display_name.ts";
import { isEventFor, useQuery, useServerEvents } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { configHref } from "../config/links.ts";
import { fullName } from "./findings.ts";

/** The limit for crashes and for changes, so that a crash loop does not displace its cause. */
const MAX_ROWS = 8;

const newestFirst = (a: { time: number }, b: { time: number }): number => b.time - a.time;

/** Returns whether a config is known to exist or to have existed. A denied client can still hold a revision. */
const hasHistory = ({ isDeleted, revision, status }: ClientItem): boolean =>
  isDeleted === true || revision !== undefined || !["absent", "missing", "denied"].includes(status);

function ChangeCells({ change }: { change: Change }): JSX.Element {
  const revision = t("serviceEventRevision", { revision: String(change.revision) });
  return (
    <>
      <td>
        <Status tone="info">{t(change.isGray ? "overviewGrayPublished" : `operation_${change.operation}`)}</Status>
      </td>
      <td class="grow">
        <a class="link mono" href={configHref(change, { tab: "history", v: String(change.number) })}>
          {change.id}
        </a>
        <small class="cell-note">
          <NamespaceLabel id={change.namespace} /> ·{" "}
          {[revision, author(change), change.note].filter(Boolean).join(" · ")}
        </small>
      </td>
    </>
  );
}

export function ActivityCard({ clients }: { clients: Client[] }): JSX.Element {
  // Each config costs a request, and the newest changes belong to those that are deleted or have the highest revisions.
  const configs = clients
    .flatMap((it) => it.items ?? [])
    .filter((it) => it.kind === "config" && hasHistory(it))
    .toSorted((a, b) => (b.currentRevision ?? Number.MAX_VALUE) - (a.currentRevision ?? Number.MAX_VALUE));
  const keys = [...new Map(configs.map((it) => [fullName(it), it])).values()]
    .slice(0, MAX_ROWS)
    .map(({ namespace, group, name }) => ({ namespace, group, id: name }));
  const query = useQuery(
    (signal) => Promise.all(keys.map((key) => listHistory(key, undefined, signal))),
    [JSON.stringify(keys)],
  );
  useServerEvents(query.refetch, (events) => events.configs.some((it) => keys.some((key) => isEventFor(it, key))));
  const changes = query.data?.flatMap((it) => it.items) ?? [];
  const crashes = clients.flatMap((client) =>
    client.processes.flatMap(({ end }) => (end?.kind === "connectionLost" ? { client, time: end.timeMs } : [])),
  );
  const rows = [
    ...crashes.toSorted(newestFirst).slice(0, MAX_ROWS),
    ...changes.toSorted(newestFirst).slice(0, MAX_ROWS),
  ];
  return (
    <Card title={t("clientActivity")} isFlush>
      {rows.length > 0 && (
        <Table label={t("clientActivity")} columns={["changeTime", "serviceEventType", "serviceEventDetail"]}>
          {rows.toSorted(newestFirst).map((it) => (
            <tr key={"client" in it ? `${it.client.id} ${it.time}` : it.number}>
              <td>{formatDateTime(it.time)}</td>
              {"client" in it ? (
                <>
                  <td>
                    <Status tone="bad">{t("clientEnd_connectionLost")}</Status>
                  </td>
                  <td class="grow">
                    <AddressLink {...it.client} />
                  </td>
                </>
              ) : (
                <ChangeCells change={it} />
              )}
            </tr>
          ))}
        </Table>
      )}
      <LoadState query={query}>
        {() => rows.length === 0 && <EmptyState icon="history" text={t("clientNoActivity")} />}
      </LoadState>
    </Card>
  );
}
