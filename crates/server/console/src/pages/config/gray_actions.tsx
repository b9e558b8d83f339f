// Actions on an active gray release: view its diff, edit, promote and stop.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Config, type ConfigVersion, getConfig } from "../../api/configs.ts";
import { getGrayVersion, type GrayRelease, type GrayTarget, type GrayVersion } from "../../api/gray.ts";
import { getHistoryRecord } from "../../api/history.ts";
import { ConfirmDialog, Dialog } from "../../components/dialog.tsx";
import { configFacts, Facts } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { showError, showToast } from "../../components/toast.tsx";
import { configDraftKey, type Draft, draftOf, drafts, EMPTY_VERSION, versionOf } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { METADATA_FIELDS } from "../../merge/conflict.ts";
import { viewConfig } from "./live_config.ts";
import { MaskedOrPlainDiff, NO_METADATA } from "./masked_diff.tsx";
import { VersionDiff } from "./metadata_diff.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { type Proposal, stopUnchanged } from "./proposal.ts";
import { PublishOptions } from "./publish_options.tsx";
import { usePublishPlan } from "./publish_plan.ts";
import { ReviewDialog } from "./publish_review.tsx";

const MAX_NAMED_ADDRESSES = 6;

export function TargetLabel({ target }: { target: GrayTarget }): JSX.Element {
  if ("labels" in target)
    return (
      <span>
        {t("grayByLabels")} <code>{target.labels}</code>
      </span>
    );
  if ("tag" in target)
    return (
      <span>
        {t("tag")} <span class="tag">{target.tag}</span>
      </span>
    );
  const { addresses } = target;
  const more = addresses.length - MAX_NAMED_ADDRESSES;
  return (
    <span class="mono" title={addresses.join("\n")}>
      {addresses.slice(0, MAX_NAMED_ADDRESSES).join(", ")}
      {more > 0 && ` +${more}`}
    </span>
  );
}

const releaseFacts = (release: GrayRelease) => [
  ...configFacts(release),
  { label: t("grayClients"), value: <TargetLabel target={release.target} /> },
];

async function loadGrayVersion(release: GrayRelease, signal?: AbortSignal, withBase?: boolean): Promise<GrayVersion> {
  const version = await getGrayVersion(release, release.name, signal, withBase);
  if (version === undefined) throw new Error(t("grayChanged"));
  return version;
}

/** Returns the version that was live when a gray release started, or `undefined` if there was none or it expired. */
async function versionAtStart(gray: GrayVersion, live: Config | undefined): Promise<ConfigVersion | undefined> {
  const version = gray.base?.version;
  if (version?.status === "current") return live;
  return version?.historyId === undefined ? undefined : await getHistoryRecord(gray, version.historyId);
}

/** Returns whether a promotion would overwrite changes that cannot be merged, because the history lacks their base. */
const losesUnknownChanges = ({ base }: GrayVersion): boolean =>
  Boolean(base?.overwrittenRevision) && (base?.version.status === "trimmed" || base?.version.status === "unreadable");

/** Returns the gray content, based on the version at its start so that later publishes are merged and not reverted. */
async function promotionDraft(gray: GrayVersion, live: Config | undefined): Promise<Draft> {
  const start = await versionAtStart(gray, live);
  const { content, encryptedDataKey } = gray;
  const origin = start && versionOf(start);
  const draft = { ...versionOf(start ?? live ?? EMPTY_VERSION), content, encryptedDataKey, origin };
  // A gray release holds only content. The metadata edits remained in the user's draft.
  const waiting = drafts.peek()[configDraftKey(gray)];
  for (const field of METADATA_FIELDS) {
    if (waiting?.origin === undefined || waiting[field] === waiting.origin[field]) continue;
    draft[field] = waiting[field];
    if (origin !== undefined) origin[field] = waiting.origin[field];
  }
  return draft;
}

type GrayProposal = Proposal & { release: GrayVersion };

