// Dialog that edits the health check and metadata of a service's cluster.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type ClusterSettings, updateCluster } from "../../api/service_settings.ts";
import type { ServiceKey } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { KeyValueEditor } from "../../components/key_value_editor.tsx";
import { showToast } from "../../components/toast.tsx";
import { t } from "../../i18n.ts";
import { createPatch, findInvalidRow, fromRows, toRows } from "../../key_values.ts";
import { useFieldErrors } from "./field_errors.ts";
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
  const { errors, attempt } = useFieldErrors(edits, metadata);
  const check = editCheck(cluster, edits);
  const denied = deniedCheck(serviceKey.namespace, cluster, check.values.type);
  const isCheckValid = !hasHealthCheck || Object.keys(check.errors).length === 0;
  const save = () =>
    updateCluster(serviceKey, name, { ...check.patch, metadata: createPatch(cluster.metadata, fromRows(metadata)) });
  return (
    <FormDialog
      title={t("editClusterTitle", { name })}
      action={t("save")}
      facts={serviceFacts(serviceKey)}
      isReady={isCheckValid && denied === undefined && findInvalidRow(metadata) < 0}
      confirm={() => attempt(save)}
      onDone={async () => {
        showToast(t("clusterSaved", { name }));
        onDone();
      }}
      onClose={onClose}
    >
      {hasHealthCheck && (
        <HealthCheckFields check={check} rejected={errors} onEdit={(edit) => setEdits({ ...edits, ...edit })} />
      )}
      <KeyValueEditor label={t("metadata")} rows={metadata} error={errors.metadata} onChange={setMetadata} />
      {denied !== undefined && <Alert tone="warn">{denied}</Alert>}
    </FormDialog>
  );
}
