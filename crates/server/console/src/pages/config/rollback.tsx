// The Roll back dialog. It undoes one change or a whole revision, or returns a config to an earlier version.

import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";

import { type ApiError, errorMessage, hasErrorCode, isConflict, isPolicyRejection } from "../../api/client.ts";
import { getConfig } from "../../api/configs.ts";
import { type Change, getHistoryRecord, listRevision, type Operation, OPERATIONS } from "../../api/history.ts";
import { getMaskedVersion } from "../../api/masking.ts";
import { storedDraft } from "../../api/reach.ts";
import { rollBack, type RollbackTarget } from "../../api/rollback.ts";
import { actOnRollout, type Rollout } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { ConfirmDialog, Dialog } from "../../components/dialog.tsx";
import { configFacts, type Fact } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel, namespaceName } from "../../components/namespace.tsx";
import { showToast } from "../../components/toast.tsx";
import { configDraftKey } from "../../drafts.ts";
import { type Query, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { navigate, queryParam, updateQuery } from "../../router.ts";
import { rolloutHref, rolloutName } from "../rollouts/labels.tsx";
import { getAudience, recipients, trackDelivery } from "./delivery.ts";
import { dryRunFailure, ServerWarnings } from "./dry_run.tsx";
import { MaskedOrPlainDiff } from "./masked_diff.tsx";
import { VersionDiff } from "./metadata_diff.tsx";
import { EmergencyField, isValidNote, isValidReason, NoteField } from "./note_field.tsx";
import { requirementText } from "./publish_options.tsx";
import { ReachNotes } from "./reach_notes.tsx";
import { Recipients } from "./recipients.tsx";
import { planRollback } from "./rollback_plan.ts";
import { ConfigNames } from "./undo.tsx";

/** The effect of undoing each operation. */
const EFFECTS = {
  created: { title: "deleteOneTitle", action: "remove", done: "deletedOne" },
  updated: { title: "rollBackTitle", action: "rollBack", done: "rolledBackOne" },
  earlier: { title: "rollBackTitle", action: "rollBack", done: "rolledBackOne" },
  deleted: { title: "restoreTitle", action: "restoreDeleted", done: "restoredOne" },
} as const;

export const undoLabel = (change: Change): string => t(EFFECTS[change.operation].action);

const restoredVersion = (change: Change) =>
  change.operation === "created" ? "absent" : (`history:${change.number}` as const);

const undoDraft = (change: Change) => storedDraft(change, restoredVersion(change));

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
  const request = { key: change, from: "current", to: restoredVersion(change) } as const;
  return (
    <>
      {change.operation === "created" && <Alert tone="warn">{t("undoDeletes")}</Alert>}
      <MaskedOrPlainDiff request={request} names={previewNames(change)}>
        <PlainPreview change={change} />
      </MaskedOrPlainDiff>
    </>
  );
}

function effectBadge({ operation }: { operation: Operation }): JSX.Element {
  return <Badge tone={operation === "created" ? "bad" : "neutral"}>{t(EFFECTS[operation].action)}</Badge>;
}

const effectOf = (change: Change): JSX.Element => (
  <>
    <NamespaceLabel id={change.namespace} hasId /> {effectBadge(change)}
  </>
);

function describeFailure(error: unknown, target: RollbackTarget, name: string): string | undefined {
  // The usual messages of these codes refer to the configuration's page.
  if (hasErrorCode(error, "approval_required", "rollout_required")) return t("methodNeedsRollout");
  if (!hasErrorCode(error, "conflict")) return undefined;
  if ("rollout" in error.details) return t("errorOpenRollout", error.details);
  // A conflict that names no change is not a failed precondition.
  if (error.part === 0) return undefined;
  return "force" in target ? t("changedDuringReview", { name }) : t("undoConflict");
}

/** Explains why the policy blocks a plain rollback. */
function describeBlock(blockedBy: ApiError, approvals: number): string {
  const requirement = requirementText({ approvals, strategy: blockedBy.details["strategy"] });
  if (!hasErrorCode(blockedBy, "frozen", "policy_invalid")) return requirement;
  const freezeReason = blockedBy.details["reason"];
  return [blockedBy.message, freezeReason && `(${freezeReason})`, requirement].filter(Boolean).join(" ");
}

const viewRollout = (namespace: string, id: number): JSX.Element | false =>
  id > 0 && (
    <a class="button small" href={rolloutHref({ namespace, id })}>
      {t("viewRollout")}
    </a>
  );