async function loadProposal(kind: "promote" | "editGray", release: GrayRelease): Promise<GrayProposal> {
  // If the base is the current version, it is also this earlier read of it.
  const live = await getConfig(release);
  const gray = await loadGrayVersion(release, undefined, kind === "promote");
  const { content, encryptedDataKey } = gray;
  const draft =
    kind === "promote"
      ? await promotionDraft(gray, live)
      : { ...(live ? draftOf(live) : EMPTY_VERSION), content, encryptedDataKey };
  const isTextChosen = drafts.peek()[configDraftKey(gray)]?.isTextChosen;
  return { kind, release: gray, draft: { ...draft, isTextChosen } };
}

interface DialogProps {
  release: GrayRelease;
  onClose: () => void;
}

function PlainDiff({ release, names }: { release: GrayRelease; names: readonly [string, string] }): JSX.Element {
  const query = useQuery((signal) => Promise.all([viewConfig(release, signal), loadGrayVersion(release, signal)]), []);
  return (
    <LoadState query={query}>
      {([{ live }, { content }]) => (
        <VersionDiff id={release.id} names={names} before={live} after={{ ...(live ?? EMPTY_VERSION), content }} />
      )}
    </LoadState>
  );
}

function DiffDialog({ release, onClose }: DialogProps): JSX.Element {
  const names = [t("currentVersion"), t("grayVersion")] as const;
  return (
    <Dialog title={t("grayDiffTitle", { name: release.id })} size="large" onClose={onClose}>
      <div class="body review last">
        <Facts facts={releaseFacts(release)} isInline />
        <MaskedOrPlainDiff
          request={{ key: release, from: "current", to: `gray:${release.name}` }}
          names={names}
          metadata={NO_METADATA}
        >
          <PlainDiff release={release} names={names} />
        </MaskedOrPlainDiff>
      </div>
    </Dialog>
  );
}

function StopDialog({ release, onStopped, onClose }: DialogProps & { onStopped: () => void }): JSX.Element {
  const [note, setNote] = useState("");
  const names = { name: release.id, namespace: namespaceName(release.namespace) };
  const plan = usePublishPlan([release], { offers: "direct" });
  const stop = async () => {
    await stopUnchanged(release, note, plan.emergency);
    showToast(t("grayStopped", names));
    onStopped();
  };
  return (
    <ConfirmDialog
      title={t("grayStopTitle", names)}
      action={t("grayStop")}
      facts={releaseFacts(release)}
      isDangerous
      isReady={plan.isReady && isValidNote(note)}
      onDone={stop}
      onClose={onClose}
    >
      <p>{t("grayStopDetail")}</p>
      <PublishOptions plan={plan} />
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}

function UnknownBaseDialog({ release, onForce, onClose }: DialogProps & { onForce: () => void }): JSX.Element {
  const names = { name: release.id, namespace: namespaceName(release.namespace) };
  return (
    <Dialog title={t("grayPromoteTitle", names)} onClose={onClose}>
      <p class="body">{t("grayBaseUnknown")}</p>
      <footer>
        <button type="button" class="button" onClick={onClose}>
          {t("cancel")}
        </button>
        <button type="button" class="button danger" onClick={onForce}>
          {t("acceptMistakes")}
        </button>
      </footer>
    </Dialog>
  );
}

export interface GrayActions {
  open: (action: "diff" | "editGray" | "promote" | "stop", release: GrayRelease) => void;
  /** The open dialog, which the caller renders. */
  dialog: JSX.Element | undefined;
}

export function useGrayActions(onChanged: () => void): GrayActions {
  const [dialog, setDialog] = useState<JSX.Element | undefined>(undefined);
  const close = () => setDialog(undefined);
  const open: GrayActions["open"] = (action, release) => {
    if (action === "diff") return setDialog(<DiffDialog release={release} onClose={close} />);
    if (action === "stop") return setDialog(<StopDialog release={release} onStopped={onChanged} onClose={close} />);
    const review = (proposal: Proposal) =>
      setDialog(
        <ReviewDialog
          key={configDraftKey(release) + release.name + action}
          configKey={release}
          proposal={proposal}
          onPublished={onChanged}
          onClose={close}
        />,
      );
    const check = (proposal: GrayProposal) =>
      losesUnknownChanges(proposal.release)
        ? setDialog(<UnknownBaseDialog release={release} onForce={() => review(proposal)} onClose={close} />)
        : review(proposal);
    loadProposal(action, release).then(check, showError);
  };
  return { open, dialog };
}
