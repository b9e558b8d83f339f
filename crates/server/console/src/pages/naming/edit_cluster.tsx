// Dialog that edits the health check and metadata of a service's cluster.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type ClusterSettings, findServiceField, updateCluster } from "../../api/service_settings.ts";
import type { ServiceKey } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { KeyValueEditor } from "../../components/key_value_editor.tsx";
import { showToast } from "../../components/toast.tsx";
import { useRejection } from "../../hooks/rejection.ts";
import { t } from "../../i18n.ts";
import { createPatch, findInvalidRow, fromRows, toRows } from "../../key_values.ts";
import { type CheckEdits, deniedCheck, editCheck, HealthCheckFields } from "./health_check.tsx";
import { serviceFacts } from "./service_dialogs.tsx";

interface EditClusterProps {
  serviceKey: ServiceKey;
  name: string;
  cluster: ClusterSettings;
  hasHealthCheck: boolean;
  onDone: () => void;
  onClose: () => void;
}

export function EditClusterDialog(props: EditClusterProps): JSX.Element {
  const { serviceKey, name, cluster, hasHealthCheck, onDone, onClose } = props;
  const [edits, setEdits] = useState<CheckEdits>({});
  const [metadata, setMetadata] = useState(() => toRows(cluster.metadata));
  const check = editCheck(cluster, edits);
  const { errorOf, explain } = useRejection({ ...check.values, metadata }, findServiceField);
  const denied = deniedCheck(serviceKey.namespace, cluster, check.values.type);
  const isCheckValid = !hasHealthCheck || Object.keys(check.errors).length === 0;
  const save = async () => {
    const patch = { ...check.patch, metadata: createPatch(cluster.metadata, fromRows(metadata)) };
    await updateCluster(serviceKey, name, patch).catch(explain);
    showToast(t("clusterSaved", { name }));
    onDone();
  };
  return (
    <FormDialog
      title={t("editClusterTitle", { name })}
      action={t("save")}
      facts={serviceFacts(serviceKey)}
      isReady={isCheckValid && denied === undefined && findInvalidRow(metadata) < 0}
      onDone={save}
      onClose={onClose}
    >
      {hasHealthCheck && (
        <HealthCheckFields check={check} errorOf={errorOf} onEdit={(edit) => setEdits({ ...edits, ...edit })} />
      )}
      <KeyValueEditor label={t("metadata")} rows={metadata} error={errorOf("metadata")} onChange={setMetadata} />
      {denied !== undefined && <Alert tone="warn">{denied}</Alert>}
    </FormDialog>
  );
}
