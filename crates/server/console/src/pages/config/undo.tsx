// Undoes one change, or all changes of a revision.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { type ConfigKey, getConfig, rollBack } from "../../api/configs.ts";
import { type Change, getHistoryRecord, listRevision } from "../../api/history.ts";
import { storedDraft } from "../../api/reach.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { ConfirmDialog, Dialog } from "../../components/dialog.tsx";
import { configFacts } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel, namespaceName } from "../../components/namespace.tsx";
import { showToast } from "../../components/toast.tsx";
import { configDraftKey } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { href, navigate, updateQuery } from "../../router.ts";
import { MaskedOrPlainDiff } from "./masked_diff.tsx";
import { VersionDiff } from "./metadata_diff.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { PublishOptions } from "./publish_options.tsx";
import { openRollout, type Outcome, usePublishPlan } from "./publish_plan.ts";
import { ReachNotes } from "./reach_notes.tsx";

/** Shows a toast whose Undo button opens the confirmation for the revision, or opens the rollout that was created. */
export function showOutcome(text: string, outcome: Outcome): void {
  if (outcome.rollout !== undefined) return openRollout(outcome.rollout);
  const { revision } = outcome;
  showToast(text, { text: t("undo"), act: () => navigate(href("changes", { undo: String(revision) })) });
}

interface ConfigNamesProps<T> {
  configs: T[];
  /** Renders more information after a name. */
  named?: (config: T) => string;
  detail?: (config: T) => JSX.Element;
}

/** Lists the configs that a confirmation applies to. */
export function ConfigNames<T extends ConfigKey>({ configs, named, detail }: ConfigNamesProps<T>): JSX.Element {
  return (
    // oxlint-disable-next-line jsx-a11y/no-noninteractive-tabindex -- The list scrolls.
    <ul class="config-names" tabIndex={0}>
      {configs.map((it) => (
        <li key={configDraftKey(it)}>
          <span class="mono">{named?.(it) ?? it.id}</span> <span class="muted">{it.group}</span> {detail?.(it)}
        </li>
      ))}
    </ul>
  );
}

/** The effect of undoing each operation. */
const EFFECTS = {
  created: { title: "deleteOneTitle", action: "remove", done: "deletedOne" },
  updated: { title: "rollBackTitle", action: "rollBack", done: "rolledBackOne" },
  earlier: { title: "rollBackTitle", action: "rollBack", done: "rolledBackOne" },
  deleted: { title: "restoreTitle", action: "restoreDeleted", done: "restoredOne" },
} as const;

export const undoLabel = (change: Change): string => t(EFFECTS[change.operation].action);

const previewNames = (change: Change) =>
  [t("currentVersion"), t(change.operation === "created" ? "operation_deleted" : "versionToPublish")] as const;

function PlainPreview({ change }: { change: Change }): JSX.Element {
  const isDeleting = change.operation === "created";
  const query = useQuery(
    (signal) =>
      Promise.all([
        getConfig(change, signal),
        isDeleting ? undefined : getHistoryRecord(change, change.number, signal),
      ]),
    [],
  );
  return (
    <LoadState query={query}>
      {([before, after]) => <VersionDiff id={change.id} names={previewNames(change)} before={before} after={after} />}
    </LoadState>
  );
}

function Preview({ change }: { change: Change }): JSX.Element {
  const isDeleting = change.operation === "created";
  const to = isDeleting ? "absent" : (`history:${change.number}` as const);
  return (
    <>
      {isDeleting && <Alert tone="warn">{t("undoDeletes")}</Alert>}
      <MaskedOrPlainDiff request={{ key: change, from: "current", to }} names={previewNames(change)}>
        <PlainPreview change={change} />
      </MaskedOrPlainDiff>
    </>
  );
}

const effectOf = (change: Change): JSX.Element => (
  <>
    <NamespaceLabel id={change.namespace} hasId />{" "}
    <Badge tone={change.operation === "created" ? "bad" : "neutral"}>{undoLabel(change)}</Badge>
  </>
);

const undoDraft = (change: Change) =>
  storedDraft(change, change.operation === "created" ? "absent" : `history:${change.number}`);

interface UndoProps {
  revision: number;
  /** The change to undo. If absent, all changes of the revision are undone. */
  change?: Change | undefined;
  onClose: () => void;
}

function Confirmation({ revision, change, changes, onClose }: UndoProps & { changes: Change[] }): JSX.Element {
  const [includesOthers, setIncludesOthers] = useState(false);
  const [note, setNote] = useState("");
  const isRevision = change === undefined || includesOthers;
  const undone = isRevision ? changes : [change];
  const single = undone.length === 1 ? undone[0] : undefined;
  const deletions = undone.filter((it) => it.operation === "created").length;
  const names = { n: undone.length, name: single?.id ?? "", namespace: namespaceName(single?.namespace ?? "") };
  const plan = usePublishPlan(undone, { offers: "direct" });
  const undo = async () => {
    try {
      const restored = await rollBack(isRevision ? { revision } : { history: change.number }, note, plan.emergency);
      updateQuery({ rollback: String(restored) });
      showToast(t(single ? EFFECTS[single.operation].done : "undoneMany", names));
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("undoConflict"), { cause }) : cause;
    }
  };
  const manyAction = deletions === 0 ? "undoMany" : deletions === undone.length ? "deleteMany" : "undoAndDelete";
  return (
    <ConfirmDialog
      title={t(single ? EFFECTS[single.operation].title : "undoManyTitle", names)}
      action={
        plan.isEmergency
          ? t("publishEmergency")
          : single
            ? undoLabel(single)
            : t(manyAction, { n: deletions || undone.length })
      }
      facts={[...(single ? configFacts(single) : []), { label: t("changeRevision"), value: String(revision) }]}
      size={single ? "large" : "medium"}
      isDangerous={deletions > 0 || plan.isEmergency}
      isReady={plan.isReady && isValidNote(note)}
      onDone={undo}
      onClose={onClose}
    >
      {single ? <Preview change={single} /> : <ConfigNames configs={undone} detail={effectOf} />}
      {change !== undefined && changes.length > 1 && (
        <label class="check">
          <input type="checkbox" checked={includesOthers} onChange={() => setIncludesOthers(!includesOthers)} />
          {t("undoWholeRevision", { n: changes.length })}
        </label>
      )}
      <ReachNotes key={isRevision} subject={() => ({ drafts: undone.map(undoDraft) })} />
      <PublishOptions plan={plan} blockedHint={t("undoNeedsRollout")} />
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}

async function loadChanges(revision: number, signal: AbortSignal): Promise<Change[]> {
  const changes = (await listRevision(revision, signal)).filter((it) => !it.isGray);
  if (changes.length === 0) throw new Error(t("versionNotRetained"));
  return changes;
}

export function UndoDialog(props: UndoProps): JSX.Element | null {
  const query = useQuery((signal) => loadChanges(props.revision, signal), [props.revision]);
  if (query.data !== undefined) return <Confirmation {...props} changes={query.data} />;
  if (query.error === undefined) return null;
  return (
    <Dialog title={t("undo")} onClose={props.onClose}>
      <LoadState query={query}>{() => null}</LoadState>
    </Dialog>
  );
}
