// Dialog that registers a persistent instance, and sets the health check of its cluster.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import {
  type ClusterSettings,
  findServiceField,
  registerPersistentInstance,
  type ServiceSettings,
  updateCluster,
} from "../../api/service_settings.ts";
import { listInstances, type ServiceKey } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { KeyValueEditor } from "../../components/key_value_editor.tsx";
import { showToast } from "../../components/toast.tsx";
import { useRejection } from "../../hooks/rejection.ts";
import { t } from "../../i18n.ts";
import { findInvalidRow, fromRows, type KeyValueRow } from "../../key_values.ts";
import { isWeight } from "./edit_instances.tsx";
import { type CheckEdits, deniedCheck, editCheck, HealthCheckFields, isPort } from "./health_check.tsx";
import { instanceAddress } from "./instance_address.ts";
import { serviceFacts } from "./service_dialogs.tsx";

const NEW_CLUSTER: ClusterSettings = {
  healthChecker: { type: "TCP" },
  checkPort: 80,
  usesInstancePort: true,
  metadata: {},
};

function isHost(text: string): boolean {
  if (text.includes(":")) return /^[\da-f:.]+$/i.test(text) && URL.canParse(`http://[${text}]`);
  // A URL completes a short IPv4 address such as 10.1.
  const url = `http://${text}`;
  return /^[\w.-]{1,128}$/.test(text) && URL.canParse(url) && new URL(url).hostname === text.toLowerCase();
}

interface RegisterInstanceProps {
  serviceKey: ServiceKey;
  settings: ServiceSettings;
  onChange: () => void;
  onClose: () => void;
}

export function RegisterInstanceDialog(props: RegisterInstanceProps): JSX.Element {
  const { serviceKey, settings, onChange, onClose } = props;
  const [host, setHost] = useState("");
  const [portText, setPortText] = useState("");
  const [clusterText, setClusterText] = useState("DEFAULT");
  const [weight, setWeight] = useState("1");
  const [edits, setEdits] = useState<CheckEdits>({});
  const [metadata, setMetadata] = useState<KeyValueRow[]>([]);
  const instance = { ip: host.trim(), port: Number(portText), cluster: clusterText.trim() };
  const { ip, port, cluster: name } = instance;
  const target = instanceAddress(instance);
  const stored = Object.hasOwn(settings.clusters, name) ? settings.clusters[name] : undefined;
  const cluster = stored ?? NEW_CLUSTER;
  const check = editCheck(cluster, edits);
  const inputs = { ...check.values, host: target, instancePort: portText, metadata };
  const { errorOf, reject, explain } = useRejection(inputs, findServiceField);
  const denied = check.isChanged ? deniedCheck(serviceKey.namespace, cluster, check.values.type) : undefined;
  const invalid = {
    ...(ip !== "" && !isHost(ip) && { host: t("invalidInstanceHost") }),
    ...(portText !== "" && !isPort(portText.trim()) && { port: t("invalidCheckPort") }),
    ...(!/^[a-z\d-]{1,64}$/i.test(name) && { cluster: t("invalidInstanceCluster") }),
    ...(!isWeight(weight) && { weight: t("invalidWeight") }),
  };
  const register = async () => {
    if (ip === "") throw reject("host", t("invalidInstanceHost"));
    if (portText === "") throw reject("instancePort", t("invalidCheckPort"));
    // A registration would replace the instance at the same address, in any cluster.
    const { items } = await listInstances(serviceKey, { address: target });
    if (items.some((it) => instanceAddress(it).toLowerCase() === target.toLowerCase()))
      throw reject("host", t("instanceExists", { target }));
    // The check comes first, so that no other check is ever applied to the instance.
    if (check.isChanged) {
      await updateCluster(serviceKey, name, check.patch);
      showToast(t("clusterSaved", { name }));
      onChange();
    }
    await registerPersistentInstance(serviceKey, { ip, port, cluster: name }, Number(weight), fromRows(metadata));
    showToast(t("instanceRegistered", { target }));
    onChange();
  };
  const isValid = Object.keys({ ...invalid, ...check.errors }).length === 0 && findInvalidRow(metadata) < 0;
  return (
    <FormDialog
      title={t("registerInstance")}
      action={t("registerInstance")}
      facts={serviceFacts(serviceKey)}
      isReady={isValid && denied === undefined}
      onDone={() => register().catch(explain)}
      onClose={onClose}
    >
      <div class="field-row">
        <Field label={t("instanceHost")} value={host} onInput={setHost} error={invalid.host ?? errorOf("host")} isFirst />
        <Field
          label={t("instancePort")}
          value={portText}
          onInput={setPortText}
          error={invalid.port ?? errorOf("instancePort")}
        />
      </div>
      <div class="field-row">
        <Field label={t("instanceCluster")} value={clusterText} onInput={setClusterText} error={invalid.cluster} />
        <Field label={t("weight")} value={weight} onInput={setWeight} error={invalid.weight} />
      </div>
      <HealthCheckFields check={check} errorOf={errorOf} onEdit={(edit) => setEdits({ ...edits, ...edit })} />
      {stored !== undefined && check.isChanged && <Alert tone="warn">{t("checkIsShared", { name })}</Alert>}
      {denied !== undefined && <Alert tone="warn">{denied}</Alert>}
      <KeyValueEditor label={t("metadata")} rows={metadata} error={errorOf("metadata")} onChange={setMetadata} />
    </FormDialog>
  );
}
