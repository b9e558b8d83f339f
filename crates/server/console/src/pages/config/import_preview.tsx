// Preview of the configs that an import or a copy would write, with a diff for each.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { ConfigVersion } from "../../api/configs.ts";
import { useQuery } from "../../hooks/query.ts";
import { DiffView } from "../../components/code.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { RowCheckbox } from "../../components/virtual_table.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { t, type MessageKey } from "../../i18n.ts";
import { MetadataDiff } from "./metadata_diff.tsx";

interface Texts {
  before: string;
  after: string;
  type: string;
  /** The complete versions, if their metadata can differ too. */
  versions?: [before: ConfigVersion | undefined, after: ConfigVersion | undefined];
}

export interface PlannedChange {
  group: string;
  id: string;
  /** Status label: new, different, identical, or only in the target. */
  mark: MessageKey;
  texts: (signal: AbortSignal) => Promise<Texts>;
}

/** Captions of the existing and incoming sides. */
type Names = readonly [string, string];

const STATUS_CLASSES: Partial<Record<MessageKey, string>> = {
  isNew: "dot good",
  differs: "dot warn",
  onlyThere: "dot",
  isSame: "dot",
};

interface DiffDialogProps {
  plan: PlannedChange;
  names: Names;
  onClose: () => void;
}

function DiffDialog({ plan, names, onClose }: DiffDialogProps): JSX.Element {
  const query = useQuery(plan.texts, []);
  return (
    <Dialog title={plan.id} isWide onClose={onClose}>
      <LoadState query={query}>
        {({ before, after, type, versions }) => (
          <>
            <MetadataDiff before={versions?.[0]} after={versions?.[1]} />
            <DiffView
              names={names}
              before={before}
              after={after}
              format={type}
              label={t("editorLabel", { name: plan.id })}
            />
          </>
        )}
      </LoadState>
    </Dialog>
  );
}

interface PlannedChangesProps<T> {
  all: T[];
  names: Names;
  picking?: {
    canPick: (item: T) => boolean;
    has: (item: T) => boolean;
    toggle: (item: T) => void;
  };
}

export const MAX_RENDERED_ROWS = 1000;

export function PlannedChanges<T extends PlannedChange>({ all, names, picking }: PlannedChangesProps<T>): JSX.Element {
  const [open, setOpen] = useState<T | undefined>(undefined);
  return (
    <>
      <table class="import-plan">
        <tbody>
          {all.slice(0, MAX_RENDERED_ROWS).map((it) => (
            <tr key={`${it.group}/${it.id}`}>
              {picking !== undefined && (
                <td class="select-cell">
                  {picking.canPick(it) && (
                    <RowCheckbox name={it.id} isPicked={picking.has(it)} onToggle={() => picking.toggle(it)} />
                  )}
                </td>
              )}
              <td class="grow">
                <button type="button" class="link mono" onClick={() => setOpen(it)}>
                  {it.id}
                </button>
              </td>
              <td class="muted">{it.group}</td>
              <td>
                <span class={STATUS_CLASSES[it.mark]}>{t(it.mark)}</span>
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {open !== undefined && <DiffDialog plan={open} names={names} onClose={() => setOpen(undefined)} />}
    </>
  );
}
