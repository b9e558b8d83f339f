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
import { describeThreshold } from "./status.tsx";

interface SettingsProps {
  serviceKey: ServiceKey;
  settings: ServiceSettings;
  mayWrite: boolean;
  onChange: () => void;
}

function checkedPort({ healthChecker, usesInstancePort, checkPort }: ClusterSettings): string {
  if (healthChecker.type === "NONE") return "";
  return usesInstancePort ? t("instancePort") : String(checkPort);
}

function checkCondition({ healthChecker: { expectedResponseCode: status, timeoutMs } }: ClusterSettings): string {
  const ms = timeoutMs ?? DEFAULT_CHECK_TIMEOUT_MS;
  return status === undefined ? t("checkWithin", { ms }) : t("checkStatusWithin", { status, ms });
}

export function Settings({ serviceKey, settings, mayWrite, onChange }: SettingsProps): JSX.Element {
  const { protectThreshold, metadata, selector, isEphemeral } = settings;
  const [editing, setEditing] = useState<{ name: string; cluster: ClusterSettings } | undefined>(undefined);
  const clusters = Object.entries(settings.clusters);
  const facts = [
    { label: t("protectionThreshold"), value: describeThreshold(protectThreshold) },
    {
      label: t("metadata"),
      value: Object.keys(metadata).length > 0 ? <KeyValueTags entries={metadata} /> : t("notSet"),
    },
    { label: t("serviceSelector"), value: selector === "" ? t("notSet") : selector, isCode: selector !== "" },
  ];
  const renderRow = ([name, cluster]: [string, ClusterSettings]) => {
    const { healthChecker } = cluster;
    const edit = writeAction({ label: t("edit"), onSelect: () => setEditing({ name, cluster }) });
    return (
      <tr key={name}>
        <td class="mono">{name}</td>
        <td data-label={t("healthCheck")}>
          {isEphemeral ? t("checkByClient") : t(`checkType_${healthChecker.type}`)}{" "}
          {!isEphemeral && <span class="mono">{healthChecker.path}</span>}
          {!isEphemeral && healthChecker.type !== "NONE" && <small class="cell-note">{checkCondition(cluster)}</small>}
        </td>
        {!isEphemeral && <td data-label={t("checkPort")}>{checkedPort(cluster)}</td>}
        <td class="grow">
          <KeyValueTags entries={cluster.metadata} />
        </td>
        {mayWrite && (
          <td class="actions">
            <RowActions name={name} actions={[edit]} />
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
      <Card title={t("serviceClusters")} description={isEphemeral && t("healthCheckEphemeral")} isFlush>
        {clusters.length === 0 ? (
          <EmptyState text={t("noClusters")} />
        ) : (
          <table>
            <thead>
              <tr>
                <th>{t("instanceCluster")}</th>
                <th>{t("healthCheck")}</th>
                {!isEphemeral && <th>{t("checkPort")}</th>}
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
          name={editing.name}
          cluster={editing.cluster}
          hasHealthCheck={!isEphemeral}
          onDone={onChange}
          onClose={() => setEditing(undefined)}
        />
      )}
    </>
  );
}
