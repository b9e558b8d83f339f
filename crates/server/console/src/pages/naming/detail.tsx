// The service detail page, with tabs for instances, subscribers, events and settings.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";

import { isNotFound } from "../../api/client.ts";
import { getServiceSettings } from "../../api/service_settings.ts";
import { listInstances, type ServiceKey, type ServiceRow } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { Facts, namespaceFact } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { namespaceTitle } from "../../components/namespace.tsx";
import { Page, Tabs } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { usePolling, useQuery, useServerEvents } from "../../hooks/query.ts";
import { formatNumber, t } from "../../i18n.ts";
import { listHref, navigate, queryParam } from "../../router.ts";
import { addressFilter } from "../../search_text.ts";
import { ClosestMatch } from "../clients/closest_match.tsx";
import { DownAlert, Events, PastEvents } from "./events.tsx";
import { Instances } from "./instances.tsx";
import { RegisterInstanceDialog } from "./register_instance.tsx";
import { DeleteServiceDialog, EditServiceDialog } from "./service_dialogs.tsx";
import { Settings } from "./settings.tsx";
import { ProtectionAlert, serviceStatus } from "./status.tsx";
import { Subscribers } from "./subscribers.tsx";

const TABS = ["instances", "subscribers", "events", "settings"] as const;
/** The cause of a failing health check can change without a server event. */
const CAUSE_POLL_INTERVAL_MS = 5000;

function Summary({ serviceKey, service }: { serviceKey: ServiceKey; service: ServiceRow | undefined }): JSX.Element {
  const facts = [namespaceFact(serviceKey.namespace), { label: t("group"), value: serviceKey.group }];
  if (service !== undefined) {
    facts.push(
      { label: t("instanceType"), value: t(service.isEphemeral ? "ephemeral" : "persistent") },
      {
        label: t("availableInstances"),
        value: `${formatNumber(service.serving)} / ${formatNumber(service.instances)}`,
      },
    );
  }
  return <Facts facts={facts} isInline />;
}

export function ServicePage({ serviceKey }: { serviceKey: ServiceKey }): JSX.Element {
  const { namespace, group, name } = serviceKey;
  const tab = TABS.find((it) => it === queryParam("tab")) ?? "instances";
  const filter = { address: addressFilter(), metadata: queryParam("metadata") };
  const instances = useQuery((signal) => listInstances(serviceKey, filter, signal), [filter.address, filter.metadata]);
  const settings = useQuery((signal) => getServiceSettings(serviceKey, signal), []);
  const [dialog, setDialog] = useState<"register" | "edit" | "delete" | undefined>(undefined);
  // Keep the header stable while a changed filter loads.
  const lastService = useRef<ServiceRow | undefined>(undefined);
  const service = (lastService.current = instances.data?.service ?? lastService.current);
  const refetch = () => {
    instances.refetch();
    settings.refetch();
  };
  useServerEvents(refetch, ({ services, again }) => {
    const isThis = (it: ServiceKey) => it.name === name && it.group === group && it.namespace === namespace;
    return again.includes("services") || again.includes("access") || services.some(isThis);
  });
  usePolling(CAUSE_POLL_INTERVAL_MS, instances, service !== undefined && service.healthy < service.instances);

  const breadcrumb = [{ label: t("navServices"), to: listHref("services") }];
  if (isNotFound(instances.error)) {
    const text = t("serviceNotFoundHint", { namespace: namespaceTitle(namespace), group, name });
    return (
      <Page title={name} breadcrumb={breadcrumb}>
        <EmptyState icon="service" title={t("serviceNotFound")} text={text}>
          <ClosestMatch kind="service" namespace={namespace} group={group} name={name} />
        </EmptyState>
        {tab === "subscribers" ? <Subscribers serviceKey={serviceKey} /> : <PastEvents serviceKey={serviceKey} />}
      </Page>
    );
  }
  const mayWrite = service?.mayWrite === true;
  // A service that is listed only because it is down has no settings.
  const hasSettings = !isNotFound(settings.error);
  const tabs = [
    { id: "instances", label: t("instances"), count: service?.instances },
    { id: "subscribers", label: t("subscribers") },
    { id: "events", label: t("serviceEvents") },
    { id: "settings", label: t("serviceSettings") },
  ];
  const close = () => setDialog(undefined);
  return (
    <Page
      title={name}
      breadcrumb={breadcrumb}
      badges={service && <Badge {...serviceStatus(service)} />}
      description={<Summary serviceKey={serviceKey} service={service} />}
      actions={
        mayWrite && (
          <>
            {/* A persistent instance would keep the applications of an ephemeral service from registering. */}
            {!service.isEphemeral && (
              <WriteButton label={t("registerInstance")} icon="plus" onClick={() => setDialog("register")} />
            )}
            {hasSettings && <WriteButton label={t("editService")} icon="edit" onClick={() => setDialog("edit")} />}
            <WriteButton
              label={t("deleteService")}
              variant="danger-outline"
              deniedReason={service.instances > 0 ? t("deleteServiceBlocked") : undefined}
              onClick={() => setDialog("delete")}
            />
          </>
        )
      }
      tabs={<Tabs tabs={tabs} current={tab} keep={{ group, name }} />}
    >
      {service?.status === "down" && <DownAlert service={service} />}
      {instances.data && <ProtectionAlert list={instances.data} />}
      {service?.mayWrite === false && <Alert tone="neutral">{t("serviceReadOnly")}</Alert>}
      {tab === "instances" && <Instances serviceKey={serviceKey} query={instances} />}
      {tab === "subscribers" && <Subscribers serviceKey={serviceKey} />}
      {tab === "events" && <Events serviceKey={serviceKey} />}
      {tab === "settings" && !hasSettings && <EmptyState icon="service" text={t("outageNoSettings")} />}
      {tab === "settings" && hasSettings && (
        <LoadState query={settings}>
          {(data) => <Settings serviceKey={serviceKey} settings={data} mayWrite={mayWrite} onChange={refetch} />}
        </LoadState>
      )}
      {dialog === "register" && (
        <LoadState query={settings}>
          {(data) => (
            <RegisterInstanceDialog serviceKey={serviceKey} settings={data} onChange={refetch} onClose={close} />
          )}
        </LoadState>
      )}
      {dialog === "edit" && (
        <LoadState query={settings}>
          {(data) => <EditServiceDialog serviceKey={serviceKey} settings={data} onDone={refetch} onClose={close} />}
        </LoadState>
      )}
      {dialog === "delete" && (
        <DeleteServiceDialog serviceKey={serviceKey} onDone={() => navigate(listHref("services"))} onClose={close} />
      )}
    </Page>
  );
}
