// Drafts that are published together: all of them, or none.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { isConflict, textOf, Trouble } from "../../api/client.ts";
import { change, type Config, type Key, read } from "../../api/configs.ts";
import { type Draft, drafts, over, placeOf, setDraft } from "../../drafts.ts";
import { useAnswer } from "../../hooks/query.ts";
import { Compared } from "../../components/code.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { Shown } from "../../components/load_state.tsx";
import { href } from "../../router.ts";
import { say } from "../../i18n.ts";
import { Differences } from "./metadata_diff.tsx";
import { addressees, WillTell } from "./clients.tsx";
import { Discard } from "./discard.tsx";
import { tellUndoable } from "./bulk_actions.tsx";

interface Open {
  draft: string;
  key: Key;
  live: Config | undefined;
  wanted: Draft;
}

/** Those that have a name, each over what is live. */
async function opened(signal: AbortSignal): Promise<Open[]> {
  const found = Object.entries(drafts.peek()).map(async ([draft, wanted]) => {
    const key = placeOf(draft, wanted);
    if (key === undefined) return [];
    const live = await read(key, signal);
    return [{ draft, key, live, wanted: over(live, wanted) }];
  });
  return (await Promise.all(found)).flat();
}

/** Somebody has published or deleted it since the draft was begun. */
const isOther = ({ live, wanted }: Open): boolean => wanted.base !== (live?.md5 ?? "");

function WhoIsTold({ of }: { of: Key }): JSX.Element {
  const told = useAnswer((signal) => addressees(of, signal), []);
  return <div class="bar soft">{told.data === undefined ? "\u00a0" : <WillTell of={told.data} />}</div>;
}

function Together({ all, onOutdated, onClose }: { all: Open[]; onOutdated: () => void; onClose: () => void }): JSX.Element {
  const [shown, setShown] = useState(0);
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const open = all[shown];
  const seen = useRef(new Set<string>());
  const nameOf = ({ draft, live }: Open): string => `${draft} ${live?.md5}`;
  useEffect(() => {
    if (open !== undefined) seen.current.add(nameOf(open));
  }, [open]);
  const publish = async () => {
    // What somebody else has published is not replaced before one has looked at it.
    const unseen = all.findIndex((it) => isOther(it) && !seen.current.has(nameOf(it)));
    if (unseen >= 0) {
      setShown(unseen);
      setError(say("oneChanged", { name: all[unseen]?.key.id ?? "" }));
      return;
    }
    setBusy(true);
    setError("");
    try {
      // Format, description and tags that one did not touch are as they are by now.
      const latest = all.map(async (it) => ({ ...it, wanted: over(await read(it.key), it.wanted) }));
      const revision = await change(await Promise.all(latest));
      for (const { draft } of all) setDraft(draft, undefined);
      tellUndoable(say("publishedMany", { n: all.length }), revision);
      onClose();
    } catch (why) {
      const part = why instanceof Trouble ? why.part : 0;
      if (part > 0) setShown(part - 1);
      setError(isConflict(why) ? say("oneChanged", { name: all[part - 1]?.key.id ?? "" }) : textOf(why));
      if (isConflict(why)) onOutdated();
      setBusy(false);
    }
  };
  return (
    <>
      <div class="history">
        <ol>
          {all.map((it, at) => (
            <li key={it.draft}>
              <button type="button" aria-pressed={at === shown} onClick={() => setShown(at)}>
                <b>{it.key.id}</b>
                {isOther(it) && <span class="mark">{say("changedSince")}</span>}
                <span class="soft">
                  {it.key.namespace} · {it.key.group}
                </span>
              </button>
            </li>
          ))}
        </ol>
        {open !== undefined && (
          <div class="version" key={open.draft}>
            <WhoIsTold of={open.key} />
            <Differences before={open.live} after={open.wanted} />
            <Compared
              names={[say("live"), say("yours")]}
              before={open.live?.content ?? ""}
              after={open.wanted.content}
              format={open.wanted.type}
              label={say("editorLabel", { name: open.key.id })}
            />
          </div>
        )}
      </div>
      {error !== "" && (
        <p class="error" role="alert">
          {error}
        </p>
      )}
      <footer>
        <span class="soft">{say("allOrNone")}</span>
        <button type="button" class="button" onClick={onClose}>
          {say("cancel")}
        </button>
        <button type="button" class="button main" disabled={isBusy || all.length === 0} onClick={publish}>
          {all.length === 1 ? say("publish") : say("publishMany", { n: all.length })}
        </button>
      </footer>
    </>
  );
}

function Review({ onClose }: { onClose: () => void }): JSX.Element {
  const answer = useAnswer(opened, []);
  return (
    <Dialog title={say("whatChanges")} isWide onClose={onClose}>
      <Shown of={answer}>{(all) => <Together all={all} onOutdated={answer.again} onClose={onClose} />}</Shown>
    </Dialog>
  );
}

export function Drafts(): JSX.Element | null {
  const [isOpen, setOpen] = useState(false);
  const [dropped, setDropped] = useState("");
  const all = Object.entries(drafts.value);
  if (all.length === 0) return null;
  const named = all.filter(([draft, content]) => placeOf(draft, content) !== undefined).length;
  const row = ([draft, content]: [string, Draft]) => {
    const key = placeOf(draft, content);
    const [ns, , name] = draft.split("/").map(decodeURIComponent);
    const place = { ns, group: key?.group, id: key?.id };
    return (
      <tr key={draft}>
        <td class="grows">
          <a class="mono" href={content.to === undefined ? href("config", place) : href("new", { ...place, draft: name })}>
            {key?.id ?? say("newConfiguration")}
          </a>{" "}
          <span class="soft">{key === undefined ? ns : `${ns} · ${key.group}`}</span>
        </td>
        <td class="acts">
          <button type="button" class="quiet" onClick={() => setDropped(draft)}>
            {say("discard")}
          </button>
        </td>
      </tr>
    );
  };
  return (
    <>
      <header>
        <h1>{say("drafts")}</h1>
        {named > 0 && (
          <button type="button" class="button main" onClick={() => setOpen(true)}>
            {named === 1 ? say("review") : say("reviewMany", { n: named })}
          </button>
        )}
      </header>
      <table class="drafts">
        <tbody>{all.map(row)}</tbody>
      </table>
      {isOpen && <Review onClose={() => setOpen(false)} />}
      {dropped !== "" && (
        <Discard onDone={() => setDraft(dropped, undefined)} onClose={() => setDropped("")} />
      )}
    </>
  );
}
