// What was written: of one configuration, or of all.

import { ask, call, isAbsent } from "./client.ts";
import type { Key, Wanted } from "./configs.ts";

export type Operation =
  | "made"
  | "changed"
  | "deleted"
  /** What was there before the oldest record that is kept. */
  | "earlier";

/** One change of a configuration. */
export interface Change extends Key {
  number: number;
  operation: Operation;
  time: number;
  user: string;
  address: string;
  revision: number;
  /** Why, where it was no publish. */
  cause: "" | "import" | "clone" | "rollback";
  /** For some clients only. */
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

const changeOf = ({ id, dataId, grayName, cause, operation, ...same }: WireChange): Change => ({
  ...same,
  number: id,
  id: dataId,
  operation: OPERATIONS[operation],
  cause: cause === "publish" ? "" : cause,
  isGray: grayName !== null,
});

/** Some of a list, and where it goes on. */
export interface Batch<T> {
  items: T[];
  next: string | null;
}

export interface Changed {
  namespace?: string | undefined;
  group?: string | undefined;
  id?: string | undefined;
  /** Only what is not there any more. */
  isRemoved?: boolean;
}

/** Changes, newest first. */
export async function changes(
  { namespace, group, id, isRemoved }: Changed,
  after: string | undefined,
  signal: AbortSignal,
): Promise<Batch<Change>> {
  const params = { namespace, group, dataId: id, removed: isRemoved, limit: 50, after };
  const found = await ask("GET", "/quorate/v1/history", { params, signal });
  const { records, next } = found as { records: WireChange[]; next: string | null };
  return { items: records.map(changeOf), next };
}

type More = Partial<Record<"type" | "c_desc" | "config_tags" | "c_use" | "effect" | "c_schema", string>>;

interface WireRecord {
  content: string;
  appName: string | null;
  encryptedDataKey: string | null;
  extInfo: string | null;
}

/** What a record keeps: the content that was replaced or deleted, or the first one. */
export async function record(
  { namespace, group, id }: Key,
  number: number,
  signal?: AbortSignal,
): Promise<Wanted | undefined> {
  const params = { namespaceId: namespace, groupName: group, dataId: id, nid: number };
  try {
    const found = await call<WireRecord>("GET", "/v3/console/cs/history", { params, signal });
    const more = JSON.parse(found.extInfo || "{}") as More;
    return {
      content: found.content,
      type: more.type ?? "text",
      description: more.c_desc ?? "",
      tags: more.config_tags ?? "",
      application: found.appName ?? "",
      encryptedDataKey: found.encryptedDataKey ?? "",
      others: { use: more.c_use ?? "", effect: more.effect ?? "", schema: more.c_schema ?? "" },
    };
  } catch (error) {
    if (isAbsent(error)) return undefined;
    throw error;
  }
}
