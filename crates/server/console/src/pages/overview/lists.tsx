// The overview's short lists: unhealthy services, rollouts, gray releases, recent changes and namespaces.

import type { ComponentChildren, JSX } from "preact";

import { getActiveGrayReleases, getRecentChanges, getUnhealthyServices } from "../../api/overview.ts";
import { listRollouts } from "../../api/rollouts.ts";
import { type Counts, listedConfigs } from "../../api/server.ts";
import type { ServerEvents } from "../../api/events.ts";
import { Badge } from "../../components/badge.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel } from "../../components/namespace.tsx";
import { Card } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { RelativeTime } from "../../components/time.tsx";
import { author, displayName } from "../../display_name.ts";
import { type Query, usePolling, useQuery, useServerEvents } from "../../hooks/query.ts";
import { formatNumber, t } from "../../i18n.ts";
import { can, listAction, type ResourceKind } from "../../permissions.ts";
import { href, type PageName, scope } from "../../router.ts";
import { changeSummary, rolloutHref, StateBadge } from "../rollouts/labels.tsx";

type CountedKind = Exclude<ResourceKind, "ai">;

/** These queries scan all namespaces, so they are refetched less often than a list page. */
const MIN_REFETCH_INTERVAL_MS = 3000;
/** Keeps relative times current. */
const HISTORY_POLL_INTERVAL_MS = 60_000;
const MAX_NAMESPACES = 6;

export function useLiveQuery<T>(
  fetcher: (namespace: string | undefined, signal: AbortSignal) => Promise<T>,
  kind: CountedKind,
): Query<T> {
  const query = useQuery((signal) => fetcher(scope.value, signal), [scope.value]);
  const isRelevant = (events: ServerEvents) => events[kind].length > 0 || events.again.includes(kind);
  useServerEvents(query.refetch, isRelevant, MIN_REFETCH_INTERVAL_MS);
  return query;
}

interface ItemProps {
  name: string;
  to: string;
  namespace: string;
  detail: string;
  children: ComponentChildren;
}

function Item({ name, to, namespace, detail, children }: ItemProps): JSX.Element {
  return (
    <li>
      <div>
        <a class="link mono" href={to}>
          {name}
        </a>
        <p class="muted">
          <NamespaceLabel id={namespace} /> · {detail}
        </p>
      </div>
      {children}
    </li>
  );
}

function Time({ ms }: { ms: number }): JSX.Element {
  return (
    <span class="muted">
      <RelativeTime ms={ms} />
    </span>
  );
}

function ViewAll({ page }: { page: PageName }): JSX.Element {
  return (
    <a class="link" href={href(page, { all: scope.value === undefined ? "1" : "" })}>
      {t("overviewViewAll")}
    </a>
  );
}

function Total({ shown, total }: { shown: number; total: number }): JSX.Element {
  return (
    <span class="muted">{total > shown ? t("showingOf", { shown, total }) : total > 0 && formatNumber(total)}</span>
  );
}

export function UnhealthyServices(): JSX.Element {
  const query = useLiveQuery(getUnhealthyServices, "services");
  return (
    <Card
      title={t("overviewUnhealthy")}
      isFlush
      actions={query.data && <Total shown={query.data.services.length} total={query.data.total} />}
    >
      <LoadState query={query}>
        {({ services }) =>
          services.length === 0 ? (
            <EmptyState icon="success" text={t("overviewNoUnhealthy")} />
          ) : (
            <ul class="summary-list">
              {services.map(({ namespace, group, name, status, serving, instances, healthy, isProtected }) => (
                <Item
                  key={JSON.stringify([namespace, group, name])}
                  name={name}
                  to={href("service", { ns: namespace, group, name })}
                  namespace={namespace}
                  detail={group}
                >
                  <span class="muted nowrap">{t("overviewAvailable", { available: serving, instances })}</span>
                  {isProtected && healthy < instances && <Badge tone="warn">{t("protectionActive")}</Badge>}
                  <Badge tone={status === "down" ? "bad" : "warn"}>
                    {t(status === "down" ? "overviewDown" : "overviewDegraded")}
                  </Badge>
                </Item>
              ))}
            </ul>
          )
        }
      </LoadState>
    </Card>
  );
}

