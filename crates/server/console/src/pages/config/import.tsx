// Imports a ZIP archive after showing the server's plan.

import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";

import { type ImportPlan, type ImportSource, importArchive, planImport } from "../../api/archive.ts";
import { ApiError, errorMessage, hasErrorCode } from "../../api/client.ts";
import { type Plan, type PlannedConfig, refusalError } from "../../api/plan.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { Loading } from "../../components/states.tsx";
import { showToast } from "../../components/toast.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { explainArchiveError } from "./archive_errors.ts";
import { Findings, mistakesId, PlanFailure, ServerWarnings } from "./findings.tsx";
import { TextDiffView } from "./masked_diff.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { MAX_RENDERED_ROWS, PlannedChanges, type PlannedRow } from "./planned_changes.tsx";
import { MaskingNotice } from "./reveal.tsx";

const STATUSES = { create: "new", update: "overwrite", unchanged: "identical" } as const;

function toRows({ plan, result }: ImportPlan): PlannedRow[] {
  const written = Object.entries(STATUSES).flatMap(([action, status]) =>
    plan.changes.filter((it) => it.action === action).map(({ group, id }) => ({ group, id, status })),
  );
  const skipped = result.skipped.map(({ group, dataId }) => ({ group, id: dataId, status: "skipped" as const }));
  return [...written, ...skipped];
}

/** Shows what a file would change, also if the import skips it. */
function FileDiff({ source, row }: { source: ImportSource; row: PlannedRow }): JSX.Element {
  const [isRevealed, setRevealed] = useState(false);
  const only = { group: row.group, dataId: row.id, reveal: isRevealed };
  const query = useQuery((signal) => planImport({ ...source, onConflict: "overwrite" }, signal, only), [isRevealed]);
  const names = [namespaceName(source.namespace), source.file.name] as const;
  const show = ({ plan }: ImportPlan) => {
    const [change] = plan.changes;
    if (change === undefined) return <p class="muted">{t("plan_skipped")}</p>;
    const { diff, changedMetadata, action } = change;
    const isSame = action === "unchanged" || changedMetadata.length > 0;
    return (
      <>
        {diff && (diff.isMasked || isRevealed) && (
          <MaskingNotice isRevealed={isRevealed} mayReveal={diff.mayReveal} onToggle={() => setRevealed(!isRevealed)} />
        )}
        {changedMetadata.length > 0 && <p>{t("importMetadata", { list: changedMetadata.join(", ") })}</p>}
        {diff ? (
          <TextDiffView id={row.id} type="text" names={names} diff={diff} />
        ) : (
          <p class="muted">{t(isSame ? "importSameContent" : "plan_notCompared")}</p>
        )}
      </>
    );
  };
  return <LoadState query={query}>{show}</LoadState>;
}

function Lines({ tone, lines }: { tone: "bad" | "warn"; lines: string[] }): JSX.Element | null {
  if (lines.length === 0) return null;
  return (
    <Alert tone={tone}>
      <div class="import-preview">
        {lines.slice(0, MAX_RENDERED_ROWS).map((text) => (
          <div key={text}>{text}</div>
        ))}
      </div>
      {lines.length > MAX_RENDERED_ROWS && t("firstOnes", { n: MAX_RENDERED_ROWS })}
    </Alert>
  );
}

/** An import has no way around a policy, so its objection is a refusal too. */
function describeRefusals({ refusals, policy, changes }: Plan): string[] {
  return [...refusals, ...(policy ? [policy.reason] : [])].map((refusal) => {
    const change = refusal.change ? changes[refusal.change - 1] : undefined;
    return (change ? `${change.group}/${change.id}: ` : "") + refusalError(refusal).message;
  });
}

const describePendingRollouts = ({ group, id, rollouts }: PlannedConfig): string[] =>
  rollouts
    .filter((it) => it.state === "pending")
    .map((it) => `${group}/${id}: ${t("errorOpenRollout", { rollout: String(it.id) })}`);

