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
import { configDraftKey, type Draft, draftOf, drafts, fastForward, ifEdited, setDraft } from "../../drafts.ts";
import { t } from "../../i18n.ts";
import { updateQuery } from "../../router.ts";
import type { Outcome, PublishPlan } from "./publish_plan.ts";

export type Proposal =
  /** The user's draft, for all clients or as a gray release. */
  | { kind: "publish" | "startGray"; draft?: undefined; release?: undefined }
  | { kind: "promote" | "editGray"; draft: Draft; release: GrayRelease };

/** Fails if a gray release was edited or stopped since it was read. */
export async function checkUnchanged(release: GrayRelease): Promise<void> {
  const current = await getGrayVersion(release, release.name);
  if (current?.revision !== release.revision) throw new Error(t("grayChanged"));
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

/** Publishes the version. Returns `undefined` for a gray release. */
export async function publish({
  key,
  proposal,
  live,
  version,
  target,
  note,
  plan,
}: Publication): Promise<Outcome | undefined> {
  const { release } = proposal;
  if (release !== undefined) await checkUnchanged(release);
  if (target !== undefined) {
    const isTaken = release === undefined && (await getGrayVersion(key, grayName(target))) !== undefined;
    if (isTaken && "labels" in target) throw new Error(t("grayLabelsTaken"));
    if (isTaken) throw new Error("tag" in target ? t("grayTagTaken", target) : t("grayAddressesTaken"));
    await plan.server.confirm([{ key, live, desired: version }]);
    await publishGrayRelease({ key, version, target, replaced: release, note });
    return undefined;
  }
  const outcome = await plan.submit([{ key, live, desired: version }], note);
  updateQuery({ rollback: "" });
  // A gray release keeps running while its promotion waits.
  if (release === undefined || outcome.rollout !== undefined) return outcome;
  await stopGrayRelease(release, note, plan.emergency).catch((cause: unknown) => {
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
