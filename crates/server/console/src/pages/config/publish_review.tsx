// The review dialog for one config. It merges the proposed version with the current one and publishes the result only
// if the current version is still the one shown. Otherwise it merges again for another review.

import type { JSX } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";

import { errorMessage, isConflict } from "../../api/client.ts";
import { type Config, type ConfigKey, getConfig } from "../../api/configs.ts";
import { isPolicyKey } from "../../api/policy.ts";
import { textDraft } from "../../api/reach.ts";
import { Alert } from "../../components/alert.tsx";
import { DiffView, waitForEditor } from "../../components/code.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { configFacts, Facts } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import {
  configDraftKey,
  type Draft,
  draftOf,
  drafts,
  EMPTY_VERSION,
  ifEdited,
  isSameVersion,
  setDraft,
  versionOf,
} from "../../drafts.ts";
import { checkedFormat, typeToSend } from "../../formats.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import type { Choices } from "../../merge/conflict.ts";
import { mergeVersions, type VersionMerge } from "../../merge/version.ts";
import { navigate } from "../../router.ts";
import { hasQuorum } from "../../status.ts";
import { MergeSummary, useChosenMerges } from "./conflicts.tsx";
import { getAudience, recipients, trackDelivery } from "./delivery.ts";
import { hasMistake } from "./findings.tsx";
import { GrayTargets, parseTarget, targetInputOf } from "./gray_targets.tsx";
import { configHref } from "./links.ts";
import { MetadataDiff } from "./metadata_diff.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { isPublished, type Proposal, publish, trimDraft } from "./proposal.ts";
import { isProtected } from "./protection.ts";
import { PublishOptions } from "./publish_options.tsx";
import { openRollout, usePublishPlan } from "./publish_plan.ts";
import { ReachNotes } from "./reach_notes.tsx";
import { notifiedBy, Recipients } from "./recipients.tsx";
import { RevealGate } from "./reveal.tsx";

const TEXT = {
  publish: { title: "publishTitle", action: "publish", done: "publishedOne" },
  startGray: { title: "grayStartTitle", action: "grayStart", done: "grayStarted" },
  editGray: { title: "grayEditTitle", action: "grayUpdate", done: "grayUpdated" },
  promote: { title: "grayPromoteTitle", action: "grayPromote", done: "grayPromoted" },
} as const;

/** A proposal, and its merge with the current version. */
interface Reviewed {
  draft: Draft;
  live: Config | undefined;
  merge: VersionMerge;
}

async function loadReviewed(key: ConfigKey, proposed: Draft | undefined, choices?: Choices): Promise<Reviewed> {
  const live = await getConfig(key);
  const draft = proposed ?? drafts.peek()[configDraftKey(key)] ?? draftOf(live ?? EMPTY_VERSION);
  return { draft, live, merge: await mergeVersions(key.id, draft.origin, draft, live, choices) };
}

/** Tracks the user's choices and edits of the merged version. */
function useMergedVersion(key: ConfigKey, proposal: Proposal, initial: Reviewed) {
  const [{ draft, live, merge: suggested }, setReviewed] = useState(initial);
  /** The proposal including all edits. It is ahead of the rendered state while the user types. */
  const latest = useRef(draft);
  const [choices, setChoices] = useState(suggested.choices);
  const [, setEditCount] = useState(0);
  const chosen = useChosenMerges(
    useMemo(() => [suggested], [suggested]),
    choices,
    () => choices,
  );
  const merge = chosen.merges[0] ?? suggested;
  const overwrites = draft.isOverwriting === true || merge.isOverwriting;
  const edit = (content: string) => {
    const origin = live ? versionOf(live) : draft.origin;
    latest.current = { ...merge.version, content, origin, isOverwriting: overwrites, isTextChosen: draft.isTextChosen };
    if (proposal.draft === undefined) setDraft(configDraftKey(key), live ? ifEdited(latest.current) : latest.current);
    setEditCount((count) => count + 1);
  };
  /** Merges again with the current version. */
  const reload = async (): Promise<void> => {
    const next = await loadReviewed(key, latest.current, choices);
    // The user may have typed in the meantime.
    if (next.draft === latest.current) setReviewed(next);
    else await reload();
  };
  const isEdited = () => latest.current !== draft;
  const current = () => (isEdited() ? versionOf(latest.current) : merge.version);
  return { draft, live, merge, chosen, choices, setChoices, overwrites, edit, reload, isEdited, current };
}

