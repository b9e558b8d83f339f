// Lists the configs that an import or a clone would write, with a diff for each.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { ConfigVersion } from "../../api/configs.ts";
import { Status } from "../../components/badge.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { RowCheckbox } from "../../components/virtual_table.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { VersionDiff } from "./metadata_diff.tsx";

const TONES = {
  new: "good",
  sourceOnly: "info",
  different: "warn",
  identical: "neutral",
  targetOnly: "neutral",
} as const;

export interface PlannedChange {
  group: string;
  id: string;
  status: keyof typeof TONES;
  load: (signal: AbortSignal) => Promise<{ before: ConfigVersion | undefined; after: ConfigVersion | undefined }>;
}

/** Captions of the existing and incoming sides. */
type Names = readonly [string, string];

function DiffDialog({ plan, names, onClose }: { plan: PlannedChange; names: Names; onClose: () => void }): JSX.Element {
  const query = useQuery(plan.load, []);
  return (
    <Dialog title={plan.id} size="large" onClose={onClose}>
      <div class="body review last">
        <LoadState query={query}>{(versions) => <VersionDiff id={plan.id} names={names} {...versions} />}</LoadState>
      </div>
    </Dialog>
  );
}

interface PlannedChangesProps<T> {
  all: T[];
  names: Names;
  selection?:
    | {
        isSelectable: (item: T) => boolean;
        has: (item: T) => boolean;
        toggle: (item: T) => void;
      }
    | undefined;
}

export const MAX_RENDERED_ROWS = 1000;

export function PlannedChanges<T extends PlannedChange>({
  all,
  names,
  selection,
}: PlannedChangesProps<T>): JSX.Element {
  const [open, setOpen] = useState<T | undefined>(undefined);
  return (
    <>
      <table>
        <thead>
          <tr>
            {selection !== undefined && (
              <th class="select-cell">
                <span class="sr-only">{t("actions")}</span>
              </th>
            )}
            <th>{t("dataId")}</th>
            <th>{t("group")}</th>
            <th>{t("state")}</th>
          </tr>
        </thead>
        <tbody>
          {all.slice(0, MAX_RENDERED_ROWS).map((it) => (
            <tr key={`${it.group}/${it.id}`}>
              {selection !== undefined && (
                <td class="select-cell">
                  {selection.isSelectable(it) && (
                    <RowCheckbox name={it.id} isPicked={selection.has(it)} onToggle={() => selection.toggle(it)} />
                  )}
                </td>
              )}
              <td class="grow">
                <button type="button" class="link mono" title={t("viewDiff")} onClick={() => setOpen(it)}>
                  {it.id}
                </button>
              </td>
              <td class="muted">{it.group}</td>
              <td class="nowrap">
                <Status tone={TONES[it.status]}>{t(`plan_${it.status}`)}</Status>
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {open !== undefined && <DiffDialog plan={open} names={names} onClose={() => setOpen(undefined)} />}
    </>
  );
}
