// What was written, by whom, and the way back; above it one's own drafts, which can go out together.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { read, undo } from "../../api/configs.ts";
import { type Change, changes, record } from "../../api/history.ts";
import { useAnswer, useBatches, useNews } from "../../hooks/query.ts";
import { Compared } from "../../components/code.tsx";
import { Asked } from "../../components/dialog.tsx";
import { Told } from "../../components/field.tsx";
import { Filters } from "../../components/filters.tsx";
import { Shown, tell } from "../../components/load_state.tsx";
import { hue } from "../../components/namespace_switcher.tsx";
import { author } from "../../display_name.ts";
import { asked, href, namespace, refine } from "../../router.ts";
import { day, say, time } from "../../i18n.ts";
import { Differences } from "./metadata_diff.tsx";
import { Drafts } from "./batch_publish.tsx";

/** What undoing it does to what is live. */
async function effect(of: Change, signal: AbortSignal) {
  const [live, kept] = await Promise.all([read(of, signal), of.operation === "made" ? undefined : record(of, of.number, signal)]);
  return { before: live, after: kept };
}

interface UndoProps {
  of: Change;
  /** How many others were changed by the same command. */
  others: number;
  onClose: () => void;
}

function Undo({ of, others, onClose }: UndoProps): JSX.Element {
  const [isWhole, setWhole] = useState(false);
  const act = async () => {
    try {
      await undo(isWhole ? { revision: of.revision } : { history: of.number });
      tell(say("undone"));
    } catch (why) {
      throw isConflict(why) ? new Error(say("writtenSince"), { cause: why }) : why;
    }
  };
  const answer = useAnswer((signal) => effect(of, signal), []);
  return (
    <Asked title={say("undoQuestion", { name: of.id })} isWide action={say("undo")} onDone={act} onClose={onClose}>
      <Shown of={answer}>
        {({ before, after }) => (
          <>
            <Differences before={before} after={after} />
            <Compared
              names={[say("live"), say("afterUndo")]}
              before={before?.content ?? ""}
              after={after?.content ?? ""}
              format={(before ?? after)?.type ?? "text"}
              label={say("editorLabel", { name: of.id })}
            />
          </>
        )}
      </Shown>
      {others > 0 && (
        <label class="check">
          <input type="checkbox" checked={isWhole} onChange={() => setWhole(!isWhole)} />
          {say("undoOthers")}
        </label>
      )}
    </Asked>
  );
}

function Line({ of, onUndo }: { of: Change; onUndo: () => void }): JSX.Element {
  const { namespace: ns, group, id, number } = of;
  return (
    <tr>
      <td class="soft">{time(of.time)}</td>
      <td class="grows">
        <a class="named" href={href("config", { ns, group, id, tab: "history", v: String(number) })} style={{ "--hue": hue(ns) }}>
          <span class="swatch" title={ns} />
          <span class="mono">{id}</span>
        </a>
        <span class="soft"> {group}</span>
      </td>
      <td>
        {say(of.operation)}
        {of.isGray && <span class="mark">{say("gray")}</span>}
        {of.cause !== "" && <span class="mark">{say(`by_${of.cause}`)}</span>}
      </td>
      <td title={of.user}>{author(of)}</td>
      <td class="acts">
        {!of.isGray && (
          <button type="button" class="quiet" onClick={onUndo}>
            {say("undo")}
          </button>
        )}
      </td>
    </tr>
  );
}

const holding = (text: string): string | undefined => (text === "" ? undefined : `*${text}*`);

export function ChangesPage(): JSX.Element {
  const [undone, setUndone] = useState<Change | undefined>(undefined);
  const isEverywhere = asked("all") !== "";
  const isRemoved = asked("removed") !== "";
  const filter = { namespace: isEverywhere ? undefined : namespace.value, id: holding(asked("q")), isRemoved };
  const list = useBatches(
    (after, signal) => changes(filter, after, signal),
    (it) => it.number,
    [JSON.stringify(filter)],
  );
  useNews(list.again, ({ configs, again }) => configs.length > 0 || again.includes("configs"));
  const others = list.data?.filter((it) => it.revision === undone?.revision && it !== undone).length ?? 0;
  const toggle = (name: string, isOn: boolean, text: string) => (
    <label class="check">
      <input type="checkbox" checked={isOn} onChange={() => refine({ [name]: isOn ? "" : "1" })} />
      {text}
    </label>
  );
  return (
    <section class="sheet changes">
      <Drafts />
      <header>
        <h1>{say("changes")}</h1>
      </header>
      <div class="bar">
        <Filters fields={[{ name: "q", label: say("dataId") }]} />
        {toggle("all", isEverywhere, say("allNamespaces"))}
        {toggle("removed", isRemoved, say("onlyRemoved"))}
      </div>
      <Shown of={list}>
        {(all) => {
          if (all.length === 0) return <Told text={say("noHistory")} />;
          const days = Map.groupBy(all, (it) => day(it.time));
          return [...days].map(([name, ofDay]) => (
            <div key={name} class="day">
              <h2>{name}</h2>
              <table>
                <tbody>
                  {ofDay.map((it) => (
                    <Line key={it.number} of={it} onUndo={() => setUndone(it)} />
                  ))}
                </tbody>
              </table>
            </div>
          ));
        }}
      </Shown>
      {list.more !== undefined && (
        <button type="button" class="button" disabled={list.isLoading} onClick={list.more}>
          {say("older")}
        </button>
      )}
      {undone !== undefined && <Undo of={undone} others={others} onClose={() => setUndone(undefined)} />}
    </section>
  );
}
