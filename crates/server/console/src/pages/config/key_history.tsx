// Lists the values that one key of a config has had.

import type { JSX } from "preact";

import type { ConfigKey } from "../../api/configs.ts";
import { type Change, listHistory, type OldestChange } from "../../api/history.ts";
import { Dialog } from "../../components/dialog.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Table } from "../../components/table.tsx";
import { author } from "../../display_name.ts";
import { usePagedQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { describeHistoryEnd, describeUnknownKeys } from "./touched_keys.tsx";

const COLUMNS = ["changeRevision", "changeTime", "changeAuthor", "entryValue", "changeNote"] as const;

function Values({ change: entry, name }: { change: Change; name: string }): JSX.Element {
  const { touched } = entry;
  if (touched?.unknown !== null) return <span class="muted">{describeUnknownKeys(entry)}</span>;
  const omitted = touched.total - touched.keys.length;
  return (
    <>
      {touched.keys.map(({ key, change, before, after }, index) => (
        <div key={`${index + 1}`}>
          <span class="muted">{t(`keyChange_${change}`)}</span>{" "}
          <span class="mono">
            {key !== name && `${key}: `}
            {[before, after].filter((it) => it !== undefined).join(" → ")}
          </span>
        </div>
      ))}
      {omitted > 0 && t("touchedMore", { n: omitted })}
    </>
  );
}

interface KeyHistoryProps {
  configKey: ConfigKey;
  name: string;
  oldest: OldestChange | undefined;
  onClose: () => void;
}

export function KeyHistoryDialog({ configKey, name, oldest, onClose }: KeyHistoryProps): JSX.Element {
  const list = usePagedQuery(
    (after, signal) => listHistory({ ...configKey, key: name }, after, signal),
    (it) => it.number,
    [name],
  );
  const title = t("keyHistoryTitle", { name });
  const row = (change: Change) => (
    <tr key={change.number}>
      <td class="mono">{change.revision}</td>
      <td>{formatDateTime(change.time)}</td>
      <td>{author(change)}</td>
      <td>
        <Values change={change} name={name} />
      </td>
      <td>{change.note}</td>
    </tr>
  );
  return (
    <Dialog title={title} size="large" onClose={onClose}>
      <div class="body review last">
        <LoadState query={list}>
          {(all) => (
            <Table label={title} columns={COLUMNS} class="wrapping">
              {all.map(row)}
            </Table>
          )}
        </LoadState>
        {list.more !== undefined && (
          <button type="button" class="button" disabled={list.isLoading} onClick={list.more}>
            {t("loadOlder")}
          </button>
        )}
        {oldest && <p class="muted">{describeHistoryEnd(oldest)}</p>}
      </div>
    </Dialog>
  );
}
