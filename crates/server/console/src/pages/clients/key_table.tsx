// The definitions of the keys that a group of clients has received, with a filter.

import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";

import type { ReceiverGroup } from "../../api/reach.ts";
import type { Schemas } from "../../api/schema.ts";
import { Badge } from "../../components/badge.tsx";
import { Icon } from "../../components/icon.tsx";
import { Card } from "../../components/page.tsx";
import { Table } from "../../components/table.tsx";
import { t } from "../../i18n.ts";
import { configHref } from "../config/links.ts";
import { shortName } from "../config/reach_notes.tsx";

const COLUMNS = ["promotionKey", "dataId", "receivedProfile", "entryValue"] as const;
const PAGE_ROWS = 200;

/** Removes case and separators, so that `DB_MAX_SIZE` and `db.maxSize` both find `db.max-size`. */
const relaxed = (key: string): string => key.toLowerCase().replace(/[-_.\s]/g, "");

export function ConfigLink(config: Required<Schemas["RequestedConfig"]>): JSX.Element {
  return (
    <a class="link mono" href={configHref({ ...config, id: config.dataId })}>
      {shortName(config)}
    </a>
  );
}

/** Returns one row per definition. The rows of a key share `spellings`, so that a filter keeps them together. */
const toRows = (keys: ReceiverGroup["keys"]) =>
  keys.flatMap(({ definitions, isRepeated }, keyIndex) => {
    const spellings = [...new Set(definitions.map((it) => relaxed(it.key)))].join(" ");
    return definitions.map((it, at) => ({ it, id: `${keyIndex} ${at}`, isFirst: at === 0, isRepeated, spellings }));
  });

export function KeysCard({ keys }: Pick<ReceiverGroup, "keys">): JSX.Element {
  // The filter stays out of the URL, because the name of a key can be a secret.
  const [filter, setFilter] = useState("");
  const [limit, setLimit] = useState(PAGE_ROWS);
  const rows = useMemo(() => toRows(keys), [keys]);
  const wanted = relaxed(filter);
  const matches = rows.filter((it) => it.spellings.includes(wanted));
  const shown = matches.slice(0, limit);
  const search = (
    <label class="filter first received-filter">
      <Icon name="search" />
      <input
        type="search"
        placeholder={t("receivedFilter")}
        aria-label={t("receivedFilter")}
        value={filter}
        spellcheck={false}
        autocomplete="off"
        onInput={(event) => {
          setFilter(event.currentTarget.value);
          setLimit(PAGE_ROWS);
        }}
      />
    </label>
  );
  return (
    <Card title={t("receivedKeys")} description={t("receivedKeysText")} actions={search} isFlush>
      {shown.length > 0 && (
        <Table class="received received-keys" label={t("receivedKeys")} columns={COLUMNS}>
          {shown.map(({ it, id, isFirst, isRepeated }) => (
            <tr key={id} class={isFirst ? undefined : "same-key"}>
              <td>
                <span class="mono">{it.key}</span> {isRepeated && <Badge>{t("receivedRepeated")}</Badge>}
              </td>
              <td>
                <ConfigLink namespace={it.namespace} group={it.group} dataId={it.dataId} />
              </td>
              <td data-label={t("receivedProfile")}>{it.profile || undefined}</td>
              <td class="mono grow" data-label={t("entryValue")}>
                {it.value}
              </td>
            </tr>
          ))}
        </Table>
      )}
      <p class="card-note inline">
        <span role="status">
          {shown.length > 0
            ? t("showingOf", { shown: shown.length, total: matches.length })
            : t(rows.length > 0 ? "receivedNoMatch" : "receivedNone")}
        </span>
        {matches.length > limit && (
          <button type="button" class="button small" onClick={() => setLimit(limit + PAGE_ROWS)}>
            {t("reachShowMore")}
          </button>
        )}
      </p>
    </Card>
  );
}
