// What is done with several configurations at once, each after a look at what it changes.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { entriesOf, exported, importArchive } from "../../api/archive.ts";
import { isConflict } from "../../api/client.ts";
import { change, findAll, read, type Row, undo } from "../../api/configs.ts";
import { useAnswer } from "../../hooks/query.ts";
import { Asked } from "../../components/dialog.tsx";
import { Told } from "../../components/field.tsx";
import { Icon } from "../../components/icon.tsx";
import { complain, Shown, tell } from "../../components/load_state.tsx";
import { known } from "../../components/namespace_switcher.tsx";
import { md5 } from "../../md5.ts";
import { nameOf, pick, picked } from "../../selection.ts";
import { go, href, namespace } from "../../router.ts";
import { say, type Word } from "../../i18n.ts";
import { type Planned, Plans } from "./import_preview.tsx";

/** Says what was done, beside the way back. */
export function tellUndoable(text: string, revision: number): void {
  const back = () => void undo({ revision }).then(() => tell(say("undone")), complain);
  tell(text, { text: say("undo"), act: back });
}

function Remove({ rows: all, onClose }: { rows: Row[]; onClose: () => void }): JSX.Element {
  // What was seen when it was asked, not what comes while one thinks.
  const [rows] = useState(all);
  const remove = async () => {
    try {
      const revision = await change(rows.map((row) => ({ key: row, live: row, wanted: undefined })));
      pick(namespace.peek(), []);
      tellUndoable(say("removedMany", { n: rows.length }), revision);
    } catch (why) {
      throw isConflict(why) ? new Error(say("notRemoved"), { cause: why }) : why;
    }
  };
  return (
    <Asked title={say("removeMany", { n: rows.length })} action={say("remove")} isDangerous onDone={remove} onClose={onClose}>
      <ul class="names">
        {rows.map((row) => (
          <li key={nameOf(row)}>
            <span class="mono">{row.id}</span> <span class="soft">{row.group}</span>
          </li>
        ))}
      </ul>
      <p>{say("removeManyTells")}</p>
    </Asked>
  );
}

async function save(rows: Row[]): Promise<void> {
  const url = URL.createObjectURL(await exported(namespace.peek(), rows));
  const link = document.createElement("a");
  link.href = url;
  link.download = `${namespace.peek()}.zip`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

/** In the place of the filters, as long as something is picked. */
export function WithPicked(): JSX.Element {
  const [isRemoving, setRemoving] = useState(false);
  const rows = [...picked.value.rows.values()];
  const other = known.value.find((it) => it.id !== namespace.value)?.id;
  const mayWrite = rows.every((row) => row.mayWrite);
  const clear = () => pick(namespace.peek(), []);
  return (
    <div class="picked">
      <button type="button" class="quiet square" aria-label={say("clearPicked")} onClick={clear}>
        <Icon name="close" />
      </button>
      <b role="status">{say("picked", { n: rows.length })}</b>
      {other !== undefined && (
        <button type="button" class="button" onClick={() => go(href("compare", { with: other, only: "picked" }))}>
          {say("copyTo")}
        </button>
      )}
      <button type="button" class="button" onClick={() => void save(rows).catch(complain)}>
        {say("export")}
      </button>
      <button
        type="button"
        class="button"
        disabled={!mayWrite}
        title={mayWrite ? undefined : say("forbidden")}
        onClick={() => setRemoving(true)}
      >
        {say("remove")}
      </button>
      {isRemoving && <Remove rows={rows} onClose={() => setRemoving(false)} />}
    </div>
  );
}

/** What comes first is what changes something. */
const ORDER: Word[] = ["isNew", "differs", "isSame"];

/** What an archive would change in the namespace that is open. */
async function planned(file: File, signal: AbortSignal): Promise<Planned[]> {
  const entries = await entriesOf(file);
  const ns = namespace.peek();
  const there = new Map((await findAll({ namespace: ns }, signal)).map((row) => [nameOf(row), row]));
  const plans: Planned[] = [];
  // One after the other: together they may be more than there is memory for.
  for (const { group, id, content } of entries) {
    const live = there.get(nameOf({ group, id }));
    const texts: Planned["texts"] = async (stop) => {
      const [after, before] = await Promise.all([content(), live && read(live, stop)]);
      return { before: before?.content ?? "", after, type: before?.type ?? "text" };
    };
    const isSame = live !== undefined && live.md5 === md5(await content());
    plans.push({ group, id, mark: live === undefined ? "isNew" : isSame ? "isSame" : "differs", texts });
  }
  return plans.toSorted((a, b) => ORDER.indexOf(a.mark) - ORDER.indexOf(b.mark));
}

function Plan({ all, file, isReplacing }: { all: Planned[]; file: File; isReplacing: boolean }): JSX.Element {
  const n = all.filter((it) => it.mark === "isNew").length;
  // Those that are the same are published anew, too.
  const replaced = isReplacing ? all.length - n : 0;
  return (
    <>
      <p role="status">{say("importTells", { n, replaced, kept: all.length - n - replaced })}</p>
      <div class="preview">
        <Plans all={all} names={[namespace.value, file.name]} />
      </div>
    </>
  );
}

function Preview({ file, isReplacing }: { file: File; isReplacing: boolean }): JSX.Element {
  const answer = useAnswer((signal) => planned(file, signal), [file]);
  return (
    <Shown of={answer}>
      {(all) =>
        all.length === 0 ? <Told text={say("noArchive")} /> : <Plan all={all} file={file} isReplacing={isReplacing} />
      }
    </Shown>
  );
}

export function Import({ onClose }: { onClose: () => void }): JSX.Element {
  const [file, setFile] = useState<File | undefined>(undefined);
  const [isReplacing, setReplacing] = useState(false);
  const act = async () => {
    if (file === undefined) return;
    const { done, skipped } = await importArchive(namespace.peek(), file, isReplacing);
    tell(say("imported", { n: done, kept: skipped }));
  };
  return (
    <Asked title={say("importInto", { name: namespace.value })} action={say("import")} isReady={file !== undefined} onDone={act} onClose={onClose}>
      <label class="field">
        <span>{say("archive")}</span>
        <input type="file" accept=".zip" onChange={(event) => setFile(event.currentTarget.files?.[0])} />
      </label>
      {file !== undefined && <Preview file={file} isReplacing={isReplacing} />}
      <label class="check">
        <input type="checkbox" checked={isReplacing} onChange={(event) => setReplacing(event.currentTarget.checked)} />
        {say("replaceThere")}
      </label>
    </Asked>
  );
}