export function ActiveGrayReleases(): JSX.Element {
  const query = useLiveQuery(getActiveGrayReleases, "configs");
  return (
    <Card
      title={t("overviewGray")}
      isFlush
      actions={
        <>
          {query.data && <Total shown={query.data.releases.length} total={query.data.total} />}
          <ViewAll page="gray" />
        </>
      }
    >
      <LoadState query={query}>
        {({ releases }) =>
          releases.length === 0 ? (
            <EmptyState icon="gray" text={t("overviewNoGray")} />
          ) : (
            <ul class="summary-list">
              {releases.map(({ namespace, group, dataId, name, addresses, tag, labels, time }) => (
                <Item
                  key={JSON.stringify([namespace, group, dataId, name])}
                  name={dataId}
                  to={href("config", { ns: namespace, group, id: dataId })}
                  namespace={namespace}
                  detail={labels ?? (tag === null ? (addresses ?? []).join(", ") : t("overviewGrayTag", { tag }))}
                >
                  <Time ms={time} />
                </Item>
              ))}
            </ul>
          )
        }
      </LoadState>
    </Card>
  );
}

const ROLLOUT_POLL_INTERVAL_MS = 15_000;
const MAX_ROLLOUTS = 6;

/** Lists the rollouts that have not ended. Renders nothing if there are none. */
export function OpenRollouts(): JSX.Element | null {
  const query = useLiveQuery(
    (namespace, signal) => listRollouts({ namespace, state: "open", limit: MAX_ROLLOUTS }, undefined, signal),
    "configs",
  );
  usePolling(ROLLOUT_POLL_INTERVAL_MS, query);
  if (!query.data?.items.length) return null;
  return (
    <Card title={t("overviewRollouts")} isFlush actions={<ViewAll page="rollouts" />}>
      <ul class="summary-list">
        {query.data.items.map((it) => (
          <Item
            key={it.id}
            name={changeSummary(it)}
            to={rolloutHref(it)}
            namespace={it.namespace}
            detail={[displayName(it.author), it.reason].filter(Boolean).join(" · ")}
          >
            <StateBadge rollout={it} />
            <Time ms={it.created} />
          </Item>
        ))}
      </ul>
    </Card>
  );
}

export function RecentChanges(): JSX.Element {
  const query = useLiveQuery(getRecentChanges, "configs");
  usePolling(HISTORY_POLL_INTERVAL_MS, query);
  return (
    <Card title={t("overviewChanges")} isFlush actions={<ViewAll page="changes" />}>
      <LoadState query={query}>
        {({ records }) =>
          records.length === 0 ? (
            <EmptyState icon="history" text={t("overviewNoChanges")} />
          ) : (
            <ul class="summary-list">
              {records.map((it) => (
                <Item
                  key={it.id}
                  name={it.dataId}
                  to={href("config", {
                    ns: it.namespace,
                    group: it.group,
                    id: it.dataId,
                    tab: "history",
                    v: String(it.id),
                  })}
                  namespace={it.namespace}
                  detail={[author(it), it.note].filter(Boolean).join(" · ")}
                >
                  {it.grayName === null ? (
                    <Badge>{t(`overview_${it.operation}`)}</Badge>
                  ) : (
                    <Badge tone="info">
                      {t(it.operation === "remove" ? "overviewGrayStopped" : "overviewGrayPublished")}
                    </Badge>
                  )}
                  <Time ms={it.time} />
                </Item>
              ))}
            </ul>
          )
        }
      </LoadState>
    </Card>
  );
}

/** Lists the largest namespaces. */
export function NamespaceSummary({ namespaces }: Pick<Counts, "namespaces">): JSX.Element {
  const largest = namespaces
    .map((it) => ({ id: it.id, configs: listedConfigs(it), services: it.services }))
    .toSorted((a, b) => b.configs + b.services - a.configs - a.services)
    .slice(0, MAX_NAMESPACES);
  const count = (id: string, kind: CountedKind, value: number) => (
    <td class="numeric" data-label={t(kind === "configs" ? "overviewConfigs" : "overviewServices")}>
      {value > 0 || can(listAction(kind), { namespace: id, kind }) ? (
        <a class="link" href={href(kind, { ns: id })}>
          {formatNumber(value)}
        </a>
      ) : (
        "–"
      )}
    </td>
  );
  return (
    <Card
      title={t("navNamespaces")}
      isFlush
      actions={
        <a class="link" href={href("namespaces")}>
          {t("overviewViewAll")}
        </a>
      }
    >
      <table>
        <thead>
          <tr>
            <th>{t("name")}</th>
            <th class="numeric">{t("overviewConfigs")}</th>
            <th class="numeric">{t("overviewServices")}</th>
          </tr>
        </thead>
        <tbody>
          {largest.map(({ id, configs, services }) => (
            <tr key={id}>
              <td>
                <a href={href(configs === 0 && services > 0 ? "services" : "configs", { ns: id })}>
                  <NamespaceLabel id={id} />
                </a>
              </td>
              {count(id, "configs", configs)}
              {count(id, "services", services)}
            </tr>
          ))}
        </tbody>
      </table>
    </Card>
  );
}
