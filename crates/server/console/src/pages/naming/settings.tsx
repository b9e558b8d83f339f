// A service's settings, and the health check and metadata of each of its clusters.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type ClusterSettings, DEFAULT_CHECK_TIMEOUT_MS, type ServiceSettings } from "../../api/service_settings.ts";
import type { ServiceKey } from "../../api/services.ts";
import { Facts } from "../../components/facts.tsx";
import { KeyValueTags } from "../../components/key_value_editor.tsx";
import { Card } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { writeAction } from "../../components/write_controls.tsx";
import { t } from "../../i18n.ts";
import { EditClusterDialog } from "./edit_cluster.tsx";

interface SettingsProps {
  serviceKey: ServiceKey;
  settings: ServiceSettings;
  mayWrite: boolean;
  onChange: () => void;
}

function checkPort({ healthChecker, useInstancePortForCheck, healthyCheckPort }: ClusterSettings): string {
  if (healthChecker.type === "NONE") return "";
  return useInstancePortForCheck ? t("instancePort") : String(healthyCheckPort);
}

function checkCondition({ healthChecker: { expectedResponseCode: status, timeoutMs } }: ClusterSettings): string {
  const ms = timeoutMs ?? DEFAULT_CHECK_TIMEOUT_MS;
  return status === undefined ? t("checkWithin", { ms }) : t("checkStatusWithin", { status, ms });
}

export function Settings({ serviceKey, settings, mayWrite, onChange }: SettingsProps): JSX.Element {
  const { protectThreshold, metadata, selector, ephemeral } = settings;
  const [editing, setEditing] = useState<ClusterSettings | undefined>(undefined);
  const clusters = Object.values(settings.clusterMap);
  const facts = [
    { label: t("protectionThreshold"), value: protectThreshold < 0 ? t("protectionOff") : protectThreshold },
    {
      label: t("metadata"),
      value: Object.keys(metadata).length > 0 ? <KeyValueTags entries={metadata} /> : t("notSet"),
    },
    { label: t("serviceSelector"), value: selector.expression ?? t("notSet"), isCode: selector.type !== "none" },
  ];
  const renderRow = (cluster: ClusterSettings) => {
    const { clusterName, healthChecker } = cluster;
    const edit = writeAction({ label: t("edit"), onSelect: () => setEditing(cluster) });
    return (
      <tr key={clusterName}>
        <td class="mono">{clusterName}</td>
        <td data-label={t("healthCheck")}>
          {ephemeral ? t("checkByClient") : t(`checkType_${healthChecker.type}`)}{" "}
          {!ephemeral && <span class="mono">{healthChecker.path}</span>}
          {!ephemeral && healthChecker.type !== "NONE" && <small class="cell-note">{checkCondition(cluster)}</small>}
        </td>
        {!ephemeral && <td data-label={t("checkPort")}>{checkPort(cluster)}</td>}
        <td class="grow">
          <KeyValueTags entries={cluster.metadata} />
        </td>
        {mayWrite && (
          <td class="actions">
            <RowActions name={clusterName} actions={[edit]} />
          </td>
        )}
      </tr>
    );
  };
  return (
    <>
      <Card title={t("service")}>
        <Facts facts={facts} />
      </Card>
      <Card title={t("serviceClusters")} description={ephemeral && t("healthCheckEphemeral")} isFlush>
        {clusters.length === 0 ? (
          <EmptyState text={t("noClusters")} />
        ) : (
          <table>
            <thead>
              <tr>
                <th>{t("instanceCluster")}</th>
                <th>{t("healthCheck")}</th>
                {!ephemeral && <th>{t("checkPort")}</th>}
                <th>{t("metadata")}</th>
                {mayWrite && <th>{t("actions")}</th>}
              </tr>
            </thead>
            <tbody>{clusters.map(renderRow)}</tbody>
          </table>
        )}
      </Card>
      {editing && (
        <EditClusterDialog
          serviceKey={serviceKey}
          cluster={editing}
          hasHealthCheck={!ephemeral}
          onDone={onChange}
          onClose={() => setEditing(undefined)}
        />
      )}
    </>
  );
}
