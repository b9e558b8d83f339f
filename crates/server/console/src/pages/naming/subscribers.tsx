// The clients that subscribe to a service.

import type { JSX } from "preact";

import { listSubscribers, type ServiceKey, type Subscriber } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { EmptyState } from "../../components/states.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";

const POLL_INTERVAL_MS = 5000;

function SubscriberTable({ subscribers }: { subscribers: Subscriber[] }): JSX.Element {
  if (subscribers.length === 0) {
    return <EmptyState icon="listeners" title={t("noSubscribers")} text={t("noSubscribersHint")} />;
  }
  return (
    <table>
      <thead>
        <tr>
          <th>{t("address")}</th>
          <th>{t("subscriberClient")}</th>
          <th>{t("application")}</th>
        </tr>
      </thead>
      <tbody>
        {subscribers.map(({ ip, port, agent, app }) => (
          <tr key={`${ip} ${port} ${agent} ${app}`}>
            <td class="mono">{port === 0 ? ip : `${ip}:${port}`}</td>
            <td>{agent}</td>
            <td>{app}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

export function Subscribers({ serviceKey }: { serviceKey: ServiceKey }): JSX.Element {
  const query = useQuery((signal) => listSubscribers(serviceKey, signal), []);
  usePolling(POLL_INTERVAL_MS, query);
  return (
    <LoadState query={query}>
      {({ total, silentNodes, items }) => (
        <>
          <IncompleteResults unreachableNodes={silentNodes} />
          {total > items.length && <Alert>{t("subscribersTruncated", { n: items.length, total })}</Alert>}
          <SubscriberTable subscribers={items} />
        </>
      )}
    </LoadState>
  );
}
