// Config API: list, read, publish, delete and check syntax.

import type { ContentWarning } from "./content_warnings.ts";
import { requestJson, requestData } from "./client.ts";
import { noteOmissions } from "./kinds.ts";
import type { UnusedBasis } from "./observation.ts";
import type { Schemas } from "./schema.ts";

export interface ConfigKey {
  namespace: string;
  group: string;
  id: string;
}

/** The group of the configs that hold a namespace's rules, such as its policy. */
export const RULES_GROUP = "QUORATE";

export const FORMATS = ["text", "properties", "yaml", "json", "xml", "html", "toml"] as const;

export interface ConfigMetadata {
  type: string;
  description: string;
  tags: string;
  application: string;
}

/** A config in a list, without its content. */
export type ConfigSummary = ConfigKey &
  ConfigMetadata &
  Omit<WireRow, "dataId" | "time" | "app"> & { modified: number };

export interface Config extends ConfigKey, ConfigMetadata {
  content: string;
  md5: string;
  modified: number;
  user: string;
  address: string;
  encryptedDataKey: string;
  /** Fields that the console does not show. A publish must send them back, or they are erased. */
  others: Record<"use" | "effect" | "schema", string>;
}

/** Sort orders. `name` sorts by group and then data ID; `id` sorts by data ID only. */
export const SORTS = ["name", "id", "time", "user"] as const;

export interface Filter {
  /** If absent, all namespaces are searched. */
  namespace?: string | undefined;
  /** Substring of the data ID or group, or a pattern with `*`. */
  name?: string;
  /** Comma-separated kinds. If absent, all kinds are listed. */
  kind?: string | undefined;
  tag?: string;
  type?: string;
  /** Comma-separated `GROUP/DATA-ID`. Requires `namespace`. */
  configs?: string;
  /** Selects the configs without a read or listener in a period, such as `30d`. */
  unused?: string;
  sort?: (typeof SORTS)[number];
  /** Reverses the default direction of `sort`. */
  isReversed?: boolean;
}

export interface Page<T> {
  total: number;
  items: T[];
}

type WireRow = Schemas["Configs"]["configs"][number];

interface WireConfig {
  namespaceId: string;
  groupName: string;
  dataId: string;
  type: string | null;
  desc: string | null;
  configTags: string | null;
  appName: string | null;
  content: string;
  md5: string;
  modifyTime: number;
  createUser: string | null;
  createIp: string | null;
  encryptedDataKey: string | null;
  use?: string;
  effect?: string;
  schema?: string;
}

const PATH = "/v3/console/cs/config";

export const nacosKeyParams = ({ namespace, group, id }: ConfigKey) => ({
  namespaceId: namespace,
  groupName: group,
  dataId: id,
});

function toSummary({ dataId, time, app, ...same }: WireRow): ConfigSummary {
  return { ...same, id: dataId, modified: time, application: app };
}

const LIST = "/quorate/v1/configs";
const filterParams = ({ namespace, name, kind, tag, type, configs, unused, sort, isReversed = false }: Filter) => ({
  namespace,
  name: name || undefined,
  kind,
  tags: tag || undefined,
  type: type || undefined,
  configs,
  unused: unused || undefined,
  sort,
  // The default direction is descending for `time` and ascending otherwise.
  order: isReversed ? (sort === "time" ? ("asc" as const) : ("desc" as const)) : undefined,
});

/** Returns one page of matching configs. `page` is 0-based. */
export async function findConfigs(
  filter: Filter,
  page: number,
  size: number,
  signal?: AbortSignal,
): Promise<Page<ConfigSummary> & { unused: UnusedBasis | undefined }> {
  const params = { ...filterParams(filter), skip: page * size, limit: size };
  const { total, configs, unused } = await requestJson("GET", LIST, { params, signal });
  return { total: total ?? 0, items: configs.map(toSummary), unused };
}

/** Maximum number of rows in one response. */
export const MAX_PAGE_SIZE = 1000;

/** Returns all matching configs, sorted by name. */
export async function findAllConfigs(filter: Filter, signal?: AbortSignal): Promise<ConfigSummary[]> {
  const all: ConfigSummary[] = [];
  let after: string | undefined;
  do {
    const params = { ...filterParams(filter), limit: MAX_PAGE_SIZE, after };
    const found = await requestJson("GET", LIST, { params, signal });
    all.push(...found.configs.map(toSummary));
    after = found.next ?? undefined;
  } while (after !== undefined);
  return all;
}