interface ReviewProps {
  configKey: ConfigKey;
  proposal: Proposal;
  /** Switches from publishing the draft to starting a gray release with it. */
  onStartGray?: () => void;
  onPublished: () => void;
  onClose: () => void;
}

function ReviewForm(props: ReviewProps & { reviewed: Reviewed; onEdit: () => void }): JSX.Element {
  const { configKey: key, proposal, onStartGray, onPublished, onClose } = props;
  const { kind, release } = proposal;
  const result = useMergedVersion(key, proposal, props.reviewed);
  const { live, chosen } = result;
  const [note, setNote] = useState("");
  const [targetInput, setTargetInput] = useState(() => targetInputOf(release?.target));
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const audience = useQuery((signal) => getAudience(key, signal), []).data;
  const footer = useRef<HTMLElement>(null);
  // Focus the heading, not a button: a user who keeps typing after Ctrl+S would publish with Enter.
  useLayoutEffect(() => footer.current?.closest("dialog")?.querySelector("h2")?.focus(), [kind]);
  const shown = result.current();
  const type = typeToSend(key.id, shown.type, result.draft);
  const format = checkedFormat(key.id, type);
  const isGray = kind === "startGray" || kind === "editGray";
  const plan = usePublishPlan([key], {
    offers: isGray ? "none" : kind === "promote" ? "required" : "all",
    canStage: live !== undefined && !isPolicyKey(key),
    // A gray release has the same findings and the same protection as a publish of its content.
    writes: () => [{ key, live, desired: { ...shown, type } }],
    edition: useMemo(() => ({}), [shown.content, result.merge]),
  });
  const planned = plan.server.shown?.changes[0];
  const listeners = audience?.listeners.items ?? [];
  const parsed = parseTarget(
    targetInput,
    listeners.map((it) => it.address),
  );
  const target = isGray ? parsed.target : undefined;
  const isTargetMissing = isGray && target === undefined;
  const isAudienceKnown = !isTargetMissing && !(target && "labels" in target);
  const named = audience && isAudienceKnown ? recipients(audience, target) : undefined;
  const counted = notifiedBy(plan.server.shown);
  const notified = isGray ? named : counted && { ...named, ...counted };

  const submit = async () => {
    await waitForEditor();
    const now = await getConfig(key);
    const version = result.current();
    // The fields that the console does not show keep their latest values.
    const { others } = now ?? version;
    const publication = { key, proposal, live, version: { ...version, others }, target, note, plan };
    const typed = { ...publication, version: { ...publication.version, type } };
    const isRepeated = await isPublished(typed);
    if (!isRepeated && !isSameVersion(now, live)) {
      await result.reload();
      throw new Error(t("changedDuringReview", { name: key.id }));
    }
    const outcome = await publish(typed, isRepeated);
    // Keep the draft if the user edited it during the request.
    if (isSameVersion(result.current(), version)) trimDraft(publication);
    onClose();
    onPublished();
    if (outcome?.rollout !== undefined) return openRollout(outcome.rollout);
    const undo = live && outcome && {
      text: t("undo"),
      act: () => navigate(configHref(key, { undo: String(outcome.revision) })),
    };
    const message = t(TEXT[kind].done, { name: key.id, namespace: namespaceName(key.namespace) });
    trackDelivery({ key, target, expected: notified?.total ?? 0, message, undo }).catch(() => undefined);
  };
  const fail = async (cause: unknown) => {
    if (isConflict(cause)) await result.reload().catch(() => undefined);
    setError(isConflict(cause) ? t("changedDuringReview", { name: key.id }) : errorMessage(cause));
    setBusy(false);
  };
  const start = () => {
    setBusy(true);
    setError("");
    submit().catch(fail);
  };

  const edit = (content: string) => {
    result.edit(content);
    props.onEdit();
  };
  const overwrites = result.overwrites && live !== undefined;
  const isRecreating = live === undefined && result.draft.origin !== undefined && !isGray;
  const usual = overwrites ? (isGray ? "grayOverwrite" : "overwrite") : isRecreating ? "recreate" : TEXT[kind].action;
  // An edit makes the choices final, so it must wait for them. It replaces the acceptance of an unchecked merge.
  const isEditable = shown.encryptedDataKey === "" && result.merge.undecided === 0;
  const isSettled = result.merge.isSettled || result.isEdited();
  const isReady = !isTargetMissing && chosen.isCurrent && isSettled && plan.isReady;
  const isDangerous = overwrites || plan.isEmergency || (planned !== undefined && hasMistake(planned));
  return (
    <>
      <div class="body review">
        <Facts facts={configFacts(key)} isInline />
        {kind === "promote" && <p>{t("grayPromoteDetail")}</p>}
        {!isGray && planned?.grayReleases.some((it) => it !== release?.name) && <p>{t("grayClientsUnaffected")}</p>}
        {isGray && (
          <GrayTargets
            input={targetInput}
            error={parsed.error}
            listeners={listeners}
            isRunning={kind === "editGray"}
            onChange={setTargetInput}
          />
        )}
        <MergeSummary
          draft={result.draft}
          live={live}
          merge={result.merge}
          choices={result.choices}
          onChoose={result.isEdited() ? undefined : (made) => result.setChoices({ ...result.choices, ...made })}
        />
        <MetadataDiff before={live} after={shown} />
        {isGray && live && !isSameVersion({ ...shown, content: live.content }, live) && (
          <p class="muted">{t("grayOnlyContent")}</p>
        )}
        <DiffView
          names={[t("currentVersion"), t(isGray ? "grayVersion" : "versionToPublish")]}
          before={live?.content ?? ""}
          after={result.merge.version.content}
          now={() => result.current().content}
          format={format}
          label={t("editorLabel", { name: key.id })}
          onChange={isEditable ? edit : undefined}
        />
        <ReachNotes
          subject={() => ({ drafts: [textDraft(key, shown.content, type)] })}
          deps={[shown.content, type, live]}
        />
        <PublishOptions plan={plan} blockedHint={t("grayNeedsRollout")} />
        <NoteField note={note} onInput={setNote} />
      </div>
      {(error || chosen.error) && (
        <div class="review-error">
          <Alert tone="bad">{error || chosen.error}</Alert>
        </div>
      )}
      <footer ref={footer}>
        <Recipients listeners={notified} />
        <button type="button" class="button" onClick={onClose}>
          {t("cancel")}
        </button>
        {kind === "publish" && live !== undefined && !isProtected(plan.protection) && (
          <button type="button" class="button" onClick={onStartGray}>
            {t("grayInstead")}
          </button>
        )}
        <button
          type="button"
          class={isDangerous ? "button danger" : "button primary"}
          disabled={isBusy || !isReady || !isValidNote(note) || !hasQuorum.value}
          // The second click of a double click could confirm a merge that the user has not seen.
          onClick={(event) => event.detail <= 1 && start()}
        >
          {plan.action ?? t(usual)}
        </button>
      </footer>
    </>
  );
}

function LoadedReview(props: ReviewProps & { onEdit: () => void }): JSX.Element {
  const query = useQuery(() => loadReviewed(props.configKey, props.proposal.draft), []);
  return <LoadState query={query}>{(reviewed) => <ReviewForm {...props} reviewed={reviewed} />}</LoadState>;
}

export function ReviewDialog(props: ReviewProps): JSX.Element {
  const { configKey, proposal, onClose } = props;
  const title = t(TEXT[proposal.kind].title, { name: configKey.id, namespace: namespaceName(configKey.namespace) });
  const [hasEdits, setHasEdits] = useState(false);
  // Only edits of the user's own draft are saved. Those of a gray version exist only in this dialog.
  const noteEdit = () => setHasEdits(proposal.draft !== undefined);
  return (
    <Dialog title={title} size="large" hasEdits={hasEdits} onClose={onClose}>
      <RevealGate keys={[configKey]}>
        <LoadedReview {...props} onEdit={noteEdit} />
      </RevealGate>
    </Dialog>
  );
}
