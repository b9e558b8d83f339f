// The applications that a change does not reach, and the keys that clients have received.

import { requestJson } from "./client.ts";
import { rejectOverloaded } from "./clients.ts";
import { type ConfigKey, keyParams } from "./configs.ts";
import type { VersionName } from "./masking.ts";
import type { Schemas } from "./schema.ts";

export type ReachReport = Schemas["ReachReport"];
export type ReceivedKeys = Schemas["ReceivedKeys"];
export type ReceiverGroup = Schemas["ReceiverGroup"];

/** The server's limit. */
const MAX_DRAFTS = 1000;

/** Returns the draft that publishes `content`. Without a type, the config keeps its own. */
export const textDraft = (key: ConfigKey, content: string, type = "") => ({ ...keyParams(key), content, type });
export const storedDraft = (key: ConfigKey, version: VersionName) => ({ ...keyParams(key), version });

export type ReachSubject = { drafts: ReturnType<typeof textDraft | typeof storedDraft>[] } | { rollout: number };

export async function getReach(subject: ReachSubject, signal: AbortSignal): Promise<ReachReport> {
  const route = "/quorate/v1/changes/reach";
  if (!("drafts" in subject)) return await requestJson("POST", route, { json: subject, signal });
  const drafts = subject.drafts.slice(0, MAX_DRAFTS);
  if (drafts.length === 0) return { applications: [], incomplete: [] };
  const report = await requestJson("POST", route, { json: { drafts }, signal });
  if (subject.drafts.length > MAX_DRAFTS && !report.incomplete.includes("limit")) report.incomplete.push("limit");
  return report;
}

export interface KeysSelection {
  /** An ID, address, user or application name. */
  client: string;
  /** Whether `client` is an application name. */
  isApplication: boolean;
  namespace: string | undefined;
}

/** Returns the keys of running clients. With `reveal`, they are not masked and the server writes audit records. */
export async function getReceivedKeys(
  { client, isApplication, namespace }: KeysSelection,
  { reveal, signal }: { reveal?: true; signal?: AbortSignal },
): Promise<ReceivedKeys> {
  const params = { client, application: isApplication ? client : undefined, namespace, reveal };
  const keys = rejectOverloaded(await requestJson("GET", "/quorate/v1/clients/keys", { params, signal }));
  // `client` also matches a user of this name, and `application` also matches a part of a name.
  return { ...keys, groups: keys.groups.filter((it) => !isApplication || it.application === client) };
}
