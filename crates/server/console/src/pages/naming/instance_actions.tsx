// Actions on instances, and the dialogs that confirm them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { deregisterPersistentInstance, setInstanceHealth } from "../../api/service_settings.ts";
import {
  type Instance,
  type InstanceList,
  type InstanceOverride,
  listInstances,
  type ServiceKey,
  updateInstances,
} from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import type { Fact } from "../../components/facts.tsx";
import { showToast } from "../../components/toast.tsx";
import { type Query, useSerialActions } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { EditInstancesDialog } from "./edit_instances.tsx";
import { serviceFacts } from "./service_dialogs.tsx";
import { instanceAddress, instanceId } from "./instance_address.ts";
import { describeOverrides, registeredValues } from "./overrides.ts";

/** Maximum number of addresses that a dialog lists. */
const MAX_LISTED = 10;

/** Returns the address of a single instance, or otherwise the number of instances. */
function describe(instances: Instance[]): { target: string } {
  const [first, second] = instances;
  return { target: first && !second ? instanceAddress(first) : t("instanceCount", { n: instances.length }) };
}

function instanceFacts(serviceKey: ServiceKey, instances: Instance[]): Fact[] {
  const addresses = instances.slice(0, MAX_LISTED).map(instanceAddress);
  if (instances.length > MAX_LISTED) addresses.push("…");
  return [...serviceFacts(serviceKey), { label: t("instances"), value: addresses.join(", "), isCode: true }];
}

const isServing = ({ isEnabled, isHealthy, weight }: Instance): boolean => isEnabled && isHealthy && weight > 0;

/** Returns whether these instances include all healthy ones that receive traffic, based on a fresh read. */
async function areLastServing(serviceKey: ServiceKey, instances: Instance[]): Promise<boolean> {
  const { total, items } = await listInstances(serviceKey, {});
  const affected = new Set(instances.map(instanceId));
  const serving = items.filter(isServing);
  // Unhealthy instances are listed first, so a truncated list may omit healthy ones.
  return total === items.length && serving.length > 0 && serving.every((it) => affected.has(instanceId(it)));
}

type Confirmation =
  | { kind: "stopTraffic"; instances: Instance[]; override: InstanceOverride }
  | { kind: "clear"; instances: Instance[]; isLast: boolean }
  | { kind: "deregister"; instance: Instance; isLast: boolean };

interface InstanceActions {
  setOnline: (event: MouseEvent, instances: Instance[], isOnline: boolean) => void;
  edit: (instances: Instance[]) => void;
  clearOverrides: (event: MouseEvent, instances: Instance[]) => void;
  deregister: (event: MouseEvent, instance: Instance) => void;
  markHealthy: (event: MouseEvent, instance: Instance) => void;
  /** The open dialogs, which the caller must render. */
  dialogs: JSX.Element;
}

export function useInstanceActions(serviceKey: ServiceKey, query: Query<InstanceList>): InstanceActions {
  const [editing, setEditing] = useState<Instance[] | undefined>(undefined);
  const [confirmation, setConfirmation] = useState<Confirmation | undefined>(undefined);
  const { act } = useSerialActions(query);
  const finish = (message: string) => {
    query.refetch();
    showToast(message);
  };
  const apply = async (instances: Instance[], override: InstanceOverride) => {
    await updateInstances(serviceKey, instances, override);
    const onlineMessage = override.isEnabled === true ? "broughtOnline" : "tookOffline";
    finish(t(override.isEnabled === undefined ? "instancesSaved" : onlineMessage, describe(instances)));
  };
  const confirm = (pending: Confirmation) => {
    setConfirmation(pending);
    query.refetch();
  };
  const applyOrConfirm = async (instances: Instance[], override: InstanceOverride) => {
    const stopsTraffic = override.isEnabled === false || override.weight === 0;
    if (stopsTraffic && (await areLastServing(serviceKey, instances)))
      confirm({ kind: "stopTraffic", instances, override });
    else await apply(instances, override);
  };
  const close = () => setConfirmation(undefined);
  const outageWarning = <Alert tone="bad">{t("lastHealthy", { name: serviceKey.name })}</Alert>;
  const isTakingOffline = confirmation?.kind === "stopTraffic" && confirmation.override.isEnabled === false;
  const dialogs = (
    <>
      {editing && (
        <EditInstancesDialog
          instances={editing}
          title={t("editInstancesTitle", describe(editing))}
          facts={instanceFacts(serviceKey, editing)}
          onSave={(override) => applyOrConfirm(editing, override)}
          onClose={() => setEditing(undefined)}
        />
      )}
      {confirmation?.kind === "stopTraffic" && (
        <ConfirmDialog
          title={t(isTakingOffline ? "takeOfflineTitle" : "zeroWeightTitle", describe(confirmation.instances))}
          action={t(isTakingOffline ? "takeOffline" : "zeroWeightAction")}
          facts={instanceFacts(serviceKey, confirmation.instances)}
          isDangerous
          onDone={() => apply(confirmation.instances, confirmation.override)}
          onClose={close}
        >
          {outageWarning}
        </ConfirmDialog>
      )}
      {confirmation?.kind === "clear" && (
        <ConfirmDialog
          title={t("clearOverridesTitle", describe(confirmation.instances))}
          action={t("clearOverrides")}
          facts={serviceFacts(serviceKey)}
          isDangerous={confirmation.isLast}
          onDone={async () => {
            await updateInstances(serviceKey, confirmation.instances, { clearOverrides: true });
            finish(t("overridesCleared", describe(confirmation.instances)));
          }}
          onClose={close}
        >
          {confirmation.isLast && outageWarning}
          <p>{t("clearOverridesDetail")}</p>
          {confirmation.instances.map((it) => (
            <p key={instanceId(it)}>
              <span class="mono">{instanceAddress(it)}</span> {describeOverrides(it)}
            </p>
          ))}
        </ConfirmDialog>
      )}
      {confirmation?.kind === "deregister" && (
        <ConfirmDialog
          title={t("deregisterTitle", describe([confirmation.instance]))}
          action={t("deregister")}
          facts={[...serviceFacts(serviceKey), { label: t("instanceCluster"), value: confirmation.instance.cluster }]}
          isDangerous
          onDone={async () => {
            await deregisterPersistentInstance(serviceKey, confirmation.instance);
            finish(t("deregistered", describe([confirmation.instance])));
          }}
          onClose={close}
        >
          {confirmation.isLast && outageWarning}
          <p>{t("deregisterDetail")}</p>
        </ConfirmDialog>
      )}
    </>
  );
  return {
    setOnline: (event, instances, isEnabled) => act(event, () => applyOrConfirm(instances, { isEnabled })),
    edit: setEditing,
    clearOverrides: (event, instances) =>
      act(event, async () => {
        const willServe = instances.some((it) => isServing({ ...it, ...registeredValues(it) }));
        confirm({ kind: "clear", instances, isLast: !willServe && (await areLastServing(serviceKey, instances)) });
      }),
    deregister: (event, instance) =>
      act(event, async () =>
        confirm({ kind: "deregister", instance, isLast: await areLastServing(serviceKey, [instance]) }),
      ),
    markHealthy: (event, instance) =>
      act(event, async () => {
        await setInstanceHealth(serviceKey, instance, true);
        finish(t("markedHealthy", describe([instance])));
      }),
    dialogs,
  };
}
