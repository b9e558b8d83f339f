// Dialogs that create, edit and delete a service.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { ApiError } from "../../api/client.ts";
import {
  createService,
  deleteService,
  findServiceField,
  type ServiceSettings,
  updateService,
} from "../../api/service_settings.ts";
import type { ServiceKey } from "../../api/services.ts";
import { ConfirmDialog, FormDialog } from "../../components/dialog.tsx";
import { type Fact, namespaceFact } from "../../components/facts.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { KeyValueEditor } from "../../components/key_value_editor.tsx";
import { showToast } from "../../components/toast.tsx";
import { useRejection } from "../../hooks/rejection.ts";
import { t } from "../../i18n.ts";
import { createPatch, findInvalidRow, fromRows, type KeyValueRow, toRows } from "../../key_values.ts";
import { DEFAULT_GROUP, href, navigate } from "../../router.ts";
import { describeThreshold } from "./status.tsx";

/** Nacos's error code `SERVICE_ALREADY_EXIST`. */
const SERVICE_EXISTS = 21007;
const INVALID_NAME = /[\s\u4e00-\u9fa5]|^@|@@/;

export const serviceFacts = ({ namespace, group, name }: ServiceKey): Fact[] => [
  namespaceFact(namespace),
  { label: t("group"), value: group, isCode: true },
  { label: t("service"), value: name, isCode: true },
];

/** The server stores a 32-bit number. */
const isValidThreshold = (text: string): boolean =>
  text.trim() !== "" && Number.isFinite(Math.fround(Number(text))) && Number(text) <= 1;

interface ThresholdFieldProps {
  value: string;
  isValid: boolean;
  onInput: (value: string) => void;
}

function ThresholdField({ value, isValid, onInput }: ThresholdFieldProps): JSX.Element {
  const threshold = Number(value);
  return (
    <Field
      label={t("protectionThreshold")}
      value={value}
      onInput={onInput}
      hint={threshold < 0 ? t("protectionOffHint") : `${describeThreshold(threshold)} ${t("protectionTurnOff")}`}
      error={isValid ? undefined : t("invalidThreshold")}
    />
  );
}

export function CreateServiceDialog({ namespace, onClose }: { namespace: string; onClose: () => void }): JSX.Element {
  const [name, setName] = useState("");
  const [group, setGroup] = useState(DEFAULT_GROUP);
  const [isEphemeral, setEphemeral] = useState(true);
  const [threshold, setThreshold] = useState("-1");
  const [metadata, setMetadata] = useState<KeyValueRow[]>([]);
  const key = { namespace, group: group.trim(), name: name.trim() };
  const isNameInvalid = INVALID_NAME.test(key.name);
  const { errorOf, reject, explain } = useRejection({ name: key, group, metadata }, findServiceField);
  const create = async () => {
    if (key.name === "") throw reject("name", t("invalidServiceName"));
    if (key.group === "") throw reject("group", t("invalidServiceGroup"));
    const settings = { isEphemeral, protectThreshold: Number(threshold), metadata: fromRows(metadata) };
    await createService(key, settings).catch((error: unknown) => {
      const exists = error instanceof ApiError && error.code === SERVICE_EXISTS;
      if (exists) throw reject("name", t("serviceExists", key));
      explain(error);
    });
    navigate(href("service", { ns: namespace, group: key.group, name: key.name }));
    showToast(t("serviceCreated", key));
  };
  return (
    <FormDialog
      title={t("createService")}
      action={t("create")}
      facts={[namespaceFact(namespace)]}
      isReady={!isNameInvalid && isValidThreshold(threshold) && findInvalidRow(metadata) < 0}
      onDone={create}
      onClose={onClose}
    >
      <Field
        label={t("serviceName")}
        value={name}
        onInput={setName}
        error={isNameInvalid ? t("invalidServiceName") : errorOf("name")}
        isFirst
      />
      <div class="field-row">
        <Field label={t("group")} value={group} onInput={setGroup} error={errorOf("group")} />
        <SelectField
          label={t("instanceType")}
          value={isEphemeral ? "ephemeral" : "persistent"}
          values={["ephemeral", "persistent"]}
          named={(type) => t(type === "ephemeral" ? "ephemeral" : "persistent")}
          onChange={(type) => setEphemeral(type === "ephemeral")}
        />
      </div>
      <ThresholdField value={threshold} isValid={isValidThreshold(threshold)} onInput={setThreshold} />
      <KeyValueEditor label={t("metadata")} rows={metadata} error={errorOf("metadata")} onChange={setMetadata} />
    </FormDialog>
  );
}

interface ServiceDialogProps {
  serviceKey: ServiceKey;
  onDone: () => void;
  onClose: () => void;
}

export function EditServiceDialog(props: ServiceDialogProps & { settings: ServiceSettings }): JSX.Element {
  const { serviceKey, onDone, onClose } = props;
  // Edits are compared with the settings at the time of opening, so concurrent changes to other fields are kept.
  const [original] = useState(props.settings);
  const [threshold, setThreshold] = useState(String(original.protectThreshold));
  const [metadata, setMetadata] = useState(() => toRows(original.metadata));
  const { errorOf, explain } = useRejection({ metadata }, findServiceField);
  const isThresholdEdited = threshold !== String(original.protectThreshold);
  const isValid = !isThresholdEdited || isValidThreshold(threshold);
  const save = async () => {
    await updateService(serviceKey, {
      protectThreshold: isThresholdEdited ? Number(threshold) : undefined,
      metadata: createPatch(original.metadata, fromRows(metadata)),
    }).catch(explain);
    showToast(t("serviceSaved", { name: serviceKey.name }));
    onDone();
  };
  return (
    <FormDialog
      title={t("editServiceTitle", { name: serviceKey.name })}
      action={t("save")}
      facts={serviceFacts(serviceKey)}
      isReady={isValid && findInvalidRow(metadata) < 0}
      onDone={save}
      onClose={onClose}
    >
      <ThresholdField value={threshold} isValid={isValid} onInput={setThreshold} />
      <KeyValueEditor label={t("metadata")} rows={metadata} error={errorOf("metadata")} onChange={setMetadata} />
    </FormDialog>
  );
}

export function DeleteServiceDialog({ serviceKey, onDone, onClose }: ServiceDialogProps): JSX.Element {
  const { name } = serviceKey;
  const remove = async () => {
    await deleteService(serviceKey);
    onDone();
    showToast(t("serviceDeleted", { name }));
  };
  return (
    <ConfirmDialog
      title={t("deleteServiceTitle", { name })}
      action={t("deleteService")}
      facts={serviceFacts(serviceKey)}
      isDangerous
      onDone={remove}
      onClose={onClose}
    >
      <p>{t("deleteServiceDetail")}</p>
    </ConfirmDialog>
  );
}
