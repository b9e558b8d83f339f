// Configurations that are to be written somewhere, and what that would change there.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Wanted } from "../../api/configs.ts";
import { useAnswer } from "../../hooks/query.ts";
import { Compared } from "../../components/code.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { Pick } from "../../components/virtual_table.tsx";
import { Shown } from "../../components/load_state.tsx";
import { say, type Word } from "../../i18n.ts";
import { Differences } from "./metadata_diff.tsx";

interface Texts {
  before: string;
  after: string;
  type: string;
  /** Both as they are, where more than their contents may differ. */
  versions?: [before: Wanted | undefined, after: Wanted | undefined];
}

export interface Planned {
  group: string;
  id: string;
  /** What becomes of it: new, changed, gone. */
  mark: Word;
  texts: (signal: AbortSignal) => Promise<Texts>;
}

/** What is there, and what comes there. */
type Names = readonly [string, string];

const LOOKS: Partial<Record<Word, string>> = { isNew: "dot good", differs: "dot warn", onlyThere: "dot", isSame: "dot" };

interface DifferenceProps {
  of: Planned;
  names: Names;
  onClose: () => void;
}

function Difference({ of, names, onClose }: DifferenceProps): JSX.Element {
  const answer = useAnswer(of.texts, []);
  return (
    <Dialog title={of.id} isWide onClose={onClose}>
      <Shown of={answer}>
        {({ before, after, type, versions }) => (
          <>
            <Differences before={versions?.[0]} after={versions?.[1]} />
            <Compared names={names} before={before} after={after} format={type} label={say("editorLabel", { name: of.id })} />
          </>
        )}
      </Shown>
    </Dialog>
  );
}

interface PlansProps<T> {
  all: T[];
  names: Names;
  picking?: {
    canPick: (of: T) => boolean;
    has: (of: T) => boolean;
    toggle: (of: T) => void;
  };
}

/** Most rows that are drawn. */
export const DRAWN = 1000;

export function Plans<T extends Planned>({ all, names, picking }: PlansProps<T>): JSX.Element {
  const [open, setOpen] = useState<T | undefined>(undefined);
  return (
    <>
      <table class="plans">
        <tbody>
          {all.slice(0, DRAWN).map((it) => (
            <tr key={`${it.group}/${it.id}`}>
              {picking !== undefined && (
                <td class="pick">
                  {picking.canPick(it) && (
                    <Pick name={it.id} isPicked={picking.has(it)} onToggle={() => picking.toggle(it)} />
                  )}
                </td>
              )}
              <td class="grows">
                <button type="button" class="link mono" onClick={() => setOpen(it)}>
                  {it.id}
                </button>
              </td>
              <td class="soft">{it.group}</td>
              <td>
                <span class={LOOKS[it.mark]}>{say(it.mark)}</span>
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {open !== undefined && <Difference of={open} names={names} onClose={() => setOpen(undefined)} />}
    </>
  );
}