/** Lists the other configs that the rollout's revert changes. */
function WholeRollout({ rollout, undone }: { rollout: Rollout; undone: Change[] }): JSX.Element {
  const { namespace, changes, id } = rollout;
  const listed = new Set(undone.map(configDraftKey));
  const configs = changes.map(({ group, dataId, operation }) => ({
    namespace,
    group,
    id: dataId,
    operation: OPERATIONS[operation],
  }));
  return (
    <Alert actions={viewRollout(namespace, id)}>
      {t("revertAlsoChanges", { id: String(id) })}
      <ConfigNames configs={configs.filter((it) => !listed.has(configDraftKey(it)))} detail={effectBadge} />
    </Alert>
  );
}

interface Subject {
  target: RollbackTarget;
  /** The changes whose stored versions are restored. */
  undone: Change[];
  /** Identifies the change or the version. */
  fact: Fact;
}

interface ConfirmationProps extends Subject {
  /** Runs after a rollback that took effect. */
  onRolledBack?: () => void;
  onConflict?: () => void;
  onClose: () => void;
  children?: ComponentChildren;
}

function Confirmation({ target, undone, fact, ...props }: ConfirmationProps): JSX.Element {
  const [note, setNote] = useState("");
  const [wantsBypass, setWantsBypass] = useState(false);
  const [reason, setReason] = useState("");
  const subject = JSON.stringify(target);
  const query = useQuery((signal) => planRollback(target, undone, signal), [subject]);
  const { usual, blockedBy, bypass, revertible } = query.data ?? {};
  const isEmergency = wantsBypass && bypass !== undefined;
  const isRequest = blockedBy !== undefined && !isEmergency;
  const { result, error } = (isEmergency ? bypass : usual) ?? {};
  const single = undone.length === 1 ? undone[0] : undefined;
  const namespace = undone[0]?.namespace ?? "";
  const names = { n: undone.length, name: single?.id ?? "", namespace: namespaceName(namespace) };
  const readable = can("r", { namespace, kind: "configs" }) ? single : undefined;
  const audience = useQuery(async (signal) => readable && getAudience(readable, signal), [subject]).data;
  const listeners = audience && recipients(audience, undefined);

  const finish = (revision: number) => {
    updateQuery({ rollback: String(revision) });
    props.onRolledBack?.();
  };
  const submit = async () => {
    const emergency = isEmergency ? reason.trim() : undefined;
    const options = { note: note || undefined, emergency, requestApproval: isRequest || undefined };
    const done = await rollBack(target, options).catch((cause: unknown) => {
      // The policy has changed since the dry run.
      if (isPolicyRejection(cause)) query.refetch();
      if (isConflict(cause)) props.onConflict?.();
      throw new Error(describeFailure(cause, target, names.name) ?? errorMessage(cause), { cause });
    });
    // The server may have returned an open rollout with the same changes, so its page reports the state.
    if (done.rollout !== undefined) return navigate(rolloutHref({ namespace, id: done.rollout }));
    finish(done.revision);
    const message = t(single ? EFFECTS[single.operation].done : "undoneMany", names);
    if (!single || !listeners || single.operation === "created") return void showToast(message);
    const delivery = { key: single, target: undefined, expected: listeners.total, message, undo: undefined };
    trackDelivery(delivery).catch(() => undefined);
  };
  const revert = async ({ id }: Rollout) => {
    finish((await actOnRollout(id, "revert", note.trim())).revision);
    showToast(t("rolloutDone_revert", { name: rolloutName(id) }));
  };

  const deletions = undone.filter((it) => it.operation === "created").length;
  const manyAction = deletions === 0 ? "undoMany" : deletions === undone.length ? "deleteMany" : "undoAndDelete";
  const directAction = single ? undoLabel(single) : t(manyAction, { n: deletions || undone.length });
  const approvals = usual?.result?.requiredApprovals ?? Number(blockedBy?.details["approvals"] ?? 0);
  const requestAction = t(approvals > 0 ? "requestApproval" : "createRollout");
  const retry = (
    <button type="button" class="button small" onClick={query.refetch}>
      {t("retry")}
    </button>
  );
  // Only the dry run of a direct write is certain to name the rollouts that a policy's rollback affects.
  const warnings = new Set([result, bypass?.result].flatMap((it) => it?.warnings ?? []));
  const isAccepted = usual !== undefined && error === undefined;
  return (
    <ConfirmDialog
      title={t(single ? EFFECTS[single.operation].title : "undoManyTitle", names)}
      action={isEmergency ? t("publishEmergency") : isRequest ? requestAction : directAction}
      otherAction={
        revertible && {
          label: t("revertRollout", { id: String(revertible.id) }),
          isReady: isValidNote(note),
          onDone: () => revert(revertible),
        }
      }
      facts={[...(single ? configFacts(single) : []), fact]}
      size={single ? "large" : "medium"}
      isDangerous={isEmergency || (deletions > 0 && !isRequest)}
      isReady={isAccepted && isValidNote(note) && (!isEmergency || isValidReason(reason))}
      onDone={submit}
      onClose={props.onClose}
    >
      {single ? <Preview key={subject} change={single} /> : <ConfigNames configs={undone} detail={effectOf} />}
      {props.children}
      {listeners && !revertible && <Recipients listeners={listeners} />}
      <div class="publish-options">
        {result?.revertedRollout !== undefined && (
          <Alert actions={viewRollout(namespace, result.revertedRollout)}>
            {t("revertsRollout", { id: String(result.revertedRollout) })}
          </Alert>
        )}
        {blockedBy && <Alert>{describeBlock(blockedBy, approvals)}</Alert>}
        {revertible && <WholeRollout rollout={revertible} undone={undone} />}
        {error && error.errorCode !== blockedBy?.errorCode && (
          <Alert tone="bad" actions={viewRollout(namespace, Number(error.details["rollout"])) || retry}>
            {describeFailure(error, target, names.name) ?? dryRunFailure(error)}
          </Alert>
        )}
        <ServerWarnings warnings={[...warnings]} />
        {bypass && <Checkbox label={t("bypassPolicy")} isChecked={wantsBypass} onChange={setWantsBypass} />}
        {isEmergency && <EmergencyField reason={reason} onInput={setReason} />}
      </div>
      <ReachNotes key={subject} subject={() => ({ drafts: undone.map(undoDraft) })} />
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}

/** Shows the error of a dialog whose subject cannot be read. */
function Unloaded<T>({ query, onClose }: { query: Query<T>; onClose: () => void }): JSX.Element | null {
  if (query.error === undefined) return null;
  return (
    <Dialog title={t("rollBack")} onClose={onClose}>
      <LoadState query={query}>{() => null}</LoadState>
    </Dialog>
  );
}

async function loadChanges(revision: number, signal: AbortSignal): Promise<Change[]> {
  const changes = (await listRevision(revision, signal)).filter((it) => !it.isGray);
  if (changes.length === 0) throw new Error(t("versionNotRetained"));
  return changes;
}

interface UndoProps {
  revision: number;
  /** The change to undo. If absent, all changes of the revision are undone. */
  change?: Change | undefined;
  onClose: () => void;
}

export function UndoDialog({ revision, change, onClose }: UndoProps): JSX.Element {
  const [includesOthers, setIncludesOthers] = useState(false);
  const query = useQuery((signal) => loadChanges(revision, signal), [revision]);
  const changes = query.data;
  if (changes === undefined) return <Unloaded query={query} onClose={onClose} />;
  const isRevision = change === undefined || includesOthers;
  return (
    <Confirmation
      target={isRevision ? { revision } : { history: change.number }}
      undone={isRevision ? changes : [change]}
      fact={{ label: t("changeRevision"), value: String(revision) }}
      onClose={onClose}
    >
      {change !== undefined && changes.length > 1 && (
        <Checkbox
          label={t("undoWholeRevision", { n: changes.length })}
          isChecked={includesOthers}
          onChange={setIncludesOthers}
        />
      )}
    </Confirmation>
  );
}

/** The dialog for the revision in the `undo` parameter, which a toast's Undo button sets. */
export function RequestedUndo(): JSX.Element | null {
  const revision = Number(queryParam("undo"));
  return revision > 0 ? <UndoDialog revision={revision} onClose={() => updateQuery({ undo: "" })} /> : null;
}

export interface EarlierVersion {
  name: string;
  /** The change that replaced the version. Its record stores that version. */
  replacedBy: Change;
}

interface VersionProps extends EarlierVersion {
  onRolledBack: () => void;
  onClose: () => void;
}

export function RollBackToDialog({ name, replacedBy, ...props }: VersionProps): JSX.Element {
  const query = useQuery(async (signal) => (await getMaskedVersion(replacedBy, "current", signal))?.revision ?? 0, []);
  const current = query.data;
  if (current === undefined) return <Unloaded query={query} onClose={props.onClose} />;
  return (
    <Confirmation
      {...props}
      target={{ history: replacedBy.number, force: true, expectedRevision: current }}
      undone={[{ ...replacedBy, operation: "updated" }]}
      fact={{ label: t("versionToPublish"), value: name }}
      onConflict={query.refetch}
    />
  );
}
