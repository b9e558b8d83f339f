// Merges all drafts with their current versions and publishes them atomically.

import type { JSX } from "preact";
import { useMemo, useRef, useState } from "preact/hooks";

import { ApiError, errorMessage, isConflict } from "../../api/client.ts";
import { type Config, type ConfigKey, getConfig } from "../../api/configs.ts";
import { isPolicyKey } from "../../api/policy.ts";
import { textDraft } from "../../api/reach.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { configFacts, Facts } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel, namespaceName } from "../../components/namespace.tsx";
import { type Draft, drafts, draftTarget, isSameVersion, setDraft } from "../../drafts.ts";
import { typeToSend } from "../../formats.ts";
import { useQuery } from "../../hooks/query.ts";
import { formatList, t } from "../../i18n.ts";
import type { Choices } from "../../merge/conflict.ts";
import { mergeVersions, type VersionMerge } from "../../merge/version.ts";
import { hasQuorum } from "../../status.ts";
import { MergeSummary, useChosenMerges } from "./conflicts.tsx";
import { hasMistake } from "./findings.tsx";
import { VersionDiff } from "./metadata_diff.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { PublishOptions } from "./publish_options.tsx";
import { usePublishPlan } from "./publish_plan.ts";
import { ReachNotes } from "./reach_notes.tsx";
import { notifiedBy, Recipients } from "./recipients.tsx";
import { RevealGate } from "./reveal.tsx";
import { showOutcome } from "./undo.tsx";

interface PendingDraft {
  name: string;
  key: ConfigKey;
  draft: Draft;
  live: Config | undefined;
  merge: VersionMerge;
}

interface Batch {
  pending: PendingDraft[];
  /** Drafts of new configs whose names are taken. They are never applied to the existing config. */
  rejected: ConfigKey[];
}

async function loadBatch(choices: Record<string, Choices>, signal?: AbortSignal): Promise<Batch> {
  const batch: Batch = { pending: [], rejected: [] };
  for (const [name, draft] of Object.entries(drafts.peek())) {
    const key = draftTarget(name, draft);
    if (key === undefined) continue;
    const live = await getConfig(key, signal);
    if (draft.to !== undefined && live !== undefined) {
      batch.rejected.push(key);
      continue;
    }
    const merge = await mergeVersions(key.id, draft.origin, draft, live, choices[name]);
    batch.pending.push({ name, key, draft, live, merge });
  }
  return batch;
}

const isRecreating = ({ draft, live }: PendingDraft): boolean => live === undefined && draft.to === undefined;
/** Identifies a draft together with the version that it was merged with. */
const reviewId = ({ name, live }: PendingDraft): string => `${name} ${live?.md5} ${live?.modified}`;

function Marks({ item, isInvalid }: { item: PendingDraft; isInvalid: boolean }): JSX.Element {
  const { draft, live, merge } = item;
  const hasConflict =
    merge.conflicts.length + merge.lostComments.length > 0 || !merge.isSettled || draft.isOverwriting === true;
  return (
    <>
      {draft.to !== undefined && <Badge tone="good">{t("plan_new")}</Badge>}
      {isRecreating(item) && <Badge tone="warn">{t("operation_deleted")}</Badge>}
      {hasConflict && <Badge tone="warn">{t("conflictBadge")}</Badge>}
      {!hasConflict && live && !isSameVersion(draft.origin, live) && <Badge tone="info">{t("mergedBadge")}</Badge>}
      {isInvalid && <Badge tone="bad">{t("invalidBadge")}</Badge>}
    </>
  );
}

