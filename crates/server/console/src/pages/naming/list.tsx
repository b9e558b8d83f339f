// The service list of a namespace.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { missingPermissionMessage } from "../../api/forbidden.ts";
import { findServices, SERVICE_STATUSES, type ServiceKey, type ServiceRow } from "../../api/services.ts";
import { FilterSelect } from "../../components/filter_select.tsx";
import { Filters } from "../../components/filters.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { PermissionDenied } from "../../components/states.tsx";
import { NoRows, VirtualTable } from "../../components/virtual_table.tsx";
import { writeAction, WriteButton } from "../../components/write_controls.tsx";
import { useServerEvents } from "../../hooks/query.ts";
import { formatNumber, t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { href, namespace, queryParam, updateQuery } from "../../router.ts";
import { CreateServiceDialog, DeleteServiceDialog } from "./service_dialogs.tsx";
import { describeProblems, ServiceStatusLabel } from "./status.tsx";

function cells(row: ServiceRow, onDelete: (key: ServiceKey) => void): JSX.Element[] {
  const key = { group: row.group, name: row.name };
  const actions = [
    { label: t("subscribers"), to: href("service", { ...key, tab: "subscribers" }) },
    { label: t("serviceEvents"), to: href("service", { ...key, tab: "events" }) },
    { label: t("serviceSettings"), to: href("service", { ...key, tab: "settings" }) },
    writeAction({
      label: t("deleteService"),
      isDanger: true,
      isHidden: !row.mayWrite,
      deniedReason: row.instances > 0 ? t("deleteServiceBlocked") : undefined,
      onSelect: () => onDelete(row),
    }),
  ];
  return [
    <a key="name" href={href("service", { ...key, address: queryParam("address") })}>
      {row.name}
    </a>,
    <span key="group">{row.group}</span>,
    <span key="status">
      <ServiceStatusLabel service={row} /> <span class="muted problems">{describeProblems(row)}</span>
    </span>,
    <span key="available">
      {formatNumber(row.serving)} / {formatNumber(row.instances)}
    </span>,
    <span key="type" class="muted">
      {t(row.isEphemeral ? "ephemeral" : "persistent")}
    </span>,
    <RowActions key="actions" name={row.name} actions={actions} inline={0} />,
  ];
}

function ServiceList(): JSX.Element {
  const [total, setTotal] = useState<number | undefined>(undefined);
  const [generation, setGeneration] = useState(0);
  const [isCreating, setCreating] = useState(false);
  const [deleting, setDeleting] = useState<ServiceKey | undefined>(undefined);
  const sort = queryParam("sort") === "name" ? "name" : "health";
  const criteria = {
    name: queryParam("q"),
    address: queryParam("address"),
    metadata: queryParam("metadata"),
    status: queryParam("status"),
  };
  const filter = { ...criteria, namespace: namespace.value, sort } as const;
  const isFiltered = Object.values(criteria).some((it) => it !== "");
  const clear = () => updateQuery({ q: "", address: "", metadata: "", status: "" });
  const refetch = () => setGeneration((it) => it + 1);
  useServerEvents(
    refetch,
    ({ services, again }) =>
      again.includes("services") ||
      again.includes("access") ||
      services.some((it) => it.namespace === namespace.peek()),
  );
  const statuses = SERVICE_STATUSES.map((value) => ({ value, label: t(`serviceStatus_${value}`) }));
  const needsAttention = { value: "down,degraded", label: t("serviceStatusProblems") };
  return (
    <Page
      title={t("navServices")}
      class="service-list"
      description={t("servicesIntro")}
      actions={
        can("w", { namespace: namespace.value, kind: "services" }) && (
          <WriteButton label={t("createService")} icon="plus" variant="primary" onClick={() => setCreating(true)} />
        )
      }
      toolbar={
        <>
          <Filters
            fields={[
              { name: "q", label: t("findService") },
              { name: "address", label: t("instanceAddress") },
              { name: "metadata", label: t("metadataFilter") },
            ]}
          />
          <FilterSelect
            name="status"
            label={t("state")}
            options={[{ value: "", label: t("allStatuses") }, needsAttention, ...statuses]}
          />
          <span class="total">
            {total !== undefined && t(total === 1 ? "oneService" : "serviceCount", { n: total })}
          </span>
        </>
      }
      isFilled
    >
      {isCreating && <CreateServiceDialog namespace={namespace.value} onClose={() => setCreating(false)} />}
      {deleting && (
        <DeleteServiceDialog serviceKey={deleting} onDone={refetch} onClose={() => setDeleting(undefined)} />
      )}
      <VirtualTable
        class="services"
        label={t("navServices")}
        columns={[
          { label: t("serviceName"), sort: "name" },
          { label: t("group") },
          { label: t("state"), sort: "health" },
          { label: t("availableInstances") },
          { label: t("instanceType") },
          { label: t("actions") },
        ]}
        sort={sort}
        onSort={(by) => updateQuery({ sort: by === "name" ? "name" : "" })}
        listKey={JSON.stringify(filter)}
        generation={generation}
        find={(page, size, signal) => findServices(filter, page, size, signal)}
        row={(row) => cells(row, setDeleting)}
        onFound={setTotal}
        empty={
          <NoRows
            icon="service"
            title={t("noServices", { namespace: namespaceName(namespace.value) })}
            text={t("noServicesHint")}
            onClear={isFiltered ? clear : undefined}
          />
        }
      />
    </Page>
  );
}

export function ServicesPage(): JSX.Element {
  // The server omits the services that the user cannot read, which would look like an empty namespace.
  if (can("r", { namespace: namespace.value, kind: "services" })) return <ServiceList />;
  return (
    <Page title={t("navServices")}>
      <PermissionDenied text={missingPermissionMessage("r", `${namespace.value}:*:naming/*`)} />
    </Page>
  );
}
