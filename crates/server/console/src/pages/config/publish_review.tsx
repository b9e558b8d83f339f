// The review dialog, which compares a pending publish with the live version. The publish is conditional on that
// version. After a conflict, the dialog shows the new live version for another review.

import { signal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";

import { isConflict, errorMessage, ApiError } from "../../api/client.ts";
import { applyChanges as write, type Config, type ConfigKey, getListeners, getConfig } from "../../api/configs.ts";
import { publishGrayRelease, stopGrayRelease, getGrayRelease } from "../../api/gray.ts";
import { withChangedFields, type Draft, draftKey, draftOf, drafts, rebaseDraft, setDraft } from "../../drafts.ts";
import { md5 } from "../../md5.ts";
import { useQuery } from "../../hooks/query.ts";
import { DiffView } from "../../components/code.tsx";
import { useSyntaxCheck } from "../../editor/validate.ts";
import { Dialog } from "../../components/dialog.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { showToast } from "../../components/toast.tsx";
import { author } from "../../display_name.ts";
import { navigate, href, updateQuery } from "../../router.ts";
import { formatRelativeTime, t } from "../../i18n.ts";
import { MetadataDiff } from "./metadata_diff.tsx";
import { getAffectedListeners, AffectedClients, excludeGrayClients } from "./clients.tsx";
import { DiscardDialog } from "./discard.tsx";
import { GrayTargets } from "./gray_targets.tsx";

interface ProposedVersion {
  key: string;
  draft: Draft;
  /** MD5 of the gray release being promoted, which is stopped after the publish. */
  release: string | undefined;
}

/** A historical version or gray release under review. It is held separately so that it does not replace a draft. */
const proposedVersion = signal<ProposedVersion | undefined>(undefined);

/** Opens the review dialog for a version other than the user's draft. */
export function reviewVersion(configKey: ConfigKey, draft: Draft, release?: string): void {
  proposedVersion.value = { key: draftKey(configKey.namespace, configKey.group, configKey.id), draft, release };
  navigate(href("config", { ns: configKey.namespace, group: configKey.group, id: configKey.id, do: "review" }));
}

const MAX_DELIVERY_POLLS = 15;

/** Waits briefly, because the editor can report the last keystrokes late. */
export const waitForEditor = () => new Promise((resolve) => setTimeout(resolve, 60));

/**
 * Shows delivery progress in a toast until all clients are updated, the toast is gone, or the poll limit is reached.
 */
async function trackDelivery(
  configKey: ConfigKey,
  expectedCount: number,
  grayTargets: string[] | undefined,
  undo: { text: string; act: () => void } | undefined,
): Promise<void> {
  let isToastCurrent = showToast(t("published"), undo);
  const released = grayTargets === undefined ? ((await getGrayRelease(configKey))?.clients ?? []) : [];
  for (let attempt = 0; attempt < MAX_DELIVERY_POLLS; attempt++) {
    const found = excludeGrayClients(released, await getListeners(configKey));
    const chosen = grayTargets && found.items.filter((it) => grayTargets.includes(it.address));
    const total = chosen?.length ?? found.total;
    const current = chosen?.filter((it) => it.isCurrent).length ?? found.current;
    // Long-polling clients are not listed while they fetch the new content.
    const all = Math.max(total, expectedCount);
    if (all === 0 || !isToastCurrent()) return;
    isToastCurrent = showToast(`${t("published")} ${t("haveIt", { n: current, all })}`, undo);
    if (current === all) return;
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
}

/** Like `rebaseDraft`, but keeps the draft's encrypted data key if the content differs from the live content. */
function rebaseWithKey(live: Config | undefined, draft: Draft): Draft {
  const desired = rebaseDraft(live, draft);
  return desired.content === live?.content ? desired : { ...desired, encryptedDataKey: draft.encryptedDataKey };
}

/** Returns the draft rebased on `live`, or `undefined` if no unpublished edit remains. */
function unpublishedPart(draft: Draft | undefined, live: Config): Draft | undefined {
  const rest = draft && withChangedFields(rebaseDraft(live, draft), live);
  return rest?.changed?.length === 0 ? undefined : rest;
}

function Conflict({ live }: { live: Config | undefined }): JSX.Element {
  if (live === undefined) return <p class="alert warn">{t("conflictRemoved")}</p>;
  const who = author(live) || t("somebody");
  return (
    <p class="alert warn" role="alert">
      {t("conflict", { who, when: formatRelativeTime(live.modified) })}
    </p>
  );
}

interface ReviewFormProps {
  configKey: ConfigKey;
  live: Config | undefined;
  start: Draft;
  isDraft: boolean;
  release: string | undefined;
  onPublished: () => void;
  onOutdated: () => void;
  onClose: () => void;
}

function ReviewForm({
  configKey,
  live,
  start: latest,
  isDraft,
  release,
  onPublished,
  onOutdated,
  onClose,
}: ReviewFormProps): JSX.Element {
  const key = draftKey(configKey.namespace, configKey.group, configKey.id);
  // Edits come back through the `start` prop. Keep its first value so that the diff view is not recreated.
  const [start] = useState(latest);
  const [desired, setDesired] = useState(start);
  const newest = useRef(start);
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const [isDiscarding, setDiscarding] = useState(false);
  const listenersQuery = useQuery((stop) => getAffectedListeners(configKey, stop), []);
  const footer = useRef<HTMLElement>(null);
  // Focus the heading, not a button: a user who keeps typing after Ctrl+S would publish with Enter.
  useLayoutEffect(() => footer.current?.closest("dialog")?.querySelector("h2")?.focus(), []);
  const hasConflict = start.base !== (live?.md5 ?? "");
  const problem = useSyntaxCheck(desired);
  const [grayTargets, setGrayTargets] = useState<string[] | undefined>(undefined);
  const change = (content: string) => {
    const changed = isDraft ? withChangedFields({ ...start, content }, live) : { ...start, content };
    newest.current = changed;
    setDesired(changed);
    if (isDraft) setDraft(key, changed);
    else proposedVersion.value = { key, draft: changed, release };
  };
  const takeTheirs = () => {
    setDraft(key, undefined);
    onClose();
    onPublished();
  };
  const undo = live && {
    text: t("undo"),
    // The base is the content just published, so that the review reports a later publish as a conflict.
    act: () => reviewVersion(configKey, { ...draftOf(live), base: md5(newest.current.content) }),
  };
  /** Publishes, and returns the part of the draft that remains unpublished. */
  const publish = async (now: Config | undefined, sent: Draft): Promise<Draft | undefined> => {
    // Concurrent metadata changes are merged. Only a content change is a conflict.
    const rebased = rebaseWithKey(now, sent);
    if (release !== undefined && (await getGrayRelease(configKey))?.md5 !== release) throw new Error(t("writtenSince"));
    if (grayTargets !== undefined && live !== undefined) {
      // Starting a gray release has no server-side precondition, so check for a conflict here.
      if (now?.md5 !== live.md5) throw new ApiError(409, 0, t("changedMeanwhile"));
      if ((await getGrayRelease(configKey)) !== undefined) throw new Error(t("hasGray"));
      await publishGrayRelease(configKey, rebased, grayTargets);
      // A gray release holds only content. Metadata edits stay in the draft until it is promoted.
      return unpublishedPart({ ...sent, content: live.content }, live);
    }
    await write([{ key: configKey, live, wanted: rebased }]);
    if (release === undefined) return undefined;
    await stopGrayRelease(configKey);
    return now && unpublishedPart(drafts.peek()[key], { ...now, ...rebased });
  };
  const act = async () => {
    setBusy(true);
    setError("");
    try {
      await waitForEditor();
      const now = await getConfig(configKey);
      const sent = newest.current;
      const rest = await publish(now, sent);
      // Keep the draft if the user edited it during the request.
      if (newest.current === sent && (isDraft || release !== undefined)) setDraft(key, rest);
      onClose();
      onPublished();
      // A gray release has no Undo button. It is stopped from its banner.
      const [count, back] =
        grayTargets === undefined ? [listenersQuery.data?.total ?? 0, undo] : [grayTargets.length, undefined];
      trackDelivery(configKey, count, grayTargets, back).catch(() => undefined);
    } catch (cause) {
      if (isConflict(cause)) onOutdated();
      else setError(errorMessage(cause));
      setBusy(false);
    }
  };
  return (
    <>
      {hasConflict && <Conflict live={live} />}
      {problem !== undefined && <p class="alert warn">{t("mistake", { n: problem.line, why: problem.text })}</p>}
      <MetadataDiff before={live} after={desired} />
      <DiffView
        names={[t("live"), t("yours")]}
        before={live?.content ?? ""}
        after={start.content}
        now={() => newest.current.content}
        format={desired.type}
        label={t("editorLabel", { name: configKey.id })}
        onChange={change}
      />
      {error !== "" && (
        <p class="error" role="alert">
          {error}
        </p>
      )}
      <footer ref={footer}>
        <div class="muted">
          {release !== undefined && <p>{t("extendDetail")}</p>}
          {listenersQuery.data !== undefined &&
            release === undefined &&
            (grayTargets === undefined ? (
              <AffectedClients listeners={listenersQuery.data} />
            ) : (
              <p>{t("clientsToNotify", { n: grayTargets.length })}</p>
            ))}
          {live !== undefined &&
            release === undefined &&
            listenersQuery.data !== undefined &&
            listenersQuery.data.total > 0 && (
              <GrayTargets listeners={listenersQuery.data.items} chosen={grayTargets} onChange={setGrayTargets} />
            )}
        </div>
        {hasConflict && isDraft && (
          <button type="button" class="button" onClick={() => setDiscarding(true)}>
            {t("takeTheirs")}
          </button>
        )}
        <button type="button" class="button" onClick={onClose}>
          {t("cancel")}
        </button>
        <button type="button" class="button primary" disabled={isBusy || grayTargets?.length === 0} onClick={act}>
          {t("publish")}
        </button>
      </footer>
      {isDiscarding && <DiscardDialog onDone={takeTheirs} onClose={() => setDiscarding(false)} />}
    </>
  );
}

export function Review({
  configKey,
  onPublished,
}: {
  configKey: ConfigKey;
  onPublished: () => void;
}): JSX.Element | null {
  const key = draftKey(configKey.namespace, configKey.group, configKey.id);
  const isDraft = proposedVersion.value?.key !== key;
  const release = isDraft ? undefined : proposedVersion.value?.release;
  const desired = isDraft ? drafts.value[key] : proposedVersion.value?.draft;
  const query = useQuery(async (stop) => ({ live: await getConfig(configKey, stop) }), []);
  const close = () => updateQuery({ do: "" });
  // Clear the proposed version however the dialog closes, or the next review would show it instead of the draft.
  useEffect(
    () => () => {
      if (proposedVersion.peek()?.key === key) proposedVersion.value = undefined;
    },
    [key],
  );
  const isNothing = desired === undefined;
  useEffect(() => {
    if (isNothing) updateQuery({ do: "" });
  }, [isNothing]);
  if (desired === undefined) return null;
  return (
    <Dialog title={t("whatChanges")} isWide onClose={close}>
      <LoadState query={query}>
        {({ live }) => (
          <ReviewForm
            key={live?.md5 ?? ""}
            configKey={configKey}
            live={live}
            start={rebaseWithKey(live, desired)}
            isDraft={isDraft}
            release={release}
            onPublished={onPublished}
            onOutdated={query.refetch}
            onClose={close}
          />
        )}
      </LoadState>
    </Dialog>
  );
}
