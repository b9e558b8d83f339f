// Recognizes a write that the server applied although its response was lost, so that a retry reports its success.

import { type ConfigWrite, getConfig, keyParams } from "../../api/configs.ts";
import { listHistory, listRevision } from "../../api/history.ts";
import type { Plan } from "../../api/plan.ts";
import { listRollouts, type Rollout } from "../../api/rollouts.ts";
import { configDraftKey } from "../../drafts.ts";
import { md5 } from "../../md5.ts";
import { user } from "../../session.ts";
import { versionAt } from "./versions.ts";

/** The request ID of the latest attempt at each write. It outlives the dialog, which the user may open again. */
const attempts = new Map<string, string>();
const MAX_ATTEMPTS = 100;

/** @param write the effect of a write, and the versions that it replaces */
const attemptId = (write: unknown): string => md5(JSON.stringify([user.peek(), write]));

/** Returns the request ID with which this tab has already sent the write, or `undefined` if it has not. */
export const earlierAttempt = (write: unknown): string | undefined => attempts.get(attemptId(write));

export function noteAttempt(write: unknown, requestId = ""): void {
  if (attempts.size >= MAX_ATTEMPTS) attempts.clear();
  attempts.set(attemptId(write), requestId);
}

/** Returns the rollout that a request created, unless it has since ended without publishing. */
export async function findOwnRollout([first]: ConfigWrite[], requestId: string): Promise<Rollout | undefined> {
  const found = first && (await listRollouts({ ...keyParams(first.key), state: "open,completed" }, undefined));
  return found?.items.find((it) => it.requestId === requestId);
}

/** Returns the revision in which this user made the writes that `plan` describes. */
export async function findOwnRevision(writes: ConfigWrite[], plan: Plan | undefined): Promise<number | undefined> {
  const changing = writes.filter((_, at) => plan?.changes[at]?.action !== "unchanged");
  if (changing[0] === undefined) return undefined;
  const { key, desired } = changing[0];
  const name = configDraftKey(key);
  const seen = plan?.expected.find((it) => configDraftKey({ ...it, id: it.dataId }) === name)?.revision ?? 0;
  // The key can have more fields, such as a gray release's name, which would filter the history.
  const { namespace, group, id } = key;
  const all = (await listHistory({ namespace, group, id }, undefined)).items.filter((it) => !it.isGray);
  // The write was conditional, so it can only be the first change after the version that the plan saw.
  const index =
    seen === 0 ? all.findIndex((it) => it.operation === "created") : all.findLastIndex((it) => it.revision > seen);
  const change = all[index];
  if (change === undefined || (user.peek() !== "" && change.user !== user.peek())) return undefined;
  // An earlier config of this name has been deleted.
  if (seen === 0 && all[0]?.operation === "deleted") return undefined;
  const together = new Set((await listRevision(change.revision)).map(configDraftKey));
  if (!changing.every((it) => together.has(configDraftKey(it.key)))) return undefined;
  if (desired === undefined) return change.operation === "deleted" ? change.revision : undefined;
  const { after } = await versionAt(key, all, index, await getConfig(key));
  return after?.content === desired.content && after.description === desired.description ? change.revision : undefined;
}
