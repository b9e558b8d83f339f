// Dialog that edits the health check and metadata of a service's cluster.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { missingPermissionMessage } from "../../api/forbidden.ts";
import {
  CHECK_TYPES,
  type CheckType,
  type ClusterSettings,
  DEFAULT_CHECK_TIMEOUT_MS,
  updateCluster,
} from "../../api/service_settings.ts";
import type { ServiceKey } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { KeyValueEditor } from "../../components/key_value_editor.tsx";
import { showToast } from "../../components/toast.tsx";
import { t } from "../../i18n.ts";
import { createPatch, findInvalidRow, fromRows, toRows } from "../../key_values.ts";
import { me } from "../../permissions.ts";
import { serviceFacts } from "./service_dialogs.tsx";

const MAX_PORT = 65_535;
const TIMEOUT_MS = { min: 50, max: 30_000 };
const HEADER = /^\s*[\w!#$%&'*+.^`~-]+\s*:/;

const isInRange = (text: string, min: number, max: number): boolean =>
  /^\d+$/.test(text) && Number(text) >= min && Number(text) <= max;

const toCheckType = (value: string): CheckType => CHECK_TYPES.find((it) => it === value) ?? "NONE";

interface EditClusterProps {
  serviceKey: ServiceKey;
  name: string;
  cluster: ClusterSettings;
  hasHealthCheck: boolean;
  onDone: () => void;
  onClose: () => void;
}

export function EditClusterDialog({
  serviceKey,
  name,
  cluster,
  hasHealthCheck,
  onDone,
  onClose,
}: EditClusterProps): JSX.Element {
  const original = cluster.healthChecker;
  const [type, setType] = useState(original.type);
  const [path, setPath] = useState(original.path ?? "");
  const [headers, setHeaders] = useState(original.headers ?? "");
  const [status, setStatus] = useState(String(original.expectedResponseCode ?? 200));
  const [timeoutMs, setTimeoutMs] = useState(String(original.timeoutMs ?? ""));
  const [usesInstancePort, setUsesInstancePort] = useState(cluster.usesInstancePort);
  const [port, setPort] = useState(String(cluster.checkPort));
  const [metadata, setMetadata] = useState(() => toRows(cluster.metadata));

  const isHttp = type === "HTTP";
  const isChecked = hasHealthCheck && type !== "NONE";
  const hasPort = isChecked && !usesInstancePort;
  const isPortValid = !hasPort || isInRange(port, 1, MAX_PORT);
  const isStatusValid = !isHttp || isInRange(status, 200, 599);
  const isTimeoutValid = !isChecked || timeoutMs === "" || isInRange(timeoutMs, TIMEOUT_MS.min, TIMEOUT_MS.max);
  const isTimeoutEdited = isChecked && timeoutMs !== String(original.timeoutMs ?? "");
  const areHeadersEdited = isHttp && headers !== (original.headers ?? "");
  const areHeadersValid = !areHeadersEdited || headers === "" || headers.split("|").every((it) => HEADER.test(it));
  // The server requires the administer permission to store an HTTP check or a MySQL login, even an unchanged one.
  const needsAdmin = isHttp || (type === "MYSQL" && Boolean(original.user));
  const isValid = isPortValid && isStatusValid && isTimeoutValid && areHeadersValid;
  const isDenied = needsAdmin && me.value?.permissions[serviceKey.namespace]?.isAdministered === false;
  const save = async () => {
    await updateCluster(serviceKey, name, {
      healthChecker: {
        ...(type !== original.type && { type }),
        ...(isHttp && path !== (original.path ?? "") && { path: path.trim() }),
        ...(areHeadersEdited && { headers }),
        ...(isHttp && Number(status) !== original.expectedResponseCode && { expectedResponseCode: Number(status) }),
        ...(isTimeoutEdited && { timeoutMs: timeoutMs === "" ? null : Number(timeoutMs) }),
      },
      checkPort: hasPort && Number(port) !== cluster.checkPort ? Number(port) : undefined,
      usesInstancePort: usesInstancePort === cluster.usesInstancePort ? undefined : usesInstancePort,
      metadata: createPatch(cluster.metadata, fromRows(metadata)),
    });
    showToast(t("clusterSaved", { name }));
    onDone();
  };
  return (
    <FormDialog
      title={t("editClusterTitle", { name })}
      action={t("save")}
      facts={serviceFacts(serviceKey)}
      isReady={isValid && !isDenied && findInvalidRow(metadata) < 0}
      onDone={save}
      onClose={onClose}
    >
      {hasHealthCheck && (
        <SelectField
          label={t("healthCheck")}
          value={type}
          values={CHECK_TYPES}
          named={(value) => t(`checkType_${toCheckType(value)}`)}
          onChange={(value) => setType(toCheckType(value))}
        />
      )}
      {isDenied && <Alert tone="warn">{missingPermissionMessage("a", `${serviceKey.namespace}:*:*`)}</Alert>}
      {hasHealthCheck && isHttp && (
        <>
          <Field
            label={t("checkPath")}
            value={path}
            onInput={setPath}
            placeholder="/health"
            hint={t("checkPathHint")}
          />
          <Field
            label={t("checkStatus")}
            value={status}
            onInput={setStatus}
            error={isStatusValid ? undefined : t("invalidCheckStatus")}
          />
          <Field
            label={t("checkHeaders")}
            value={headers}
            onInput={setHeaders}
            hint={t("checkHeadersHint")}
            error={areHeadersValid ? undefined : t("invalidCheckHeaders")}
          />
        </>
      )}
      {isChecked && (
        <Field
          label={t("checkTimeout")}
          value={timeoutMs}
          onInput={setTimeoutMs}
          placeholder={String(DEFAULT_CHECK_TIMEOUT_MS)}
          hint={t("checkTimeoutHint")}
          error={isTimeoutValid ? undefined : t("invalidCheckTimeout", TIMEOUT_MS)}
        />
      )}
      {isChecked && (
        <Checkbox label={t("checkInstancePort")} isChecked={usesInstancePort} onChange={setUsesInstancePort} />
      )}
      {hasPort && (
        <Field
          label={t("checkPort")}
          value={port}
          onInput={setPort}
          error={isPortValid ? undefined : t("invalidCheckPort")}
        />
      )}
      <KeyValueEditor label={t("metadata")} rows={metadata} onChange={setMetadata} />
    </FormDialog>
  );
}
