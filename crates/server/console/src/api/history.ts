// Config history API.

import { requestJson, requestData, isNotFound } from "./client.ts";
import type { ConfigKey, ConfigVersion } from "./configs.ts";

export type Operation =
  | "made"
  | "changed"
  | "deleted"
  /** A placeholder for the version that preceded the oldest retained record. */
  | "earlier";

/** A history entry. */
export interface Change extends ConfigKey {
  number: number;
  operation: Operation;
  time: number;
  user: string;
  address: string;
  revision: number;
  /** The operation that caused the change. Empty for an ordinary publish. */
  cause: "" | "import" | "clone" | "rollback";
  /** Whether the change applies to a gray release. */
  isGray: boolean;
}

interface WireChange {
  id: number;
  namespace: string;
  group: string;
  dataId: string;
  operation: "create" | "update" | "remove";
  grayName: string | null;
  revision: number;
  time: number;
  user: string;
  address: string;
  cause: "publish" | Change["cause"];
}

const OPERATIONS = { create: "made", update: "changed", remove: "deleted" } as const;

const toChange = ({ id, dataId, grayName, cause, operation, ...same }: WireChange): Change => ({
  ...same,
  number: id,
  id: dataId,
  operation: OPERATIONS[operation],
  cause: cause === "publish" ? "" : cause,
  isGray: grayName !== null,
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
  /** Restricts the results to deleted configs. */
  isRemoved?: boolean;
}

/** Returns a page of history entries, newest first. */
export async function listHistory(
  { namespace, group, id, isRemoved }: HistoryFilter,
  after: string | undefined,
  signal: AbortSignal,
): Promise<CursorPage<Change>> {
  const params = { namespace, group, dataId: id, removed: isRemoved, limit: 50, after };
  const found = await requestJson("GET", "/quorate/v1/history", { params, signal });
  const { records, next } = found as { records: WireChange[]; next: string | null };
  return { items: records.map(toChange), next };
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
