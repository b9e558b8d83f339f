// Bulk actions on configs: delete, export and import.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { readArchiveEntries, exportArchive, importArchive } from "../../api/archive.ts";
import { isConflict } from "../../api/client.ts";
import { applyChanges, findAllConfigs, getConfig, type ConfigSummary, rollBack } from "../../api/configs.ts";
import { useQuery } from "../../hooks/query.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Icon } from "../../components/icon.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { showError, showToast } from "../../components/toast.tsx";
import { cachedNamespaces } from "../../components/namespace.tsx";
import { md5 } from "../../md5.ts";
import { qualifiedName, setSelection, selection } from "../../selection.ts";
import { navigate, href, namespace } from "../../router.ts";
import { t, type MessageKey } from "../../i18n.ts";
import { type PlannedChange, PlannedChanges } from "./import_preview.tsx";

/** Shows a toast with an Undo button that rolls back the revision. */
export function showUndoToast(text: string, revision: number): void {
  const back = () => void rollBack({ revision }).then(() => showToast(t("undone")), showError);
  showToast(text, { text: t("undo"), act: back });
}

function Remove({ rows: all, onClose }: { rows: ConfigSummary[]; onClose: () => void }): JSX.Element {
  // Delete only the versions that were selected when the dialog opened.
  const [rows] = useState(all);
  const remove = async () => {
    try {
      const revision = await applyChanges(rows.map((row) => ({ key: row, live: row, wanted: undefined })));
      setSelection(namespace.peek(), []);
      showUndoToast(t("removedMany", { n: rows.length }), revision);
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("notRemoved"), { cause }) : cause;
    }
  };
  return (
    <FormDialog
      title={t("removeMany", { n: rows.length })}
      action={t("remove")}
      isDangerous
      onDone={remove}
      onClose={onClose}
    >
      <ul class="names">
        {rows.map((row) => (
          <li key={qualifiedName(row)}>
            <span class="mono">{row.id}</span> <span class="muted">{row.group}</span>
          </li>
        ))}
      </ul>
      <p>{t("removeManyDetail")}</p>
    </FormDialog>
  );
}

async function downloadArchive(rows: ConfigSummary[]): Promise<void> {
  const url = URL.createObjectURL(await exportArchive(namespace.peek(), rows));
  const link = document.createElement("a");
  link.href = url;
  link.download = `${namespace.peek()}.zip`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

/** The toolbar that replaces the filters while configs are selected. */
export function BulkActions(): JSX.Element {
  const [isRemoving, setRemoving] = useState(false);
  const rows = [...selection.value.rows.values()];
  const other = cachedNamespaces.value.find((it) => it.id !== namespace.value)?.id;
  const mayWrite = rows.every((row) => row.mayWrite);
  const clear = () => setSelection(namespace.peek(), []);
  return (
    <div class="selection-bar">
      <button type="button" class="quiet square" aria-label={t("clearPicked")} onClick={clear}>
        <Icon name="close" />
      </button>
      <b role="status">{t("picked", { n: rows.length })}</b>
      {other !== undefined && (
        <button type="button" class="button" onClick={() => navigate(href("compare", { with: other, only: "picked" }))}>
          {t("copyTo")}
        </button>
      )}
      <button type="button" class="button" onClick={() => void downloadArchive(rows).catch(showError)}>
        {t("export")}
      </button>
      <button
        type="button"
        class="button"
        disabled={!mayWrite}
        title={mayWrite ? undefined : t("forbidden")}
        onClick={() => setRemoving(true)}
      >
        {t("remove")}
      </button>
      {isRemoving && <Remove rows={rows} onClose={() => setRemoving(false)} />}
    </div>
  );
}

/** Preview order: new and changed configs before identical ones. */
const ORDER: MessageKey[] = ["isNew", "differs", "isSame"];

/** Compares an archive with the current namespace. */
async function planImport(file: File, signal: AbortSignal): Promise<PlannedChange[]> {
  const entries = await readArchiveEntries(file);
  const ns = namespace.peek();
  const existing = new Map((await findAllConfigs({ namespace: ns }, signal)).map((row) => [qualifiedName(row), row]));
  const plans: PlannedChange[] = [];
  // Decompress one entry at a time to limit memory use.
  for (const { group, id, content } of entries) {
    const live = existing.get(qualifiedName({ group, id }));
    const texts: PlannedChange["texts"] = async (stop) => {
      const [after, before] = await Promise.all([content(), live && getConfig(live, stop)]);
      return { before: before?.content ?? "", after, type: before?.type ?? "text" };
    };
    const isSame = live !== undefined && live.md5 === md5(await content());
    plans.push({ group, id, mark: live === undefined ? "isNew" : isSame ? "isSame" : "differs", texts });
  }
  return plans.toSorted((a, b) => ORDER.indexOf(a.mark) - ORDER.indexOf(b.mark));
}

function Plan({ all, file, isReplacing }: { all: PlannedChange[]; file: File; isReplacing: boolean }): JSX.Element {
  const n = all.filter((it) => it.mark === "isNew").length;
  // Overwriting also republishes identical configs.
  const replaced = isReplacing ? all.length - n : 0;
  return (
    <>
      <p role="status">{t("importDetail", { n, replaced, kept: all.length - n - replaced })}</p>
      <div class="preview">
        <PlannedChanges all={all} names={[namespace.value, file.name]} />
      </div>
    </>
  );
}

function Preview({ file, isReplacing }: { file: File; isReplacing: boolean }): JSX.Element {
  const query = useQuery((signal) => planImport(file, signal), [file]);
  return (
    <LoadState query={query}>
      {(all) =>
        all.length === 0 ? (
          <EmptyState text={t("noArchive")} />
        ) : (
          <Plan all={all} file={file} isReplacing={isReplacing} />
        )
      }
    </LoadState>
  );
}

export function Import({ onClose }: { onClose: () => void }): JSX.Element {
  const [file, setFile] = useState<File | undefined>(undefined);
  const [isReplacing, setReplacing] = useState(false);
  const act = async () => {
    if (file === undefined) return;
    const { done, skipped } = await importArchive(namespace.peek(), file, isReplacing);
    showToast(t("imported", { n: done, kept: skipped }));
  };
  return (
    <FormDialog
      title={t("importInto", { name: namespace.value })}
      action={t("import")}
      isReady={file !== undefined}
      onDone={act}
      onClose={onClose}
    >
      <label class="field">
        <span>{t("archive")}</span>
        <input type="file" accept=".zip" onChange={(event) => setFile(event.currentTarget.files?.[0])} />
      </label>
      {file !== undefined && <Preview file={file} isReplacing={isReplacing} />}
      <label class="check">
        <input type="checkbox" checked={isReplacing} onChange={(event) => setReplacing(event.currentTarget.checked)} />
        {t("replaceThere")}
      </label>
    </FormDialog>
  );
}
