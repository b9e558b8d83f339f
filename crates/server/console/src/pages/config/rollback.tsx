// The Roll back dialog. It undoes one change or a whole revision, or returns a config to an earlier version.

import type { ComponentChildren, JSX } from "preact";
import { useRef, useState } from "preact/hooks";

import { type ApiError, errorMessage, hasErrorCode, isBlockedWrite, isConflict, isNotFound } from "../../api/client.ts";
import { type Change, listRevision } from "../../api/history.ts";
import { getMaskedVersion } from "../../api/masking.ts";
import { type Plan, type PlannedConfig, refusalError } from "../../api/plan.ts";
import { storedDraft } from "../../api/reach.ts";
import { planRollback, rollBack, type RollbackTarget } from "../../api/rollback.ts";
import { actOnRollout, getRollout, type Rollout } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { ConfirmDialog, Dialog } from "../../components/dialog.tsx";
import { configFacts, type Fact } from "../../components/facts.tsx";
import { NamespaceLabel, namespaceName } from "../../components/namespace.tsx";
import { showToast } from "../../components/toast.tsx";
import { configDraftKey } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { formatList, t } from "../../i18n.ts";
import { navigate, queryParam, updateQuery } from "../../router.ts";
import { rolloutHref, rolloutName } from "../rollouts/labels.tsx";
import { trackDelivery } from "./delivery.ts";
import { Findings, PlanFailure, ServerWarnings, viewRollout } from "./findings.tsx";
import { TextDiffView } from "./masked_diff.tsx";
import { MetadataDiff } from "./metadata_diff.tsx";
import { EmergencyField, isValidNote, isValidReason, NoteField } from "./note_field.tsx";
import { protectionOf } from "./protection.ts";
import { requirementText } from "./publish_options.tsx";
import { ReachNotes } from "./reach_notes.tsx";
import { notifiedBy, Recipients } from "./recipients.tsx";
import { MaskingNotice } from "./reveal.tsx";
import { ConfigNames } from "./undo.tsx";

type Action = PlannedConfig["action"];

const ROLL_BACK = { title: "rollBackTitle", action: "rollBack", done: "rolledBackOne" } as const;
/** The text for each action of a rollback. */
const EFFECTS = {
  delete: { title: "deleteOneTitle", action: "remove", done: "deletedOne" },
  update: ROLL_BACK,
  unchanged: ROLL_BACK,
  create: { title: "restoreTitle", action: "restoreDeleted", done: "restoredOne" },
} as const;

/** The action that undoes each operation of the history or of a rollout. */
const UNDOING = {
  created: "delete",
  create: "delete",
  updated: "update",
  update: "update",
  earlier: "update",
  deleted: "create",
  remove: "create",
} as const;

export const undoLabel = (change: Change): string => t(EFFECTS[UNDOING[change.operation]].action);

const restoredVersion = ({ action, historyId }: PlannedConfig) =>
  action === "delete" || !historyId ? "absent" : (`history:${historyId}` as const);

const keepsGray = ({ action, grayReleases }: PlannedConfig): boolean => action !== "delete" && grayReleases.length > 0;

const undoDraft = (it: PlannedConfig) => storedDraft(it, restoredVersion(it));

/** The server's names of the fields that `MetadataDiff` shows. */
const SHOWN_FIELDS = new Set(["type", "description", "tags", "app"]);

/** Shows the values of the metadata fields, which the plan only names. */
function ChangedMetadata({ change }: { change: PlannedConfig }): JSX.Element {
  const versions = ["current", restoredVersion(change)] as const;
  const { data, isLoading } = useQuery(
    (signal) => Promise.all(versions.map((it) => getMaskedVersion(change, it, signal))),
    [change],
  );
  const others = change.changedMetadata.filter((it) => !SHOWN_FIELDS.has(it) || (!data && !isLoading));
  return (
    <>
      <MetadataDiff before={data?.[0]} after={data?.[1]} />
      {others.length > 0 && <p>{t("alsoChanges", { list: formatList(others) })}</p>}
    </>
  );
}

