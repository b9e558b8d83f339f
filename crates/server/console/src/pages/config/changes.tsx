// The Changes page: the user's drafts, and recent config changes with undo.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { getConfig, rollBack } from "../../api/configs.ts";
import { type Change, listHistory, getHistoryRecord } from "../../api/history.ts";
import { useQuery, usePagedQuery, useServerEvents } from "../../hooks/query.ts";
import { DiffView } from "../../components/code.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Filters } from "../../components/filters.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { showToast } from "../../components/toast.tsx";
import { hue } from "../../components/namespace.tsx";
import { author } from "../../display_name.ts";
import { queryParam, href, namespace, updateQuery } from "../../router.ts";
import { formatDay, t, formatTime } from "../../i18n.ts";
import { MetadataDiff } from "./metadata_diff.tsx";
import { Drafts } from "./batch_publish.tsx";

/** Returns the live version and the version that undoing the change would restore. */
async function loadUndoPreview(entry: Change, signal: AbortSignal) {
  const [live, previous] = await Promise.all([
    getConfig(entry, signal),
    entry.operation === "made" ? undefined : getHistoryRecord(entry, entry.number, signal),
  ]);
  return { before: live, after: previous };
}

interface UndoProps {
  entry: Change;
  /** Number of other configs changed in the same revision. */
  others: number;
  onClose: () => void;
}

function Undo({ entry, others, onClose }: UndoProps): JSX.Element {
  const [undoAll, setUndoAll] = useState(false);
  const act = async () => {
    try {
      await rollBack(undoAll ? { revision: entry.revision } : { history: entry.number });
      showToast(t("undone"));
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("writtenSince"), { cause }) : cause;
    }
  };
  const query = useQuery((signal) => loadUndoPreview(entry, signal), []);
  return (
    <FormDialog title={t("undoQuestion", { name: entry.id })} isWide action={t("undo")} onDone={act} onClose={onClose}>
      <LoadState query={query}>
        {({ before, after }) => (
          <>
            <MetadataDiff before={before} after={after} />
            <DiffView
              names={[t("live"), t("afterUndo")]}
              before={before?.content ?? ""}
              after={after?.content ?? ""}
              format={(before ?? after)?.type ?? "text"}
              label={t("editorLabel", { name: entry.id })}
            />
          </>
        )}
      </LoadState>
      {others > 0 && (
        <label class="check">
          <input type="checkbox" checked={undoAll} onChange={() => setUndoAll(!undoAll)} />
          {t("undoOthers")}
        </label>
      )}
    </FormDialog>
  );
}

function Line({ entry, onUndo }: { entry: Change; onUndo: () => void }): JSX.Element {
  const { namespace: ns, group, id, number } = entry;
  return (
    <tr>
      <td class="muted">{formatTime(entry.time)}</td>
      <td class="grow">
        <a
          class="name-link"
          href={href("config", { ns, group, id, tab: "history", v: String(number) })}
          style={{ "--hue": hue(ns) }}
        >
          <span class="swatch" title={ns} />
          <span class="mono">{id}</span>
        </a>
        <span class="muted"> {group}</span>
      </td>
      <td>
        {t(entry.operation)}
        {entry.isGray && <span class="badge info">{t("gray")}</span>}
        {entry.cause !== "" && <span class="badge info">{t(`by_${entry.cause}`)}</span>}
      </td>
      <td title={entry.user}>{author(entry)}</td>
      <td class="actions">
        {!entry.isGray && (
          <button type="button" class="quiet" onClick={onUndo}>
            {t("undo")}
          </button>
        )}
      </td>
    </tr>
  );
}

const containsPattern = (text: string): string | undefined => (text === "" ? undefined : `*${text}*`);

export function ChangesPage(): JSX.Element {
  const [undone, setUndone] = useState<Change | undefined>(undefined);
  const isEverywhere = queryParam("all") !== "";
  const isRemoved = queryParam("removed") !== "";
  const filter = {
    namespace: isEverywhere ? undefined : namespace.value,
    id: containsPattern(queryParam("q")),
    isRemoved,
  };
  const list = usePagedQuery(
    (after, signal) => listHistory(filter, after, signal),
    (it) => it.number,
    [JSON.stringify(filter)],
  );
  useServerEvents(list.refetch, ({ configs, again }) => configs.length > 0 || again.includes("configs"));
  const others = list.data?.filter((it) => it.revision === undone?.revision && it !== undone).length ?? 0;
  const toggle = (name: string, isOn: boolean, text: string) => (
    <label class="check">
      <input type="checkbox" checked={isOn} onChange={() => updateQuery({ [name]: isOn ? "" : "1" })} />
      {text}
    </label>
  );
  return (
    <section class="sheet changes">
      <Drafts />
      <header>
        <h1>{t("changes")}</h1>
      </header>
      <div class="bar">
        <Filters fields={[{ name: "q", label: t("dataId") }]} />
        {toggle("all", isEverywhere, t("allNamespaces"))}
        {toggle("removed", isRemoved, t("onlyRemoved"))}
      </div>
      <LoadState query={list}>
        {(all) => {
          if (all.length === 0) return <EmptyState text={t("noHistory")} />;
          const days = Map.groupBy(all, (it) => formatDay(it.time));
          return [...days].map(([name, ofDay]) => (
            <div key={name} class="day">
              <h2>{name}</h2>
              <table>
                <tbody>
                  {ofDay.map((it) => (
                    <Line key={it.number} entry={it} onUndo={() => setUndone(it)} />
                  ))}
                </tbody>
              </table>
            </div>
          ));
        }}
      </LoadState>
      {list.more !== undefined && (
        <button type="button" class="button" disabled={list.isLoading} onClick={list.more}>
          {t("older")}
        </button>
      )}
      {undone !== undefined && <Undo entry={undone} others={others} onClose={() => setUndone(undefined)} />}
    </section>
  );
}
