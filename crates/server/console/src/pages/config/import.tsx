// Imports a ZIP archive after a preview.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { importArchive } from "../../api/archive.ts";
import { errorMessage } from "../../api/client.ts";
import { findAllConfigs, getConfig } from "../../api/configs.ts";
import { planChanges } from "../../api/plan.ts";
import { isPolicyKey, policyKey } from "../../api/policy.ts";
import { Alert } from "../../components/alert.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { Loading } from "../../components/states.tsx";
import { showToast } from "../../components/toast.tsx";
import { EMPTY_VERSION } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { md5 } from "../../md5.ts";
import { qualifiedName } from "../../selection.ts";
import { ServerWarnings } from "./findings.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { MAX_RENDERED_ROWS, type PlannedChange, PlannedChanges } from "./planned_changes.tsx";
import { readArchive } from "./zip.ts";

/** Preview order: new and changed configs before identical ones. */
const ORDER: PlannedChange["status"][] = ["new", "different", "identical"];

/** Compares an archive with a namespace. */
async function planImport(file: File, namespace: string, signal: AbortSignal): Promise<PlannedChange[]> {
  const entries = await readArchive(file);
  if (entries.length === 0) throw new Error(t("archiveEmpty", { name: file.name }));
  const existing = new Map((await findAllConfigs({ namespace }, signal)).map((row) => [qualifiedName(row), row]));
  const plans: PlannedChange[] = [];
  // Decompress one entry at a time to limit memory use. New configs are read too, to detect corrupt entries.
  for (const { group, id, read } of entries) {
    signal.throwIfAborted();
    const row = existing.get(qualifiedName({ group, id }));
    const load: PlannedChange["load"] = async (abort) => {
      const [bytes, before] = await Promise.all([read(), row && getConfig(row, abort)]);
      const content = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
      return { before, after: { ...(before ?? EMPTY_VERSION), content } };
    };
    const digest = md5(await read());
    plans.push({
      group,
      id,
      load,
      existing: row,
      status: row === undefined ? "new" : row.md5 === digest ? "identical" : "different",
    });
  }
  return plans.toSorted((a, b) => ORDER.indexOf(a.status) - ORDER.indexOf(b.status));
}

export function ImportDialog({ namespace, onClose }: { namespace: string; onClose: () => void }): JSX.Element {
  const [file, setFile] = useState<File | undefined>(undefined);
  const [isOverwriting, setOverwriting] = useState(false);
  const [note, setNote] = useState("");
  const query = useQuery(async (signal) => file && planImport(file, namespace, signal), [file]);
  const plans = query.data;
  const created = plans?.filter((it) => it.status === "new").length ?? 0;
  const existing = (plans?.length ?? 0) - created;
  // Overwriting also republishes configs with identical content, whose metadata can differ.
  const overwritten = isOverwriting ? existing : 0;
  const policy = isOverwriting ? plans?.find((it) => it.existing && isPolicyKey(it.existing)) : undefined;
  const loadPolicy = async (signal: AbortSignal) => {
    const desired = (await policy?.load(signal))?.after;
    return desired && planChanges([{ key: policyKey(namespace), live: { md5: null }, desired }], {}, signal);
  };
  const warnings = useQuery(loadPolicy, [policy]);
  const submit = async () => {
    if (file === undefined) return;
    const { imported, skipped, unrecognized } = await importArchive(
      namespace,
      file,
      isOverwriting ? "OVERWRITE" : "SKIP",
      note,
    );
    const ignored = unrecognized === 0 ? "" : ` ${t("importUnrecognized", { n: unrecognized })}`;
    showToast(t("importDone", { n: imported, skipped, namespace: namespaceName(namespace) }) + ignored);
  };
  return (
    <FormDialog
      title={t("importTitle", { namespace: namespaceName(namespace) })}
      action={t(overwritten > 0 ? "importAndOverwrite" : "importConfigs")}
      facts={[namespaceFact(namespace)]}
      size="medium"
      isDangerous={overwritten > 0}
      isReady={plans !== undefined && !warnings.isLoading && isValidNote(note)}
      onDone={submit}
      onClose={onClose}
    >
      <label class="field">
        <span>{t("archiveFile")}</span>
        <input type="file" accept=".zip" onChange={(event) => setFile(event.currentTarget.files?.[0])} />
      </label>
      {query.error !== undefined && <Alert tone="bad">{errorMessage(query.error)}</Alert>}
      {file !== undefined && query.isLoading && <Loading />}
      {file !== undefined && plans !== undefined && (
        <>
          <div class="import-preview">
            <PlannedChanges all={plans} names={[namespaceName(namespace), file.name]} />
          </div>
          <p role="status">
            {t("importPlan", { n: created, overwritten, skipped: existing - overwritten })}{" "}
            {plans.length > MAX_RENDERED_ROWS && t("firstOnes", { n: MAX_RENDERED_ROWS })}
          </p>
        </>
      )}
      <label class="check">
        <input
          type="checkbox"
          checked={isOverwriting}
          onChange={(event) => setOverwriting(event.currentTarget.checked)}
        />
        {t("importOverwrite")}
      </label>
      <p class="muted">{t("importTagsNotice")}</p>
      <ServerWarnings warnings={warnings.data?.warnings} />
      <NoteField note={note} onInput={setNote} />
    </FormDialog>
  );
}