function Preview({ change, notice }: { change: PlannedConfig; notice: ComponentChildren }): JSX.Element {
  const { id, action, diff, changedMetadata, grayReleases } = change;
  const isDeleting = action === "delete";
  const names = [t("currentVersion"), t(isDeleting ? "operation_deleted" : "versionToPublish")] as const;
  return (
    <>
      {isDeleting && <Alert tone="warn">{t("undoDeletes")}</Alert>}
      {notice}
      {changedMetadata.length > 0 && <ChangedMetadata change={change} />}
      {diff && <TextDiffView id={id} type="text" names={names} diff={diff} />}
      {action === "unchanged" && <p class="muted">{t("plan_identical")}</p>}
      {grayReleases.length > 0 && <p>{t(isDeleting ? "deleteStopsGray" : "grayClientsUnaffected")}</p>}
    </>
  );
}

function effectBadge({ action }: { action: Action }): JSX.Element {
  return <Badge tone={action === "delete" ? "bad" : "neutral"}>{t(EFFECTS[action].action)}</Badge>;
}

function describeFailure(error: unknown, target: RollbackTarget, name: string): string {
  // The usual messages of these codes refer to the configuration's page.
  if (hasErrorCode(error, "approval_required", "rollout_required")) return t("methodNeedsRollout");
  if (!hasErrorCode(error, "conflict")) return errorMessage(error);
  if ("rollout" in error.details) return t("errorOpenRollout", error.details);
  // A conflict that names no change is not a failed precondition.
  if (error.part === 0) return error.message;
  return "force" in target ? t("changedDuringReview", { name }) : t("undoConflict");
}

/** Explains why the policy blocks a plain rollback. */
function describeBlock(blockedBy: ApiError, plan: Plan): string {
  const requirement = requirementText(protectionOf(plan));
  if (!hasErrorCode(blockedBy, "frozen", "policy_invalid")) return requirement;
  const freezeReason = blockedBy.details["reason"];
  return [blockedBy.message, freezeReason && `(${freezeReason})`, requirement].filter(Boolean).join(" ");
}

/** Lists the other configs that the rollout's revert changes. */
function WholeRollout({ rollout, undone }: { rollout: Rollout; undone: PlannedConfig[] }): JSX.Element {
  const { namespace, changes, id } = rollout;
  const listed = new Set(undone.map(configDraftKey));
  const configs = changes.map((it) => ({ namespace, group: it.group, id: it.dataId, action: UNDOING[it.operation] }));
  return (
    <Alert actions={viewRollout(namespace, id)}>
      {t("revertAlsoChanges", { id: String(id) })}
      <ConfigNames configs={configs.filter((it) => !listed.has(configDraftKey(it)))} detail={effectBadge} />
    </Alert>
  );
}

interface RollbackProps {
  target: RollbackTarget;
  /** Identifies the change or the version. */
  fact: Fact;
  /** Runs after a rollback that took effect. */
  onRolledBack?: () => void;
  onClose: () => void;
  children?: ComponentChildren;
}

interface ConfirmationProps extends RollbackProps {
  plan: Plan;
  /** False while another plan loads, or if that has failed. */
  isCurrent: boolean;
  /** The rollout whose revert undoes this change and others without approval. */
  revertible: Rollout | undefined;
  isRevealed: boolean;
  onReveal: (isRevealed: boolean) => void;
  onOutdated: () => void;
}