/** Reads a config. Returns `undefined` if it does not exist. A `local` read needs no quorum, but can be stale. */
export async function getConfig(
  key: ConfigKey,
  signal?: AbortSignal,
  consistency: "linearizable" | "local" = "linearizable",
): Promise<Config | undefined> {
  const params = { ...nacosKeyParams(key), consistency };
  const wire = await requestData<WireConfig | null>("GET", PATH, { params, signal });
  if (wire === null) return undefined;
  return {
    namespace: wire.namespaceId,
    group: wire.groupName,
    id: wire.dataId,
    type: wire.type ?? "text",
    description: wire.desc ?? "",
    tags: wire.configTags ?? "",
    application: wire.appName ?? "",
    content: wire.content,
    md5: wire.md5,
    modified: wire.modifyTime,
    user: wire.createUser ?? "",
    address: wire.createIp ?? "",
    encryptedDataKey: wire.encryptedDataKey ?? "",
    others: { use: wire.use ?? "", effect: wire.effect ?? "", schema: wire.schema ?? "" },
  };
}

/** All fields that a publish must send. The server erases omitted fields. */
export type ConfigVersion = Pick<
  Config,
  "content" | "type" | "description" | "tags" | "application" | "encryptedDataKey" | "others"
>;

export const keyParams = ({ namespace, group, id }: ConfigKey) => ({ namespace, group, dataId: id });

/**
 * A conditional write: publishes `desired`, or deletes if it is `undefined`, provided the config still matches `live`.
 */
export type ConfigWrite =
  | { key: ConfigKey; live: { md5: string | null } | undefined; desired: ConfigVersion }
  | { key: ConfigKey; live: { md5: string | null }; desired: undefined };

/** Narrows the type of a config, which Nacos's routes and stored drafts hold as any string. */
function toWireType(type: string) {
  if (type === "") return undefined;
  const known = [...FORMATS, "unset" as const].find((it) => it === type);
  if (known === undefined) throw new RangeError(`unknown config type "${type}"`);
  return known;
}

/** The return type is inferred, because a declared one would hide unknown fields from `requestJson`. */
export function toWireChange({ key, live, desired }: ConfigWrite) {
  const expectedMd5 = live?.md5 ?? undefined;
  if (desired === undefined) return { remove: { ...keyParams(key), expectedMd5 } };
  const precondition = live === undefined ? { only: "new" as const } : { expectedMd5 };
  const { content, type, description, tags, application, encryptedDataKey, others } = desired;
  const fields = { content, type: toWireType(type), description, tags, app: application, encryptedDataKey, ...others };
  return { publish: { ...keyParams(key), ...fields, ...precondition } };
}

export interface WriteOptions {
  note?: string;
  /** The reason for bypassing the namespace's policy. */
  emergency?: string | undefined;
  endFreeze?: true | undefined;
  /** The versions that the plan saw. */
  expected?: Schemas["Plan"]["expected"];
}

/**
 * Applies the writes atomically. Returns the revision, which `rollBack` accepts.
 *
 * @throws {ApiError} a conflict (`isConflict`) if a precondition fails; `part` identifies the write
 */
export async function applyChanges(parts: ConfigWrite[], { note, ...same }: WriteOptions = {}): Promise<number> {
  const json = { ...same, changes: parts.map(toWireChange), note: note || undefined };
  const response = await requestJson("POST", "/quorate/v1/changes", { json });
  noteOmissions(response.omissions);
  return response.revision;
}

export interface SyntaxProblem {
  line: number;
  column: number;
  text: string;
  /** Set if the content is well-formed. The other fields then describe the first warning. */
  warnings?: ContentWarning[];
}

/** Returns the syntax error or the warnings of the content, or `undefined` if it has neither. */
export async function checkSyntax(
  type: string,
  content: string,
  signal?: AbortSignal,
): Promise<SyntaxProblem | undefined> {
  const { mistake, warnings = [] } = await requestJson("POST", `${LIST}/check`, { json: { type, content }, signal });
  return mistake ?? (warnings[0] && { ...warnings[0], warnings });
}