function BatchForm({ initial, onClose }: { initial: Batch; onClose: () => void }): JSX.Element {
  const [{ pending: loaded, rejected }, setBatch] = useState(initial);
  const [selected, setSelected] = useState("");
  const [choices, setChoices] = useState<Record<string, Choices>>({});
  const choicesOf = (item: PendingDraft) => choices[item.name] ?? item.merge.choices;
  const { merges, ...chosen } = useChosenMerges(
    useMemo(() => loaded.map((it) => it.merge), [loaded]),
    choices,
    (at) => (loaded[at] ? choicesOf(loaded[at]) : {}),
  );
  const pending = useMemo(
    () => loaded.map(({ name, key, draft, live, merge }, at) => ({ name, key, draft, live, merge: merges[at] ?? merge })),
    [merges],
  );
  const [note, setNote] = useState("");
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const index = Math.max(
    0,
    pending.findIndex((it) => it.name === selected),
  );
  const open = pending[index];
  const viewed = useRef(new Set<string>());
  if (open !== undefined) viewed.current.add(reviewId(open));
  const choose =
    ({ name }: PendingDraft) =>
    (made: Choices) =>
      setChoices({ ...choices, [name]: { ...choices[name], ...made } });
  const versions = useMemo(() => pending.map((it) => it.merge.version), [pending]);
  const typeOf = ({ key, draft }: PendingDraft, at: number) => typeToSend(key.id, (versions[at] ?? draft).type, draft);
  const updated = pending.filter((it) => it.live !== undefined).map((it) => it.key);
  const toWrites = (current: (Config | undefined)[]) =>
    pending.map((item, at) => {
      const { key, live, draft } = item;
      const version = versions[at] ?? draft;
      return { key, live, desired: { ...version, type: typeOf(item, at), others: (current[at] ?? version).others } };
    });
  const plan = usePublishPlan(
    pending.map((it) => it.key),
    {
      offers: "all",
      canStage: updated.length > 0 && !pending.some((it) => isPolicyKey(it.key)),
      updated,
      writes: () => toWrites(pending.map((it) => it.live)),
      edition: versions,
    },
  );
  const planned = plan.server.shown?.changes ?? [];
  const overwrites = (it: PendingDraft) =>
    it.live !== undefined && (it.draft.isOverwriting === true || it.merge.isOverwriting);

  const refuse = (item: PendingDraft | undefined, reason: "changedDuringReview" | "reviewBeforeOverwrite") => {
    setSelected(item?.name ?? "");
    setError(t(reason, { name: item?.key.id ?? "" }));
  };
  const submit = async () => {
    const unseen = pending.find((it) => (overwrites(it) || isRecreating(it)) && !viewed.current.has(reviewId(it)));
    if (unseen !== undefined) return refuse(unseen, "reviewBeforeOverwrite");
    // The plan can be newer than the merge, whose precondition covers only the content.
    const current = await Promise.all(pending.map((it) => getConfig(it.key)));
    const changed = pending.find((it, at) => !isSameVersion(it.live, current[at]));
    if (changed !== undefined && (await plan.findOutcome(toWrites(current))) === undefined) {
      setBatch(await loadBatch(choices));
      return refuse(changed, "changedDuringReview");
    }
    const outcome = await plan.submit(toWrites(current), note);
    for (const { name } of pending) setDraft(name, undefined);
    showOutcome(t(pending.length === 1 ? "publishedOne" : "publishedMany", batchNames(pending)), outcome);
    onClose();
  };
  const fail = async (cause: unknown) => {
    const item = cause instanceof ApiError ? pending[cause.part - 1] : undefined;
    if (item !== undefined) setSelected(item.name);
    if (!isConflict(cause)) return setError(errorMessage(cause));
    await loadBatch(choices).then(setBatch, () => undefined);
    refuse(item, "changedDuringReview");
  };
  const start = () => {
    setBusy(true);
    setError("");
    void submit()
      .catch(fail)
      .finally(() => setBusy(false));
  };

  const reachSubject = () => ({
    drafts: pending.map((it, at) => textDraft(it.key, (versions[at] ?? it.draft).content, typeOf(it, at))),
  });
  const isInvalid = planned.some(hasMistake);
  const unsettled = pending.filter((it) => !it.merge.isSettled).map((it) => it.key.id);
  const isReady = pending.length > 0 && chosen.isCurrent && unsettled.length === 0 && plan.isReady;
  const usual = pending.length > 1 ? t("publishAll", { n: pending.length }) : t("publish");
  return (
    <>
      <div class="body review">
        {rejected.map((key) => (
          <Alert key={JSON.stringify(key)} tone="warn">
            {t("newDraftExcluded", { name: key.id, namespace: namespaceName(key.namespace) })}
          </Alert>
        ))}
        {open !== undefined && (
          <div class="history batch">
            <ol>
              {pending.map((it, at) => (
                <li key={it.name}>
                  <button type="button" aria-pressed={it === open} onClick={() => setSelected(it.name)}>
                    <span class="inline">
                      <strong class="mono">{it.key.id}</strong>
                      <Marks item={it} isInvalid={planned[at] !== undefined && hasMistake(planned[at])} />
                    </span>
                    <span class="muted">
                      <NamespaceLabel id={it.key.namespace} /> · {it.key.group}
                    </span>
                  </button>
                </li>
              ))}
            </ol>
            <div class="version" key={open.name}>
              <Facts facts={configFacts(open.key)} isInline />
              <MergeSummary
                draft={open.draft}
                live={open.live}
                merge={open.merge}
                choices={choicesOf(open)}
                onChoose={choose(open)}
              />
              <VersionDiff
                id={open.key.id}
                names={[t("currentVersion"), t("versionToPublish")]}
                before={open.live}
                after={versions[index]}
              />
              {Boolean(planned[index]?.grayReleases.length) && <p>{t("grayClientsUnaffected")}</p>}
              <Recipients listeners={notifiedBy(plan.server.shown, index)} />
            </div>
          </div>
        )}
        <ReachNotes subject={reachSubject} deps={[versions]} />
        {open !== undefined && <PublishOptions plan={plan} />}
        {open !== undefined && <NoteField note={note} onInput={setNote} />}
      </div>
      {(error || chosen.error) && (
        <div class="review-error">
          <Alert tone="bad">{error || chosen.error}</Alert>
        </div>
      )}
      <footer>
        <p class="recipients muted">
          {unsettled.length > 0
            ? t("resolveFirst", { list: formatList(unsettled) })
            : pending.length > 1 && t("batchIsAtomic")}
        </p>
        <button type="button" class="button" onClick={onClose}>
          {t("cancel")}
        </button>
        <button
          type="button"
          class={pending.some(overwrites) || isInvalid || plan.isEmergency ? "button danger" : "button primary"}
          disabled={isBusy || !isReady || !isValidNote(note) || !hasQuorum.value}
          // The second click of a double click could confirm a merge that the user has not seen.
          onClick={(event) => event.detail <= 1 && start()}
        >
          {plan.action ?? (pending.some(overwrites) ? t("overwrite") : usual)}
        </button>
      </footer>
    </>
  );
}

/** Returns the placeholders of the messages about a batch. */
function batchNames(items: { key: ConfigKey }[]): Record<string, string | number> {
  const namespaces = new Set(items.map(({ key }) => namespaceName(key.namespace)));
  return { n: items.length, name: items[0]?.key.id ?? "", namespace: formatList(namespaces) };
}

export function BatchDialog({ onClose }: { onClose: () => void }): JSX.Element {
  const query = useQuery((signal) => loadBatch({}, signal), []);
  const pending = query.data?.pending ?? [];
  const title =
    pending.length === 0
      ? t("publishDraftsTitle")
      : t(pending.length === 1 ? "publishTitle" : "publishManyTitle", batchNames(pending));
  return (
    <Dialog title={title} size="large" onClose={onClose}>
      <LoadState query={query}>
        {(batch) => (
          <RevealGate keys={batch.pending.filter((it) => it.live !== undefined).map((it) => it.key)}>
            <BatchForm initial={batch} onClose={onClose} />
          </RevealGate>
        )}
      </LoadState>
    </Dialog>
  );
}