function Confirmation({ target, fact, plan, revertible, isRevealed, ...props }: ConfirmationProps): JSX.Element {
  const [note, setNote] = useState("");
  const [wantsBypass, setWantsBypass] = useState(false);
  const [reason, setReason] = useState("");
  const [restartsGray, setRestartsGray] = useState(false);
  const [selected, setSelected] = useState("");
  const { changes, expected, revertedRollout } = plan;
  // Neither an approval nor an emergency avoids the other refusals.
  const policy = plan.refusals.length === 0 ? plan.policy : undefined;
  const isEmergency = wantsBypass && policy?.mayBypass === true;
  const isRequest = Boolean(policy) && !isEmergency;
  const refusal = plan.refusals[0] ?? (isRequest ? policy?.approvalRefusal : undefined);
  const count = changes.length + plan.hidden;
  const single = count === 1 ? changes[0] : undefined;
  const shown = single ?? changes.find((it) => configDraftKey(it) === selected);
  const namespace = changes[0]?.namespace ?? "";
  const names = { n: count, name: single?.id ?? "", namespace: namespaceName(namespace) };
  const listeners = shown && notifiedBy(plan, changes.indexOf(shown));

  const withdrawn = changes.flatMap(({ id, withdrawnGrayReleases }) =>
    withdrawnGrayReleases.map((name) => (single ? name : `${id} (${name})`)),
  );

  const finish = (revision: number) => {
    updateQuery({ rollback: String(revision) });
    props.onRolledBack?.();
  };
  const submit = async () => {
    const emergency = isEmergency ? reason.trim() : undefined;
    const options = { note: note || undefined, emergency, requestApproval: isRequest || undefined, expected };
    const done = await rollBack(target, { ...options, keepGrayWithdrawn: !restartsGray }).catch((cause: unknown) => {
      if (isBlockedWrite(cause) || isConflict(cause)) props.onOutdated();
      throw new Error(describeFailure(cause, target, names.name), { cause });
    });
    // The server may have returned an open rollout with the same changes, so its page reports the state.
    if (done.rollout !== undefined) return navigate(rolloutHref({ namespace, id: done.rollout }));
    finish(done.revision);
    const message = t(single ? EFFECTS[single.action].done : "undoneMany", names);
    if (!single || !listeners || single.action === "delete") return void showToast(message);
    const delivery = { key: single, target: undefined, expected: listeners.total, message, undo: undefined };
    trackDelivery(delivery).catch(() => undefined);
  };
  const revert = async ({ id }: Rollout) => {
    const keepsGrayWithdrawn = withdrawn.length > 0 && !restartsGray;
    finish((await actOnRollout(id, "revert", { reason: note.trim(), keepsGrayWithdrawn })).revision);
    showToast(t("rolloutDone_revert", { name: rolloutName(id) }));
  };

  const deletions = changes.filter((it) => it.action === "delete").length;
  const manyAction = deletions === 0 ? "undoMany" : deletions === count ? "deleteMany" : "undoAndDelete";
  const directAction = t(single ? EFFECTS[single.action].action : manyAction, { n: deletions || count });
  const requestAction = t(policy?.approvals ? "requestApproval" : "createRollout");
  const warnings = new Set([...(plan.warnings ?? []), ...(isRequest ? (policy?.approvalWarnings ?? []) : [])]);
  const detail = (it: PlannedConfig) => (
    <>
      <NamespaceLabel id={it.namespace} hasId /> {effectBadge(it)}{" "}
      {it.isConflict && <Badge tone="warn">{t("conflictBadge")}</Badge>}{" "}
      {it.diff && (
        <button type="button" class="link" aria-pressed={it === shown} onClick={() => setSelected(configDraftKey(it))}>
          {t("viewDiff")}
        </button>
      )}
    </>
  );
  // A reveal applies to the whole plan, so it is offered only for one config.
  const notice = single?.diff && (single.diff.isMasked || isRevealed) && (
    <MaskingNotice
      isRevealed={isRevealed}
      mayReveal={single.diff.mayReveal}
      onToggle={() => props.onReveal(!isRevealed)}
    />
  );
  const isAccepted = props.isCurrent && count > 0 && !refusal;
  return (
    <ConfirmDialog
      title={t(single ? EFFECTS[single.action].title : "undoManyTitle", names)}
      action={isEmergency ? t("publishEmergency") : isRequest ? requestAction : directAction}
      otherAction={
        revertible && {
          label: t("revertRollout", { id: String(revertible.id) }),
          isReady: isValidNote(note),
          onDone: () => revert(revertible),
        }
      }
      facts={[...(single ? configFacts(single) : []), fact]}
      size={shown ? "large" : "medium"}
      isDangerous={isEmergency || (deletions > 0 && !isRequest)}
      isReady={isAccepted && isValidNote(note) && (!isEmergency || isValidReason(reason))}
      onDone={submit}
      onClose={props.onClose}
    >
      {!single && <ConfigNames configs={changes} detail={detail} />}
      {!shown && changes.some(keepsGray) && <p>{t("grayClientsUnaffected")}</p>}
      {shown && <Preview change={shown} notice={notice} />}
      {props.children}
      {withdrawn.length > 0 && (
        <Checkbox
          label={t("restartGray", { list: formatList(withdrawn) })}
          isChecked={restartsGray}
          onChange={setRestartsGray}
        />
      )}
      {listeners && !revertible && <Recipients listeners={listeners} />}
      <div class="publish-options">
        <Findings changes={changes} />
        {revertedRollout !== undefined && (
          <Alert actions={viewRollout(namespace, revertedRollout)}>
            {t("revertsRollout", { id: String(revertedRollout) })}
          </Alert>
        )}
        {policy && <Alert>{describeBlock(refusalError(policy.reason), plan)}</Alert>}
        {revertible && <WholeRollout rollout={revertible} undone={changes} />}
        {refusal && refusal.code !== policy?.reason.code && (
          <Alert tone="bad" actions={viewRollout(namespace, Number(refusal.details["rollout"]))}>
            {describeFailure(refusalError(refusal), target, names.name)}
          </Alert>
        )}
        <ServerWarnings warnings={[...warnings]} />
        {policy?.mayBypass && <Checkbox label={t("bypassPolicy")} isChecked={wantsBypass} onChange={setWantsBypass} />}
        {isEmergency && <EmergencyField reason={reason} onInput={setReason} />}
      </div>
      <ReachNotes key={count} subject={() => ({ drafts: changes.map(undoDraft) })} />
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}

/** Fetches the plan, and again when the target changes or the write finds the plan outdated. */
function RollbackDialog({ children, ...props }: RollbackProps): JSX.Element | null {
  const { target, onClose } = props;
  const subject = JSON.stringify(target);
  const [revealed, setRevealed] = useState("");
  const isRevealed = revealed === subject;
  const load = async (signal: AbortSignal) => {
    const plan = await planRollback(target, isRevealed, signal).catch((cause: unknown) => {
      throw isNotFound(cause) ? new Error(t("versionNotRetained"), { cause }) : cause;
    });
    const rollout = plan.refusals.length === 0 && plan.policy?.revertRollout;
    const revertible = rollout ? await getRollout(rollout, signal).catch(() => undefined) : undefined;
    return { plan, revertible, subject };
  };
  const { data, error, isLoading, refetch } = useQuery(load, [subject, isRevealed]);
  // The dialog keeps its input while the next plan loads.
  const latest = useRef(data);
  latest.current = data ?? latest.current;
  const failure = error !== undefined && <PlanFailure error={error} onRetry={refetch} />;
  if (latest.current === undefined) {
    return failure ? (
      <Dialog title={t("rollBack")} onClose={onClose}>
        <div class="body last">{failure}</div>
      </Dialog>
    ) : null;
  }
  return (
    <Confirmation
      {...props}
      {...latest.current}
      isCurrent={data?.subject === subject && !isLoading && !failure}
      isRevealed={isRevealed}
      onReveal={(isOn) => setRevealed(isOn ? subject : "")}
      onOutdated={refetch}
    >
      {children}
      {failure}
    </Confirmation>
  );
}

interface UndoProps {
  revision: number;
  /** The change to undo. If absent, all changes of the revision are undone. */
  change?: Change | undefined;
  onClose: () => void;
}

export function UndoDialog({ revision, change, onClose }: UndoProps): JSX.Element {
  const [includesOthers, setIncludesOthers] = useState(false);
  const { data = [] } = useQuery(async (signal) => change && listRevision(revision, signal), [revision]);
  const n = data.filter((it) => !it.isGray).length;
  return (
    <RollbackDialog
      key={revision}
      target={change === undefined || includesOthers ? { revision } : { history: change.number }}
      fact={{ label: t("changeRevision"), value: String(revision) }}
      onClose={onClose}
    >
      {n > 1 && (
        <Checkbox label={t("undoWholeRevision", { n })} isChecked={includesOthers} onChange={setIncludesOthers} />
      )}
    </RollbackDialog>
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
  const fact = { label: t("versionToPublish"), value: name };
  return <RollbackDialog {...props} target={{ history: replacedBy.number, force: true }} fact={fact} />;
}
