// The configurations of a namespace.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Filter, find, MOST, type Row, SORTS } from "../../api/configs.ts";
import { draftKey, drafts } from "../../drafts.ts";
import { useNews } from "../../hooks/query.ts";
import { Filters } from "../../components/filters.tsx";
import { Icon } from "../../components/icon.tsx";
import { NoRows, type Picking, Rows } from "../../components/virtual_table.tsx";
import { complain } from "../../components/load_state.tsx";
import { author } from "../../display_name.ts";
import { nameOf, pick, picked, renewPicks, togglePick } from "../../selection.ts";
import { asked, href, namespace, refine } from "../../router.ts";
import { ago, date, say } from "../../i18n.ts";
import { Import, WithPicked } from "./bulk_actions.tsx";

export function Tags({ of }: { of: string }): JSX.Element {
  const all = of.split(",").filter((tag) => tag.trim() !== "");
  return (
    <>
      {all.map((tag) => (
        <span key={tag} class="tag">
          {tag}
        </span>
      ))}
    </>
  );
}

function cells(row: Row): JSX.Element[] {
  const { namespace: ns, group, id } = row;
  const hasDraft = draftKey(ns, group, id) in drafts.value;
  return [
    <a key="id" href={href("config", { group, id })}>
      {id}
      {hasDraft && <span class="mark">{say("draft")}</span>}
      {row.hasGray && <span class="mark">{say("gray")}</span>}
    </a>,
    <span key="group">{group}</span>,
    <span key="type" class="soft">
      {row.type}
    </span>,
    <span key="more" class="soft" title={row.description}>
      <Tags of={row.tags} />
      {row.description}
    </span>,
    <span key="when" class="soft" title={date(row.modified)}>
      {ago(row.modified)}
    </span>,
    <span key="who" class="soft" title={row.user}>
      {author(row)}
    </span>,
  ];
}

function usePicking(filter: Filter, total: number | undefined): Picking<Row> {
  const ns = namespace.value;
  const rows = picked.value.namespace === ns ? picked.value.rows : new Map<string, Row>();
  const hasAll = rows.size > 0 && rows.size >= Math.min(total ?? 0, MOST);
  const toggleAll = () => {
    if (hasAll) pick(ns, []);
    else find(filter, 0, MOST).then(({ items }) => pick(ns, items), complain);
  };
  return { nameOf: (row) => row.id, has: (row) => rows.has(nameOf(row)), toggle: (row) => togglePick(ns, row), hasAll, toggleAll };
}

export function ConfigsPage(): JSX.Element {
  const [total, setTotal] = useState<number | undefined>(undefined);
  const [round, setRound] = useState(0);
  const [isImporting, setImporting] = useState(false);
  const sort = SORTS.find((it) => it === asked("sort")) ?? "name";
  const isReversed = asked("order") !== "";
  const filter = { namespace: namespace.value, name: asked("q"), tag: asked("tag"), sort, isReversed };
  const isFiltered = filter.name + filter.tag !== "";
  // The head that it is sorted by already turns it round.
  const sortBy = (by: string) =>
    refine({ sort: by === "name" ? "" : by, order: by === sort && !isReversed ? "other" : "" });
  const picking = usePicking(filter, total);
  const isPicked = picked.value.namespace === namespace.value && picked.value.rows.size > 0;
  const again = () => setRound((it) => it + 1);
  useNews(again, ({ configs, again: all }) => {
    const isHere = (it: { namespace: string }) => it.namespace === namespace.peek();
    return all.includes("configs") || configs.some(isHere);
  });
  return (
    <section class="list configs">
      <h1 class="hidden">{say("configurations")}</h1>
      <div class="bar">
        {isPicked ? (
          <WithPicked />
        ) : (
          <>
            <Filters
              fields={[
                { name: "q", label: say("findName") },
                { name: "tag", label: say("tag") },
              ]}
            />
            <span class="total">{total !== undefined && say("count", { n: total })}</span>
            <button type="button" class="button" onClick={() => setImporting(true)}>
              {say("import")}
            </button>
            <a class="button main" href={href("new")}>
              <Icon name="plus" />
              {say("newConfiguration")}
            </a>
          </>
        )}
      </div>
      <Rows
        label={say("configurations")}
        columns={[
          { label: say("dataId"), sort: "id" },
          { label: say("group"), sort: "name" },
          { label: say("format") },
          { label: say("description") },
          { label: say("changedAt"), sort: "time", isDescending: true },
          { label: say("by"), sort: "user" },
        ]}
        sort={sort}
        isReversed={isReversed}
        onSort={sortBy}
        picking={picking}
        of={JSON.stringify(filter)}
        round={round}
        find={async (page, size, signal) => {
          const found = await find(filter, page, size, signal);
          renewPicks(found.items);
          return found;
        }}
        row={cells}
        onFound={setTotal}
        empty={
          <NoRows text={say("noConfigurations")} onClear={isFiltered ? () => refine({ q: "", tag: "" }) : undefined}>
            {filter.name !== "" && (
              <a class="button" href={href("search", { q: filter.name })}>
                {say("searchContents")}
              </a>
            )}
          </NoRows>
        }
      />
      {isImporting && <Import onClose={() => setImporting(false)} />}
    </section>
  );
}
