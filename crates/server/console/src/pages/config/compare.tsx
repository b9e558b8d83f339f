// How the configurations of two namespaces differ, and the way to copy them from one to the other.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { change, findAll, MOST, read, type Row } from "../../api/configs.ts";
import { useAnswer } from "../../hooks/query.ts";
import { Asked } from "../../components/dialog.tsx";
import { Told } from "../../components/field.tsx";
import { Icon } from "../../components/icon.tsx";
import { Pick } from "../../components/virtual_table.tsx";
import { Shown } from "../../components/load_state.tsx";
import { known, titleOf } from "../../components/namespace_switcher.tsx";
import { nameOf, picked } from "../../selection.ts";
import { asked, go, href, namespace, refine } from "../../router.ts";
import { say } from "../../i18n.ts";
import { DRAWN, type Planned, Plans } from "./import_preview.tsx";
import { tellUndoable } from "./bulk_actions.tsx";

interface Differing extends Planned {
  /** `undefined` where it is only in the other namespace. */
  from: Row | undefined;
  to: Row | undefined;
}

const COMPARED = ["md5", "type", "description", "tags", "application"] as const;

/** What is not the same in both, by name. */
async function differences(from: string, to: string, only: Map<string, Row> | undefined, signal: AbortSignal) {
  const lists = await Promise.all([from, to].map((ns) => findAll({ namespace: ns }, signal)));
  const [here, there] = lists.map((rows) => new Map(rows.map((row) => [nameOf(row), row])));
  const found: Differing[] = [];
  for (const name of new Set([...(here?.keys() ?? []), ...(only === undefined ? (there?.keys() ?? []) : [])])) {
    const [one, other] = [here?.get(name), there?.get(name)];
    const row = one ?? other;
    if (row === undefined || COMPARED.every((part) => one?.[part] === other?.[part]) || only?.has(name) === false) continue;
    const texts: Planned["texts"] = async (stop) => {
      const [after, before] = await Promise.all([one && read(one, stop), other && read(other, stop)]);
      return { before: before?.content ?? "", after: after?.content ?? "", type: row.type, versions: [before, after] };
    };
    const mark = one === undefined ? "onlyThere" : other === undefined ? "isNew" : "differs";
    found.push({ group: row.group, id: row.id, mark, texts, from: one, to: other });
  }
  return found.toSorted((a, b) => nameOf(a).localeCompare(nameOf(b)));
}

const AT_ONCE = 8;

/** All or none, over what was shown and nothing else. */
async function copy(all: Differing[], to: string): Promise<number> {
  const parts: Parameters<typeof change>[0] = [];
  for (let at = 0; at < all.length; at += AT_ONCE) {
    const some = await Promise.all(
      all.slice(at, at + AT_ONCE).map(async ({ from, to: live }) => {
        const wanted = from && (await read(from));
        if (wanted === undefined || wanted.md5 !== from?.md5) throw new Error(say("changedMeanwhile"));
        return { key: { ...wanted, namespace: to }, live, wanted };
      }),
    );
    parts.push(...some);
  }
  return change(parts);
}

function Chooser({ label, value, onChange }: { label: string; value: string; onChange: (id: string) => void }) {
  return (
    <select aria-label={label} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
      {known.value.map((it) => (
        <option key={it.id} value={it.id}>
          {titleOf(it)}
        </option>
      ))}
    </select>
  );
}

interface ListProps {
  all: Differing[];
  to: string;
  isPicked: boolean;
  onDone: () => void;
}

function List({ all, to, isPicked, onDone }: ListProps): JSX.Element {
  const copied = all.filter((it) => it.from !== undefined);
  const [chosen, setChosen] = useState(() => new Set(isPicked ? copied.map(nameOf) : []));
  const [isAsking, setAsking] = useState(false);
  const wanted = copied.filter((it) => chosen.has(nameOf(it)));
  const toggle = (name: string) => {
    const next = new Set(chosen);
    if (!next.delete(name)) next.add(name);
    setChosen(next);
  };
  const hasAll = wanted.length === copied.length;
  const act = async () => {
    try {
      const revision = await copy(wanted, to);
      tellUndoable(say("copied", { n: wanted.length, name: to }), revision);
      onDone();
    } catch (why) {
      throw isConflict(why) ? new Error(say("changedMeanwhile"), { cause: why }) : why;
    }
  };
  const replaced = wanted.filter((it) => it.to !== undefined).length;
  return (
    <>
      <div class="bar">
        <label class="check">
          <Pick name={say("pickAll")} isPicked={hasAll && wanted.length > 0} onToggle={() => setChosen(new Set(hasAll ? [] : copied.map(nameOf)))} />
          <span>{say("differing", { n: all.length })}</span>
        </label>
        {all.length > DRAWN && <span class="soft">{say("firstOnes", { n: DRAWN })}</span>}
        <button
          type="button"
          class="button main"
          disabled={wanted.length === 0 || wanted.length > MOST}
          onClick={() => setAsking(true)}
        >
          {wanted.length === 0 ? say("copy") : say("copyMany", { n: wanted.length, name: to })}
        </button>
      </div>
      <Plans
        all={all}
        names={[to, namespace.value]}
        picking={{
          canPick: (it) => it.from !== undefined,
          has: (it) => chosen.has(nameOf(it)),
          toggle: (it) => toggle(nameOf(it)),
        }}
      />
      {isAsking && (
        <Asked title={say("copyMany", { n: wanted.length, name: to })} action={say("copy")} onDone={act} onClose={() => setAsking(false)}>
          <p>{say("copyTells", { n: wanted.length - replaced, replaced })}</p>
        </Asked>
      )}
    </>
  );
}

export function ComparePage(): JSX.Element {
  const [from, to] = [namespace.value, asked("with")];
  const rows = asked("only") === "picked" && picked.value.namespace === from ? picked.value.rows : undefined;
  const answer = useAnswer((signal) => differences(from, to, rows, signal), [from, to, rows]);
  return (
    <section class="sheet compare">
      <header>
        <h1>{say("compare")}</h1>
        <div class="pair">
          <Chooser label={say("copyFrom")} value={from} onChange={(ns) => go(href("compare", { ns, with: to }))} />
          <Icon name="right" />
          <Chooser label={say("copyInto")} value={to} onChange={(it) => refine({ with: it })} />
          <button type="button" class="button" onClick={() => go(href("compare", { ns: to, with: from }))}>
            {say("swap")}
          </button>
        </div>
      </header>
      {rows !== undefined && (
        <p class="soft">
          {say("onlyPicked", { n: rows.size })}{" "}
          <button type="button" class="link" onClick={() => refine({ only: "" })}>
            {say("compareAll")}
          </button>
        </p>
      )}
      {to === "" || to === from ? (
        <Told text={say("chooseOther")} />
      ) : (
        <Shown of={answer}>
          {(all) =>
            all.length === 0 ? (
              <Told text={say("noDifference")} />
            ) : (
              <List key={`${from} ${to}`} all={all} to={to} isPicked={rows !== undefined} onDone={answer.again} />
            )
          }
        </Shown>
      )}
    </section>
  );
}
