// The service detail page, with instances and subscribers tabs.

import type { JSX } from "preact";

import { listInstances, type ServiceKey, listSubscribers } from "../../api/services.ts";
import { useQuery, usePolling, useServerEvents } from "../../hooks/query.ts";
import { EmptyState } from "../../components/states.tsx";
import { Heading } from "../../components/heading.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { queryParam } from "../../router.ts";
import { t } from "../../i18n.ts";
import { Instances } from "./instances.tsx";
import { usePermissions } from "../access/permissions.tsx";

const POLL_INTERVAL_MS = 5000;

function Subscribers({ serviceKey }: { serviceKey: ServiceKey }): JSX.Element {
  const query = useQuery((signal) => listSubscribers(serviceKey, signal), []);
  usePolling(POLL_INTERVAL_MS, query);
  return (
    <LoadState query={query}>
      {({ total, silentNodes, items }) =>
        items.length === 0 && silentNodes === 0 ? (
          <EmptyState text={t("noSubscribers")} />
        ) : (
          <div class="sheet">
            {silentNodes > 0 && <p class="alert warn">{t("silentNodes", { n: silentNodes })}</p>}
            <p class="muted">
              {total === 0 ? t("noSubscribers") : t("count", { n: total })}
              {total > items.length && ` · ${t("firstOnes", { n: items.length })}`}
            </p>
            <table hidden={total === 0}>
              <thead>
                <tr>
                  {(["address", "clientProgram", "application"] as const).map((it) => (
                    <th key={it}>{t(it)}</th>
                  ))}
                </tr>
              </thead>
              <tbody>
                {items.map(({ ip, port, agent, app }) => (
                  <tr key={`${ip} ${port} ${agent} ${app}`}>
                    <td class="mono">{port === 0 ? ip : `${ip}:${port}`}</td>
                    <td>{agent}</td>
                    <td>{app}</td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        )
      }
    </LoadState>
  );
}

const TABS = ["instances", "subscribers"] as const;

export function ServicePage({ serviceKey }: { serviceKey: ServiceKey }): JSX.Element {
  const tab = TABS.find((it) => it === queryParam("tab")) ?? "instances";
  const address = queryParam("address");
  const instances = useQuery((signal) => listInstances(serviceKey, address, signal), [address]);
  const permissions = usePermissions(serviceKey);
  const mayWrite = permissions.data?.key?.includes("w") !== false;
  useServerEvents(instances.refetch, ({ services, again }) => {
    const isThis = (it: ServiceKey) =>
      it.name === serviceKey.name && it.group === serviceKey.group && it.namespace === serviceKey.namespace;
    return again.includes("services") || services.some(isThis);
  });
  return (
    <section class="detail">
      <Heading
        list="services"
        title={serviceKey.name}
        about={
          <>
            <span>{serviceKey.group}</span>
            {instances.data !== undefined && address === "" && (
              <span>{t("instancesOf", { n: instances.data.total })}</span>
            )}
          </>
        }
        tabs={TABS}
        tab={tab}
      />
      {!mayWrite && <p class="alert warn">{t("mayOnlyRead")}</p>}
      {tab === "instances" ? (
        <Instances serviceKey={serviceKey} query={instances} mayWrite={mayWrite} />
      ) : (
        <Subscribers serviceKey={serviceKey} />
      )}
    </section>
  );
}
