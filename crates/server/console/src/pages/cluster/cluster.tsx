// The cluster page: node roles, replication lag, data size, disk use, alarms, the last backup and encryption keys.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import {
  getCluster,
  getConnectionCounts,
  getReplication,
  type Node,
  type Replication,
  transferLeadership,
} from "../../api/server.ts";
import { Badge, Status } from "../../components/badge.tsx";
import { CodeSpans } from "../../components/code_spans.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Page } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { Stat } from "../../components/stat.tsx";
import { showToast } from "../../components/toast.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatNumber, formatSize, t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { clusterStatus, hasQuorum, isNodeUnreachable } from "../../status.ts";
import { BackupHealth, EncryptionCard } from "./data_protection.tsx";
import { Alarms, HealthStats } from "./health.tsx";

const POLL_INTERVAL_MS = 2000;
const COLUMNS = [
  "node",
  "nodeRole",
  "state",
  "nodeLag",
  "nodeDisk",
  "nodeConnections",
  "nodeVersion",
  "nodePeerAddress",
  "actions",
] as const;

interface NodeRowProps {
  node: Node;
  isServing: boolean;
  version: string | null;
  replica: Replication["nodes"][number] | undefined;
  connections: number | undefined;
  onTransfer: () => void;
}

const usage = (used: number, total: number) => ({
  percent: Math.floor((100 * used) / total),
  total: formatSize(total),
});

function DataSize({ report }: { report: Replication | undefined }): JSX.Element {
  return (
    <Stat
      label={t("clusterDataSize")}
      value={report && formatSize(report.dataBytes)}
      note={report && t("clusterQuotaUse", usage(report.dataBytes, report.dataQuotaBytes))}
      tone={clusterStatus.value?.alarms.some((it) => it.code === "data_quota") ? "warn" : undefined}
    />
  );
}

function NodeStatus({ node }: { node: Node }): JSX.Element {
  if (isNodeUnreachable.value) return <Status>{t("nodeUnknown")}</Status>;
  return (
    <Status tone={node.isReachable ? "good" : "bad"}>
      {t(node.isReachable ? "nodeReachable" : "nodeUnreachable")}
    </Status>
  );
}

function NodeRow({ node, isServing, version, replica, connections, onTransfer }: NodeRowProps): JSX.Element {
  const { lag = null, disk } = replica ?? {};
  const mayTransfer = node.role === "follower" && node.isReachable && hasQuorum.value && can("w", { area: "members" });
  return (
    <tr>
      <td>
        <span class="mono" title={node.id}>
          {node.http}
        </span>
        {isServing && <Badge>{t("thisNode")}</Badge>}
      </td>
      <td>
        <Badge tone={node.role === "leader" ? "info" : "neutral"}>{t(`nodeRole_${node.role}`)}</Badge>
      </td>
      <td>
        <NodeStatus node={node} />
        {node.waits !== null && (
          <p class="muted" lang="en">
            <CodeSpans text={node.waits} />
          </p>
        )}
      </td>
      <td data-label={t("nodeLag")}>
        {lag === null ? "–" : t(lag === 0 ? "lagNone" : lag === 1 ? "lagOne" : "lagMany", { n: lag })}
      </td>
      <td data-label={t("nodeDisk")}>
        {disk ? t("nodeDiskUse", usage(disk.usedBytes, disk.usedBytes + disk.freeBytes)) : "–"}
      </td>
      <td data-label={t("nodeConnections")}>{connections === undefined ? "–" : formatNumber(connections)}</td>
      <td data-label={t("nodeVersion")}>{version ?? "–"}</td>
      <td class="mono muted" data-label={t("nodePeerAddress")}>
        {node.peer}
      </td>
      <td class="actions">
        <RowActions
          name={node.http}
          actions={[{ label: t("makeLeader"), onSelect: onTransfer, isHidden: !mayTransfer }]}
        />
      </td>
    </tr>
  );
}

export function ClusterPage(): JSX.Element {
  const cluster = useQuery(getCluster, []);
  const connections = useQuery(getConnectionCounts, []);
  const replication = useQuery(getReplication, []);
  const [target, setTarget] = useState<Node | undefined>(undefined);
  usePolling(POLL_INTERVAL_MS, cluster);
  usePolling(POLL_INTERVAL_MS, connections, can("r", { area: "clients" }));
  usePolling(POLL_INTERVAL_MS, replication);
  const leader = cluster.data?.members.find((it) => it.role === "leader");
  return (
    <Page title={t("navCluster")} description={t("clusterDescription")}>
      <LoadState query={cluster}>
        {({ members, nodeId, release, revision, term }) => (
          <>
            <Alarms />
            <div class="stats">
              <HealthStats />
              <Stat label={t("raftTerm")} value={term} note={t("raftTermNote")} />
              <Stat label={t("clusterRevision")} value={revision} note={t("clusterRevisionNote")} />
              <DataSize report={replication.data} />
              {can("r", { area: "backup" }) && <BackupHealth />}
            </div>
            <div class="table-scroll">
              <table aria-label={t("nodeList")}>
                <thead>
                  <tr>
                    {COLUMNS.map((it) => (
                      <th key={it}>{t(it)}</th>
                    ))}
                  </tr>
                </thead>
                <tbody>
                  {members.map((it) => (
                    <NodeRow
                      key={it.id}
                      node={it}
                      isServing={it.id === nodeId}
                      version={it.release ?? (it.id === nodeId ? release : null)}
                      replica={replication.data?.nodes.find(({ id }) => id === it.id)}
                      connections={connections.data?.get(it.http)}
                      onTransfer={() => setTarget(it)}
                    />
                  ))}
                </tbody>
              </table>
            </div>
            {can("r", { area: "state" }) && <EncryptionCard />}
          </>
        )}
      </LoadState>
      {target !== undefined && (
        <ConfirmDialog
          title={t("transferTitle")}
          action={t("makeLeader")}
          facts={[
            { label: t("currentLeader"), value: leader?.http ?? "–", isCode: true },
            { label: t("newLeader"), value: target.http, isCode: true },
          ]}
          onDone={async () => {
            await transferLeadership(target.id);
            cluster.refetch();
            showToast(t("transferDone", { name: target.http }));
          }}
          onClose={() => setTarget(undefined)}
        >
          <p>{t("transferText")}</p>
        </ConfirmDialog>
      )}
    </Page>
  );
}
