// The services of a namespace.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { findServices, type ServiceRow } from "../../api/services.ts";
import { useNews } from "../../hooks/query.ts";
import { Filters } from "../../components/filters.tsx";
import { NoRows, Rows } from "../../components/virtual_table.tsx";
import { asked, href, namespace, refine } from "../../router.ts";
import { count, say } from "../../i18n.ts";

/** Whether some, all or none of its instances are well. */
function look({ instances, healthy }: ServiceRow): string {
  if (instances === 0) return "dot";
  if (healthy === instances) return "dot good";
  return healthy === 0 ? "dot bad" : "dot warn";
}

const cells = (row: ServiceRow): JSX.Element[] => [
  <a key="name" href={href("service", { group: row.group, name: row.name, address: asked("address") })}>
    {row.name}
  </a>,
  <span key="group">{row.group}</span>,
  <span key="healthy" class={look(row)} title={row.isProtected ? say("protected") : undefined}>
    {count(row.healthy)} / {count(row.instances)}
  </span>,
  <span key="clusters" class="soft">
    {count(row.clusters)}
  </span>,
];

export function ServicesPage(): JSX.Element {
  const [total, setTotal] = useState<number | undefined>(undefined);
  const [round, setRound] = useState(0);
  const sort = asked("sort") === "name" ? "name" : "health";
  const filter = { namespace: namespace.value, name: asked("q"), address: asked("address"), sort } as const;
  const isFiltered = filter.name + filter.address !== "";
  const clear = () => refine({ q: "", address: "" });
  useNews(
    () => setRound((it) => it + 1),
    ({ services, again }) => again.includes("services") || services.some((it) => it.namespace === namespace.peek()),
  );
  return (
    <section class="list services">
      <h1 class="hidden">{say("services")}</h1>
      <div class="bar">
        <Filters
          fields={[
            { name: "q", label: say("findService") },
            { name: "address", label: say("instanceAddress") },
          ]}
        />
        <span class="total">{total !== undefined && say("count", { n: total })}</span>
      </div>
      <Rows
        label={say("services")}
        columns={[
          { label: say("name"), sort: "name" },
          { label: say("group") },
          { label: say("healthy"), sort: "health" },
          { label: say("clusters") },
        ]}
        sort={sort}
        onSort={(by) => refine({ sort: by === "name" ? "name" : "" })}
        of={JSON.stringify(filter)}
        round={round}
        find={(page, size, signal) => findServices(filter, page, size, signal)}
        row={cells}
        onFound={setTotal}
        empty={<NoRows text={say("noServices")} onClear={isFiltered ? clear : undefined} />}
      />
    </section>
  );
}
