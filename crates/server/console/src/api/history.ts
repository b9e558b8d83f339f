// Config history API.

import { requestJson, requestData, isNotFound } from "./client.ts";
import type { ConfigKey, ConfigVersion } from "./configs.ts";
import type { ConfigKind } from "./kinds.ts";
import type { Schemas } from "./schema.ts";

export type Operation =
  | "created"
  | "updated"
  | "deleted"
  /** A placeholder for the version that preceded the oldest retained record. */
  | "earlier";

/** A history entry. */
export interface Change extends ConfigKey {
  kind: ConfigKind;
  registryName?: WireChange["registryName"];
  number: number;
  operation: Operation;
  time: number;
  user: string;
  address: string;
  revision: number;
  /** The operation that caused the change. Empty for an ordinary publish. */
  cause: "" | "import" | "clone" | "rollback" | "restore";
  /** Whether the change applies to a gray release. */
  isGray: boolean;
  grayName: string | null;
  note: string;
  touched?: WireChange["touched"];
  /** Whether the keys are unknown because the node was too busy to compare them. */
  isBusy?: boolean;
  /** The retained rollout that published the change. */
  rollout?: WireChange["rollout"];
}

type WireChange = Schemas["History"]["records"][number];

export const OPERATIONS = { create: "created", update: "updated", remove: "deleted" } as const;

const toChange = ({ id, dataId, cause, operation, user, address, note, ...same }: WireChange): Change => ({
  ...same,
  number: id,
  id: dataId,
  operation: OPERATIONS[operation],
  cause: cause === "publish" ? "" : (cause ?? ""),
  user: user ?? "",
  address: address ?? "",
  isGray: same.grayName !== null,
  note: note ?? "",
});

/** A page of results and the cursor of the next page. */
export interface CursorPage<T> {
  items: T[];
  next: string | null;
}

export interface HistoryFilter {
  namespace?: string | undefined;
  group?: string | undefined;
  id?: string | undefined;
  /** Substring of the data ID or group, or a pattern with `*`. */
  name?: string | undefined;
  /** Comma-separated kinds. If absent, all kinds are listed. */
  kind?: string | undefined;
  /** Restricts the results to deleted configs. */
  isRemoved?: boolean;
  /** Adds `touched` and `oldest`. The server parses two versions for each entry. */
  keys?: true;
  /** Lists only the changes of this key in one config, with its values. */
  key?: string;
}

export type OldestChange = Schemas["OldestChange"];

/** Returns a page of history entries, newest first. */
export async function listHistory(
  { namespace, group, id, name, kind, isRemoved, keys, key }: HistoryFilter,
  after: string | undefined,
  signal?: AbortSignal,
): Promise<CursorPage<Change> & { oldest: OldestChange | undefined }> {
  const params = { namespace, group, dataId: id, name, kind, removed: isRemoved, keys, key, limit: 50, after };
  const { records, next, oldest, isBusy = false } = await requestJson("GET", "/quorate/v1/history", { params, signal });
  return { items: records.map((it) => Object.assign(toChange(it), { isBusy })), next, oldest };
}

/** Returns the changes that were made atomically in one revision. */
export async function listRevision(revision: number, signal?: AbortSignal): Promise<Change[]> {
  const all: Change[] = [];
  let after: string | undefined;
  do {
    const found = await requestJson("GET", "/quorate/v1/history", { params: { revision, limit: 200, after }, signal });
    all.push(...found.records.map(toChange));
    after = found.next ?? undefined;
  } while (after !== undefined);
  return all;
}

type ExtInfo = Partial<Record<"type" | "c_desc" | "config_tags" | "c_use" | "effect" | "c_schema", string>>;

interface WireRecord {
  content: string;
  appName: string | null;
  encryptedDataKey: string | null;
  extInfo: string | null;
}

/** Returns the version stored in a record: the previous one for an update or delete, the new one for a create. */
export async function getHistoryRecord(
  { namespace, group, id }: ConfigKey,
  number: number,
  signal?: AbortSignal,
): Promise<ConfigVersion | undefined> {
  const params = { namespaceId: namespace, groupName: group, dataId: id, nid: number };
  try {
    const found = await requestData<WireRecord>("GET", "/v3/console/cs/history", { params, signal });
    const extInfo = JSON.parse(found.extInfo || "{}") as ExtInfo;
    return {
      content: found.content,
      type: extInfo.type ?? "text",
      description: extInfo.c_desc ?? "",
      tags: extInfo.config_tags ?? "",
      application: found.appName ?? "",
      encryptedDataKey: found.encryptedDataKey ?? "",
      others: { use: extInfo.c_use ?? "", effect: extInfo.effect ?? "", schema: extInfo.c_schema ?? "" },
    };
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}
