// Lists the configs that an import or a clone would write, with a diff for each.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { ConfigVersion } from "../../api/configs.ts";
import type { DiffRequest } from "../../api/masking.ts";
import { Status } from "../../components/badge.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { RowCheckbox } from "../../components/virtual_table.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { MaskedOrPlainDiff, type MetadataPair } from "./masked_diff.tsx";
import { VersionDiff } from "./metadata_diff.tsx";

const TONES = {
  new: "good",
  sourceOnly: "info",
  different: "warn",
  overwrite: "warn",
  skipped: "neutral",
  identical: "neutral",
  targetOnly: "neutral",
  notCompared: "neutral",
} as const;

export interface PlannedRow {
  group: string;
  id: string;
  /** The data ID of the source, if it differs from `id`. */
  sourceId?: string | undefined;
  status: keyof typeof TONES;
}

/** A comparison of two stored configs. */
export interface PlannedChange extends PlannedRow {
  stored: { request: DiffRequest; metadata: MetadataPair };
  load: (signal: AbortSignal) => Promise<{ before: ConfigVersion | undefined; after: ConfigVersion | undefined }>;
}

export const pairName = ({ id, sourceId = id }: Pick<PlannedRow, "id" | "sourceId">): string =>
  sourceId === id ? id : `${sourceId} → ${id}`;

/** Captions of the existing and incoming sides. */
type Names = readonly [string, string];

function PlainDiff({ plan, names }: { plan: PlannedChange; names: Names }): JSX.Element {
  const query = useQuery(plan.load, []);
  return <LoadState query={query}>{(versions) => <VersionDiff id={plan.id} names={names} {...versions} />}</LoadState>;
}

export function PlannedDiff({ plan, names }: { plan: PlannedChange; names: Names }): JSX.Element {
  return (
    <MaskedOrPlainDiff {...plan.stored} names={names}>
      <PlainDiff plan={plan} names={names} />
    </MaskedOrPlainDiff>
  );
}

interface PlannedChangesProps<T> {
  all: T[];
  renderDiff: (item: T) => JSX.Element;
  selection?:
    | {
        isSelectable: (item: T) => boolean;
        has: (item: T) => boolean;
        toggle: (item: T) => void;
      }
    | undefined;
  promotion?: { isOffered: (item: T) => boolean; start: (item: T) => void } | undefined;
}

export const MAX_RENDERED_ROWS = 1000;

export function PlannedChanges<T extends PlannedRow>({
  all,
  renderDiff,
  selection,
  promotion,
}: PlannedChangesProps<T>): JSX.Element {
  const [open, setOpen] = useState<T | undefined>(undefined);
  const promoteButton = (item: T, style: string) => {
    const start = () => {
      setOpen(undefined);
      promotion?.start(item);
    };
    return (
      <button type="button" class={style} onClick={start}>
        {t("promoteKeys")}
      </button>
    );
  };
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
            {promotion && <th>{t("actions")}</th>}
          </tr>
        </thead>
        <tbody>
          {all.slice(0, MAX_RENDERED_ROWS).map((it) => (
            <tr key={`${it.group}/${it.id}`}>
              {selection !== undefined && (
                <td class="select-cell">
                  {selection.isSelectable(it) && (
                    <RowCheckbox
                      name={pairName(it)}
                      isPicked={selection.has(it)}
                      onToggle={() => selection.toggle(it)}
                    />
                  )}
                </td>
              )}
              <td class="grow">
                <button type="button" class="link mono" title={t("viewDiff")} onClick={() => setOpen(it)}>
                  {pairName(it)}
                </button>
              </td>
              <td class="muted">{it.group}</td>
              <td class="nowrap">
                <Status tone={TONES[it.status]}>{t(`plan_${it.status}`)}</Status>
              </td>
              {promotion && <td class="actions">{promotion.isOffered(it) && promoteButton(it, "quiet")}</td>}
            </tr>
          ))}
        </tbody>
      </table>
      {open !== undefined && (
        <Dialog title={pairName(open)} size="large" onClose={() => setOpen(undefined)}>
          <div class="body review last">{renderDiff(open)}</div>
          {promotion?.isOffered(open) && <footer>{promoteButton(open, "button primary")}</footer>}
        </Dialog>
      )}
    </>
  );
}
