// Configurations: found, read, published, removed, and who listens to them.

import { ask, call } from "./client.ts";

export interface Key {
  namespace: string;
  group: string;
  id: string;
}

export const FORMATS = ["text", "properties", "yaml", "json", "xml", "html", "toml"] as const;

/** What is said of a content beside it. */
export interface About {
  type: string;
  description: string;
  tags: string;
  application: string;
}

/** A configuration as lists have it. */
export interface Row extends Key, About {
  md5: string;
  /** By which the routes of archives know it. */
  number: string;
  bytes: number;
  modified: number;
  user: string;
  address: string;
  /** Some clients are given something else. */
  hasGray: boolean;
  mayWrite: boolean;
}

export interface Config extends Key, About {
  content: string;
  md5: string;
  modified: number;
  user: string;
  address: string;
  encryptedDataKey: string;
  /** What the page does not show, and a publish would erase. */
  others: Record<"use" | "effect" | "schema", string>;
}

/** `name`: by group, then data id; `id`: by data id alone. */
export const SORTS = ["name", "id", "time", "user"] as const;

export interface Filter {
  /** Absent: all. */
  namespace?: string | undefined;
  /** A text in the data id or the group. */
  name?: string;
  tag?: string;
  type?: string;
  sort?: (typeof SORTS)[number];
  /** The other way round than one begins to read. */
  isReversed?: boolean;
}

export interface Found<T> {
  total: number;
  items: T[];
}

interface WireRow {
  namespace: string;
  group: string;
  dataId: string;
  type: string;
  md5: string;
  number: string;
  bytes: number;
  time: number;
  user: string;
  address: string;
  app: string;
  tags: string;
  description: string;
  hasGray: boolean;
  mayWrite: boolean;
}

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

const named = ({ namespace, group, id }: Key) => ({ namespaceId: namespace, groupName: group, dataId: id });

function rowOf({ dataId, time, app, ...same }: WireRow): Row {
  return { ...same, id: dataId, modified: time, application: app };
}

const LIST = "/quorate/v1/configs";
const asked = ({ namespace, name, tag, type, sort, isReversed = false }: Filter) => ({
  namespace,
  name: name || undefined,
  tags: tag || undefined,
  type: type || undefined,
  sort,
  // The newest come first.
  order: isReversed ? (sort === "time" ? "asc" : "desc") : undefined,
});

/** A page of what fits, counted from 0. */
export async function find(filter: Filter, page: number, size: number, signal?: AbortSignal): Promise<Found<Row>> {
  const params = { ...asked(filter), skip: page * size, limit: size };
  const { total, configs } = (await ask("GET", LIST, { params, signal })) as { total: number; configs: WireRow[] };
  return { total, items: configs.map(rowOf) };
}

/** Most rows of one answer. */
export const MOST = 1000;

/** All that fits, by name. */
export async function findAll(filter: Filter, signal?: AbortSignal): Promise<Row[]> {
  const all: Row[] = [];
  let after: string | undefined;
  do {
    const params = { ...asked(filter), limit: MOST, after };
    const found = (await ask("GET", LIST, { params, signal })) as { configs: WireRow[]; next: string | null };
    all.push(...found.configs.map(rowOf));
    after = found.next ?? undefined;
  } while (after !== undefined);
  return all;
}

/** `undefined` where there is none. */
export async function read(key: Key, signal?: AbortSignal): Promise<Config | undefined> {
  const params = { ...named(key), consistency: "linearizable" };
  const wire = await call<WireConfig | null>("GET", PATH, { params, signal });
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

/** All that a publish says: what it leaves out would be erased. */
export type Wanted = Pick<
  Config,
  "content" | "type" | "description" | "tags" | "application" | "encryptedDataKey" | "others"
>;

const placed = ({ namespace, group, id }: Key) => ({ namespace, group, dataId: id });

/** One part of a change: a publish over `live`, or a removal of it, and of nothing else. */
export type Part = { key: Key; live: { md5: string } | undefined; wanted: Wanted | undefined };

function sent({ key, live, wanted }: Part): object {
  const over = live === undefined ? { only: "new" } : { expectedMd5: live.md5 };
  if (wanted === undefined) return { remove: { ...placed(key), ...over } };
  const { content, type, description, tags, application, encryptedDataKey, others } = wanted;
  const said = { content, type, description, tags, app: application, encryptedDataKey, ...others };
  return { publish: { ...placed(key), ...said, ...over } };
}

/**
 * Makes all of them or none. Gives the revision, by which they can be undone.
 *
 * @throws {Trouble} `isConflict` when something else is there, or nothing; `part` says where, from 1
 */
export async function change(parts: Part[]): Promise<number> {
  const json = { changes: parts.map(sent) };
  return ((await ask("POST", "/quorate/v1/changes", { json })) as { revision: number }).revision;
}

/**
 * Puts back what one command changed, or what one record tells of.
 *
 * @throws {Trouble} `isConflict` when somebody has written it since
 */
export async function undo(json: { revision: number } | { history: number }): Promise<void> {
  await ask("POST", "/quorate/v1/changes/rollback", { json });
}

export interface Listener {
  address: string;
  app: string;
  protocol: string;
  node: string;
  isCurrent: boolean;
}

export interface Listeners {
  /** These count also those that are not among the items. */
  total: number;
  current: number;
  /** So many nodes did not say who listens there. */
  silentNodes: number;
  items: Listener[];
}

/** Who listens, those with an old version first. */
export async function listeners(key: Key, signal?: AbortSignal): Promise<Listeners> {
  const found = await ask("GET", `${LIST}/clients`, { params: placed(key), signal });
  const { clients, ...counts } = found as Omit<Listeners, "items"> & { clients: Listener[] };
  return { ...counts, items: clients };
}

export interface Mistake {
  line: number;
  column: number;
  text: string;
}

/** Why a content cannot be read as its type. */
export async function mistakeIn(type: string, content: string, signal?: AbortSignal): Promise<Mistake | undefined> {
  const answer = await ask("POST", `${LIST}/check`, { json: { type, content }, signal });
  return (answer as { mistake: Mistake | null }).mistake ?? undefined;
}
