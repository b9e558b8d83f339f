// The cluster page: node roles, replication lag and alarms.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { missingPermissionMessage } from "../../api/forbidden.ts";
import {
  type Cluster,
  getCluster,
  getConnectionCounts,
  getCounts,
  transferLeadership,
  type Node,
} from "../../api/server.ts";
import { useQuery, usePolling } from "../../hooks/query.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { showToast } from "../../components/toast.tsx";
import { formatNumber, t, type MessageKey } from "../../i18n.ts";
import { usePermissions } from "../access/permissions.tsx";

const POLL_INTERVAL_MS = 2000;
/** Counting scans all configs and services, so it is polled less often. */
const COUNTS_POLL_INTERVAL_MS = 15_000;

interface RowProps {
  node: Node;
  cluster: Cluster;
  connected: number | undefined;
  mayChange: boolean;
  onHandOver: () => void;
}

function Row({ node, cluster, connected, mayChange, onHandOver }: RowProps): JSX.Element {
  const isThis = node.id === cluster.nodeId;
  const behind = node.matchingIndex === null ? undefined : Math.max(0, (cluster.lastIndex ?? 0) - node.matchingIndex);
  return (
    <tr>
      <td class="mono">
        {node.http}
        {isThis && <span class="badge info">{t("thisNode")}</span>}
      </td>
      <td>
        <span class={node.role === "leader" ? "role leads" : "role"}>{t(node.role)}</span>
      </td>
      <td>
        <span class={node.isReachable ? "dot good" : "dot bad"}>
          {t(node.isReachable ? "reachable" : "unreachable")}
        </span>
        {node.waits !== null && <span class="muted"> {node.waits}</span>}
      </td>
      <td data-label={t("behind")}>{behind !== undefined && t("entries", { n: behind })}</td>
      <td data-label={t("connections")}>{connected !== undefined && formatNumber(connected)}</td>
      <td data-label={t("release")}>{node.release ?? (isThis ? cluster.release : "")}</td>
      <td class="actions">
        {node.role === "follower" && node.isReachable && (
          <button
            type="button"
            class="quiet"
            disabled={!mayChange}
            title={mayChange ? undefined : missingPermissionMessage("w", "cluster/members")}
            onClick={onHandOver}
          >
            {t("makeLeader")}
          </button>
        )}
      </td>
    </tr>
  );
}

function Stat({ name, value, total }: { name: MessageKey; value: number; total?: number }): JSX.Element {
  return (
    <div>
      <dt>{t(name)}</dt>
      <dd>
        {formatNumber(value)}
        {total !== undefined && <small> / {formatNumber(total)}</small>}
      </dd>
    </div>
  );
}

function Stats({ cluster }: { cluster: Cluster }): JSX.Element {
  const counted = useQuery(getCounts, []);
  usePolling(COUNTS_POLL_INTERVAL_MS, counted);
  const { members } = cluster;
  return (
    <dl class="stats">
      <Stat name="nodes" value={members.filter((it) => it.isReachable).length} total={members.length} />
      {counted.data !== undefined && (
        <>
          <Stat name="configurations" value={counted.data.configs} />
          <Stat name="services" value={counted.data.services} />
          <Stat name="healthyInstances" value={counted.data.healthyInstances} total={counted.data.instances} />
        </>
      )}
      <Stat name="revision" value={cluster.revision} />
    </dl>
  );
}

export function ClusterPage(): JSX.Element {
  const query = useQuery(getCluster, []);
  const connected = useQuery(getConnectionCounts, []);
  const permissions = usePermissions();
  const [next, setNext] = useState<Node | undefined>(undefined);
  usePolling(POLL_INTERVAL_MS, query);
  usePolling(POLL_INTERVAL_MS, connected);
  return (
    <section class="sheet">
      <h1>{t("cluster")}</h1>
      <LoadState query={query}>
        {(cluster) => (
          <>
            {cluster.leader === null && (
              <p class="alert warn" role="alert">
                {t("noLeader")}
              </p>
            )}
            {cluster.problems.length > 0 && (
              <div class="alert warn">
                <b>{t("problems")}</b>
                <ul>
                  {cluster.problems.map((it) => (
                    <li key={it}>{it}</li>
                  ))}
                </ul>
              </div>
            )}
            <Stats cluster={cluster} />
            <table>
              <thead>
                <tr>
                  {(["node", "role", "state", "behind", "connections", "release", "actions"] as const).map((it) => (
                    <th key={it}>{t(it)}</th>
                  ))}
                </tr>
              </thead>
              <tbody>
                {cluster.members.map((it) => (
                  <Row
                    key={it.id}
                    node={it}
                    cluster={cluster}
                    connected={connected.data?.get(it.http)}
                    mayChange={permissions.data?.areas["members"]?.includes("w") !== false}
                    onHandOver={() => setNext(it)}
                  />
                ))}
              </tbody>
            </table>
          </>
        )}
      </LoadState>
      {next !== undefined && (
        <FormDialog
          title={t("makeLeader")}
          action={t("makeLeader")}
          onDone={async () => {
            await transferLeadership(next.id);
            query.refetch();
            showToast(t("handedOver", { name: next.http }));
          }}
          onClose={() => setNext(undefined)}
        >
          <p>{t("makeLeaderDetail", { name: next.http })}</p>
        </FormDialog>
      )}
    </section>
  );
}
