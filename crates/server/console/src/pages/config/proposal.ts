// The content and options that the review dialog publishes.

import type { Config, ConfigKey, ConfigVersion } from "../../api/configs.ts";
import { errorMessage } from "../../api/client.ts";
import {
  getGrayVersion,
  grayName,
  type GrayRelease,
  type GrayTarget,
  publishGrayRelease,
  stopGrayRelease,
} from "../../api/gray.ts";
import { canonicalAddress } from "../../client_addresses.ts";
import { configDraftKey, type Draft, draftOf, drafts, fastForward, ifEdited, setDraft } from "../../drafts.ts";
import { t } from "../../i18n.ts";
import { updateQuery } from "../../router.ts";
import type { Outcome, PublishPlan } from "./publish_plan.ts";
import { earlierAttempt, noteAttempt } from "./retry.ts";

export type Proposal =
  /** The user's draft, for all clients or as a gray release. */
  | { kind: "publish" | "startGray"; draft?: undefined; release?: undefined }
  | { kind: "promote" | "editGray"; draft: Draft; release: GrayRelease };

/** Fails if a gray release was edited or stopped since it was read. */
async function checkUnchanged(release: GrayRelease): Promise<void> {
  const current = await getGrayVersion(release, release.name);
  if (current?.revision !== release.revision) throw new Error(t("grayChanged"));
}

/** Stops a gray release, unless it was edited since it was read. */
export async function stopUnchanged(release: GrayRelease, note: string, emergency: string | undefined): Promise<void> {
  const write = ["stop", configDraftKey(release), release.name, release.revision];
  if (earlierAttempt(write) !== undefined && (await getGrayVersion(release, release.name)) === undefined) return;
  await checkUnchanged(release);
  noteAttempt(write);
  await stopGrayRelease(release, note, emergency);
}

export interface Publication {
  key: ConfigKey;
  proposal: Proposal;
  /** The version that the user reviewed. */
  live: Config | undefined;
  version: ConfigVersion;
  /** `undefined` to publish to all clients. */
  target: GrayTarget | undefined;
  note: string;
  plan: PublishPlan;
}

const writesOf = ({ key, live, version }: Publication) => [{ key, live, desired: version }];

const grayWriteOf = ({ key, version, target, proposal }: Publication) => [
  configDraftKey(key),
  version.content,
  target,
  proposal.release?.revision,
];

/** Returns whether an earlier attempt at this publication took effect. */
export async function isPublished(publication: Publication): Promise<boolean> {
  const { key, proposal, version, target, plan } = publication;
  if (target === undefined) return (await plan.findOutcome(writesOf(publication))) !== undefined;
  if (earlierAttempt(grayWriteOf(publication)) === undefined) return false;
  const gray = await getGrayVersion(key, grayName(target));
  const clients = (it: GrayTarget) => ("addresses" in it ? it.addresses.map(canonicalAddress).toSorted().join() : "");
  return (
    gray?.content === version.content &&
    gray.revision !== proposal.release?.revision &&
    clients(gray.target) === clients(target)
  );
}

async function publishGray(publication: Publication, target: GrayTarget): Promise<void> {
  const { key, proposal, version, note, plan } = publication;
  const isTaken = proposal.release === undefined && (await getGrayVersion(key, grayName(target))) !== undefined;
  if (isTaken && "labels" in target) throw new Error(t("grayLabelsTaken"));
  if (isTaken) throw new Error("tag" in target ? t("grayTagTaken", target) : t("grayAddressesTaken"));
  await plan.server.confirm(writesOf(publication));
  noteAttempt(grayWriteOf(publication));
  await publishGrayRelease({ key, version, target, replaced: proposal.release, note });
}

/** Publishes the version, or completes the attempt that `isPublished` found. A gray release has no outcome. */
export async function publish(publication: Publication, isRepeated: boolean): Promise<Outcome | undefined> {
  const { proposal, target, note, plan } = publication;
  const { release } = proposal;
  if (release !== undefined && !isRepeated) await checkUnchanged(release);
  if (target !== undefined) {
    if (!isRepeated) await publishGray(publication, target);
    return undefined;
  }
  const outcome = await plan.submit(writesOf(publication), note);
  updateQuery({ rollback: "" });
  // A gray release keeps running while its promotion waits.
  if (release === undefined || outcome.rollout !== undefined) return outcome;
  await stopUnchanged(release, note, plan.emergency).catch((cause: unknown) => {
    throw new Error(t("grayPromotedNotStopped", { reason: errorMessage(cause) }), { cause });
  });
  return outcome;
}

/** Removes the published edits from the user's draft. */
export function trimDraft({ key, proposal, live, version, target }: Publication): void {
  const name = configDraftKey(key);
  const draft = drafts.peek()[name];
  if (draft === undefined) return;
  if (proposal.kind === "promote") setDraft(name, ifEdited({ ...fastForward(draft, version), isTextChosen: false }));
  if (proposal.draft !== undefined) return;
  if (target === undefined || live === undefined) return setDraft(name, undefined);
  // A gray release holds only content. Metadata edits stay in the draft until it is promoted.
  const { content, encryptedDataKey } = live;
  const { isTextChosen } = draft;
  setDraft(name, ifEdited({ ...draftOf(live), ...version, content, encryptedDataKey, isTextChosen }));
}
