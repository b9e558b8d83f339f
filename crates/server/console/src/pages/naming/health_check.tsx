// The form fields of a cluster's health check.

import type { JSX } from "preact";

import { missingPermissionMessage } from "../../api/forbidden.ts";
import {
  CHECK_TYPES,
  type CheckPatch,
  type CheckType,
  type ClusterSettings,
  DEFAULT_CHECK_TIMEOUT_MS,
} from "../../api/service_settings.ts";
import { Checkbox } from "../../components/checkbox.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { t } from "../../i18n.ts";
import { me } from "../../permissions.ts";

const TIMEOUT_MS = { min: 50, max: 30_000 };
const HEADER = /^\s*[\w!#$%&'*+.^`~-]+\s*:/;

const isInRange = (text: string, min: number, max: number): boolean =>
  /^\d+$/.test(text) && Number(text) >= min && Number(text) <= max;

export const isPort = (text: string): boolean => isInRange(text, 1, 65_535);

const toCheckType = (value: string): CheckType => CHECK_TYPES.find((it) => it === value) ?? "NONE";

const storedValues = ({ healthChecker, usesInstancePort, checkPort }: ClusterSettings) => ({
  type: healthChecker.type,
  path: healthChecker.path ?? "",
  headers: healthChecker.headers ?? "",
  status: String(healthChecker.expectedResponseCode ?? 200),
  timeoutMs: String(healthChecker.timeoutMs ?? ""),
  usesInstancePort,
  port: String(checkPort),
});

type CheckValues = ReturnType<typeof storedValues>;
/** The fields that the user has touched. */
export type CheckEdits = Partial<CheckValues>;

interface EditedCheck {
  values: CheckValues;
  /** The visible fields that differ from the stored ones. */
  patch: CheckPatch;
  isChanged: boolean;
  errors: Partial<Record<keyof CheckValues, string>>;
}

export function editCheck(cluster: ClusterSettings, edits: CheckEdits): EditedCheck {
  const stored = storedValues(cluster);
  const values = { ...stored, ...edits };
  const { type, path, headers, status, timeoutMs, usesInstancePort, port } = values;
  const isChecked = type !== "NONE";
  const hasPort = isChecked && !usesInstancePort;
  const changesHttp = (name: keyof CheckValues) => type === "HTTP" && values[name] !== stored[name];
  const changesTimeout = isChecked && timeoutMs !== stored.timeoutMs;
  const healthChecker = {
    ...(type !== stored.type && { type }),
    ...(changesHttp("path") && { path: path.trim() }),
    ...(changesHttp("headers") && { headers }),
    ...(changesHttp("status") && { expectedResponseCode: Number(status) }),
    ...(changesTimeout && { timeoutMs: timeoutMs === "" ? null : Number(timeoutMs) }),
  };
  const ports = {
    ...(hasPort && port !== stored.port && { checkPort: Number(port) }),
    ...(isChecked && usesInstancePort !== stored.usesInstancePort && { usesInstancePort }),
  };
  const areHeadersValid = headers === "" || headers.split("|").every((it) => HEADER.test(it));
  const isTimeoutValid = timeoutMs === "" || isInRange(timeoutMs, TIMEOUT_MS.min, TIMEOUT_MS.max);
  const errors = {
    ...(changesHttp("headers") && !areHeadersValid && { headers: t("invalidCheckHeaders") }),
    ...(changesHttp("status") && !isInRange(status, 200, 599) && { status: t("invalidCheckStatus") }),
    ...(changesTimeout && !isTimeoutValid && { timeoutMs: t("invalidCheckTimeout", TIMEOUT_MS) }),
    ...(hasPort && !isPort(port) && { port: t("invalidCheckPort") }),
  };
  const isChanged = Object.keys({ ...healthChecker, ...ports }).length > 0;
  return { values, patch: { healthChecker, ...ports }, isChanged, errors };
}

/** Explains why the user cannot store a cluster. An HTTP check or a MySQL login needs `a`, even if it is unchanged. */
export function deniedCheck(namespace: string, cluster: ClusterSettings, type: CheckType): string | undefined {
  const needsAdmin = type === "HTTP" || (type === "MYSQL" && Boolean(cluster.healthChecker.user));
  const isDenied = needsAdmin && me.value?.permissions[namespace]?.isAdministered === false;
  return isDenied ? missingPermissionMessage("a", `${namespace}:*:*`) : undefined;
}

interface HealthCheckFieldsProps {
  check: EditedCheck;
  /** Returns the reason for which the server has rejected a field. */
  errorOf: (field: "path" | "status" | "headers") => string | undefined;
  onEdit: (edits: CheckEdits) => void;
}

export function HealthCheckFields({ check, errorOf, onEdit }: HealthCheckFieldsProps): JSX.Element {
  const { values, errors } = check;
  const isChecked = values.type !== "NONE";
  return (
    <>
      <SelectField
        label={t("healthCheck")}
        value={values.type}
        values={CHECK_TYPES}
        named={(value) => t(`checkType_${toCheckType(value)}`)}
        onChange={(value) => onEdit({ type: toCheckType(value) })}
      />
      {values.type === "HTTP" && (
        <>
          <Field
            label={t("checkPath")}
            value={values.path}
            onInput={(path) => onEdit({ path })}
            placeholder="/health"
            hint={t("checkPathHint")}
            error={errorOf("path")}
          />
          <Field
            label={t("checkStatus")}
            value={values.status}
            onInput={(status) => onEdit({ status })}
            error={errors.status ?? errorOf("status")}
          />
          <Field
            label={t("checkHeaders")}
            value={values.headers}
            onInput={(headers) => onEdit({ headers })}
            hint={t("checkHeadersHint")}
            error={errors.headers ?? errorOf("headers")}
          />
        </>
      )}
      {isChecked && (
        <>
          <Field
            label={t("checkTimeout")}
            value={values.timeoutMs}
            onInput={(timeoutMs) => onEdit({ timeoutMs })}
            placeholder={String(DEFAULT_CHECK_TIMEOUT_MS)}
            hint={t("checkTimeoutHint")}
            error={errors.timeoutMs}
          />
          <Checkbox
            label={t("checkInstancePort")}
            isChecked={values.usesInstancePort}
            onChange={(usesInstancePort) => onEdit({ usesInstancePort })}
          />
        </>
      )}
      {isChecked && !values.usesInstancePort && (
        <Field label={t("checkPort")} value={values.port} onInput={(port) => onEdit({ port })} error={errors.port} />
      )}
    </>
  );
}
