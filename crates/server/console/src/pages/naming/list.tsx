// The service list of a namespace.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { findServices, type ServiceRow } from "../../api/services.ts";
import { useServerEvents } from "../../hooks/query.ts";
import { Filters } from "../../components/filters.tsx";
import { NoRows, VirtualTable } from "../../components/virtual_table.tsx";
import { queryParam, href, namespace, updateQuery } from "../../router.ts";
import { formatNumber, t } from "../../i18n.ts";

/** Returns the status dot's CSS class, based on whether all, some or none of the instances are healthy. */
function healthClass({ instances, healthy }: ServiceRow): string {
  if (instances === 0) return "dot";
  if (healthy === instances) return "dot good";
  return healthy === 0 ? "dot bad" : "dot warn";
}

const cells = (row: ServiceRow): JSX.Element[] => [
  <a key="name" href={href("service", { group: row.group, name: row.name, address: queryParam("address") })}>
    {row.name}
  </a>,
  <span key="group">{row.group}</span>,
  <span key="healthy" class={healthClass(row)} title={row.isProtected ? t("protected") : undefined}>
    {formatNumber(row.healthy)} / {formatNumber(row.instances)}
  </span>,
  <span key="clusters" class="muted">
    {formatNumber(row.clusters)}
  </span>,
];

export function ServicesPage(): JSX.Element {
  const [total, setTotal] = useState<number | undefined>(undefined);
  const [generation, setGeneration] = useState(0);
  const sort = queryParam("sort") === "name" ? "name" : "health";
  const filter = { namespace: namespace.value, name: queryParam("q"), address: queryParam("address"), sort } as const;
  const isFiltered = filter.name + filter.address !== "";
  const clear = () => updateQuery({ q: "", address: "" });
  useServerEvents(
    () => setGeneration((it) => it + 1),
    ({ services, again }) => again.includes("services") || services.some((it) => it.namespace === namespace.peek()),
  );
  return (
    <section class="list services">
      <h1 class="sr-only">{t("services")}</h1>
      <div class="bar">
        <Filters
          fields={[
            { name: "q", label: t("findService") },
            { name: "address", label: t("instanceAddress") },
          ]}
        />
        <span class="total">{total !== undefined && t("count", { n: total })}</span>
      </div>
      <VirtualTable
        label={t("services")}
        columns={[
          { label: t("name"), sort: "name" },
          { label: t("group") },
          { label: t("healthy"), sort: "health" },
          { label: t("clusters") },
        ]}
        sort={sort}
        onSort={(by) => updateQuery({ sort: by === "name" ? "name" : "" })}
        listKey={JSON.stringify(filter)}
        generation={generation}
        find={(page, size, signal) => findServices(filter, page, size, signal)}
        row={cells}
        onFound={setTotal}
        empty={<NoRows text={t("noServices")} onClear={isFiltered ? clear : undefined} />}
      />
    </section>
  );
}