function describeFailure(error: unknown): string {
  const reason = hasErrorCode(error, "conflict") ? t("importOutdated") : errorMessage(error);
  const n = error instanceof ApiError ? Number(error.details["imported"]) : 0;
  return n > 0 ? `${t("importPartial", { n })} ${reason}` : reason;
}

export function ImportDialog({ namespace, onClose }: { namespace: string; onClose: () => void }): JSX.Element {
  const [file, setFile] = useState<File | undefined>(undefined);
  const [isOverwriting, setOverwriting] = useState(false);
  const [accepted, setAccepted] = useState("");
  const [note, setNote] = useState("");
  const onConflict = isOverwriting ? "overwrite" : "skip";
  const query = useQuery(
    async (signal) => file && planImport({ namespace, file, onConflict }, signal),
    [file, onConflict],
  );
  const preview = query.error === undefined ? query.data : undefined;
  const fileError = hasErrorCode(query.error, "invalid_archive") ? explainArchiveError(query.error) : undefined;
  const fileId = useId();
  const changes = preview?.plan.changes ?? [];
  const created = changes.filter((it) => it.action === "create").length;
  const overwritten = changes.length - created;
  const mistakes = mistakesId(changes);
  const isAccepted = mistakes === "" || accepted === mistakes;
  const force = { isChecked: isAccepted, onChange: (isChecked: boolean) => setAccepted(isChecked ? mistakes : "") };
  const refusals = preview ? describeRefusals(preview.plan) : [];
  const isPossible = changes.length > 0 && refusals.length === 0 && !query.isLoading;
  const rows = preview ? toRows(preview) : [];
  const choose = (chosen: File | undefined) => {
    setAccepted("");
    setFile(chosen);
  };
  const submit = async () => {
    if (preview === undefined) return;
    try {
      const { imported, skipped } = await importArchive(preview, note);
      showToast(t("importDone", { n: imported, skipped: skipped.length, namespace: namespaceName(namespace) }));
    } catch (cause) {
      query.refetch();
      throw new Error(describeFailure(cause), { cause });
    }
  };
  return (
    <FormDialog
      title={t("importTitle", { namespace: namespaceName(namespace) })}
      action={t(overwritten > 0 ? "importAndOverwrite" : "importConfigs")}
      facts={[namespaceFact(namespace)]}
      size="medium"
      isDangerous={overwritten > 0}
      isReady={isPossible && isAccepted && isValidNote(note)}
      onDone={submit}
      onClose={onClose}
    >
      <div class="field">
        <label for={fileId}>{t("archiveFile")}</label>
        <input
          id={fileId}
          type="file"
          accept=".zip"
          aria-invalid={fileError !== undefined}
          aria-describedby={fileError && `${fileId}-note`}
          onChange={(event) => choose(event.currentTarget.files?.[0])}
        />
        {fileError && (
          <small id={`${fileId}-note`} class="error" role="alert">
            {fileError}
          </small>
        )}
      </div>
      <Checkbox label={t("importOverwrite")} isChecked={isOverwriting} onChange={setOverwriting} />
      {query.error !== undefined && !fileError && <PlanFailure error={query.error} onRetry={query.refetch} />}
      {file !== undefined && query.isLoading && <Loading />}
      {preview && (
        <>
          <div class="import-preview">
            <PlannedChanges all={rows} renderDiff={(row) => <FileDiff source={preview.source} row={row} />} />
          </div>
          <p role="status">
            {t("importPlan", { n: created, overwritten, skipped: preview.result.skipped.length })}{" "}
            {rows.length > MAX_RENDERED_ROWS && t("firstOnes", { n: MAX_RENDERED_ROWS })}
          </p>
          <Lines
            tone="warn"
            lines={[
              ...preview.result.unrecognized.map(({ name, reason }) => t(`unrecognized_${reason}`, { name })),
              ...preview.result.omissions.map((it) => it.message),
              ...changes.flatMap(describePendingRollouts),
            ]}
          />
          <ServerWarnings warnings={preview.plan.warnings} />
          <Lines tone="bad" lines={refusals} />
          <Findings changes={changes} hasNames force={mistakes === "" ? undefined : force} />
        </>
      )}
      <NoteField note={note} onInput={setNote} />
    </FormDialog>
  );
}
