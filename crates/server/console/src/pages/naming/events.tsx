// The timeline of a service, and the alert for its outage.

import type { JSX } from "preact";

import { listServiceEvents, type ServiceEvent } from "../../api/service_events.ts";
import type { ServiceKey, ServiceRow } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { Status } from "../../components/badge.tsx";
import { FilterSelect } from "../../components/filter_select.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { EmptyState } from "../../components/states.tsx";
import { displayName } from "../../display_name.ts";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { causeText } from "../../instance_causes.ts";
import { href, queryParam } from "../../router.ts";
import { SuspectChange } from "../config/suspect_change.tsx";
import { Cause } from "./status.tsx";

const POLL_INTERVAL_MS = 5000;
const PERIODS = ["1h", "12h", "7d"] as const;
const TONES = {
  registered: "good",
  removed: "bad",
  unhealthy: "bad",
  healthy: "good",
  disabled: "warn",
  enabled: "good",
  updated: "neutral",
  config_received: "info",
  down: "bad",
  recovered: "good",
  deleted: "neutral",
  dropped: "warn",
} as const;

const isKnownType = (type: string): type is keyof typeof TONES => type in TONES;

export function DownAlert({ service: { instances, outage } }: { service: ServiceRow }): JSX.Element {
  return (
    <Alert tone="bad">
      {t(instances === 0 ? "outageNoInstances" : "serviceDownDetail")}{" "}
      {outage && t("outageSince", { time: formatDateTime(outage.sinceMs) })}{" "}
      {outage?.cause && t("outageCause", { cause: causeText(outage.cause) })}{" "}
      {outage?.cause === "permission_revoked" && t("problemRestoreAccess")}
    </Alert>
  );
}

function EventRow({ event }: { event: ServiceEvent }): JSX.Element {
  const { timeMs, type, ip = "", port, cause, check, config, revision, subscribers, count, weight, previousWeight } = event;
  const host = ip.includes(":") && !ip.startsWith("[") ? `[${ip}]` : ip;
  return (
    <tr>
      <td>{formatDateTime(timeMs)}</td>
      <td>
        {isKnownType(type) ? (
          <Status tone={cause === "deregistered" && type === "removed" ? "neutral" : TONES[type]}>
            {t(`serviceEvent_${type}`)}
          </Status>
        ) : (
          type
        )}
        {ip !== "" && <small class="cell-note mono">{port === undefined ? ip : `${host}:${port}`}</small>}
      </td>
      <td>
        {cause && causeText(event.isReplaced ? "replaced" : cause)}
        {event.user && ` · ${displayName(event.user)}`}
        {weight !== undefined && (
          <small class="cell-note">{t("serviceEventWeight", { from: String(previousWeight), to: String(weight) })}</small>
        )}
        {check && <Cause cause={check} />}
        {subscribers !== undefined && t("serviceEventSubscribers", { n: subscribers })}
        {count !== undefined && t("serviceEventDropped", { n: count })}
        {event.change && <SuspectChange change={event.change} />}
        {config && !event.change && (
          <>
            <a
              class="link mono"
              href={href("config", { ns: config.namespace, group: config.group, id: config.dataId, tab: "history" })}
            >
              {config.dataId}
            </a>
            <small class="cell-note">
              {revision === undefined
                ? t("serviceEventConfigDeleted")
                : t("serviceEventRevision", { revision: String(revision) })}
            </small>
            {event.isAmbiguous === true && <small class="cell-note">{t("serviceEventAmbiguous")}</small>}
          </>
        )}
      </td>
    </tr>
  );
}

function EventTable({ events }: { events: ServiceEvent[] }): JSX.Element {
  if (events.length === 0) return <EmptyState icon="service" text={t("noServiceEvents")} />;
  return (
    <table>
      <thead>
        <tr>
          <th>{t("changeTime")}</th>
          <th>{t("serviceEventType")}</th>
          <th>{t("serviceEventDetail")}</th>
        </tr>
      </thead>
      <tbody>
        {events.map((event) => (
          <EventRow key={JSON.stringify(event)} event={event} />
        ))}
      </tbody>
    </table>
  );
}

export function Events({ serviceKey }: { serviceKey: ServiceKey }): JSX.Element {
  const since = queryParam("since");
  const query = useQuery((signal) => listServiceEvents(serviceKey, since, signal), [since]);
  usePolling(POLL_INTERVAL_MS, query);
  const periods = PERIODS.map((value) => ({ value, label: t(`serviceEventPeriod_${value}`) }));
  return (
    <>
      <div class="toolbar">
        <FilterSelect
          name="since"
          label={t("serviceEventPeriod")}
          options={[{ value: "", label: t("serviceEventPeriod_all") }, ...periods]}
        />
      </div>
      <LoadState query={query}>
        {({ total, events, silentNodes, trimmedMs, droppedMs }) => (
          <>
            <IncompleteResults unreachableNodes={silentNodes} />
            {droppedMs !== null && (
              <Alert tone="warn">{t("serviceEventsDropped", { time: formatDateTime(droppedMs) })}</Alert>
            )}
            {trimmedMs !== null && <Alert>{t("serviceEventsTrimmed", { time: formatDateTime(trimmedMs) })}</Alert>}
            {total > events.length && <Alert>{t("serviceEventsTruncated", { n: events.length, total })}</Alert>}
            <EventTable events={events} />
          </>
        )}
      </LoadState>
    </>
  );
}

/** The events of a service that no longer exists, if there are any. */
export function PastEvents({ serviceKey }: { serviceKey: ServiceKey }): JSX.Element | null {
  const { data } = useQuery((signal) => listServiceEvents(serviceKey, "", signal), []);
  return data?.total ? <Events serviceKey={serviceKey} /> : null;
}
