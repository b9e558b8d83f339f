// Why something is forbidden: the right that is missing, in the words in which one grants it.

import { stage } from "../session.ts";
import { say } from "../i18n.ts";

type Said = Record<string, unknown>;

/** Lists have what one may read: who is refused them may read nothing. */
const LISTS = new Set(["configs", "events", "history", "search", "services"].map((name) => `/quorate/v1/${name}`));
const ACCESS = "/quorate/v1/access";
const NAMESPACES = "/v3/console/core/namespace";

function areaOf(path: string): string | undefined {
  if (path.startsWith("/quorate/v1/cluster")) return "cluster/members";
  return path === NAMESPACES ? "cluster/namespaces" : undefined;
}

/** Its configurations are rules: to write them is to administer. */
const RULES = "QUORATE";

/** The one thing that a request is about, or the namespace. */
function keyOf(said: Said): string | undefined {
  const text = (...names: string[]) => names.map((name) => said[name]).find((it): it is string => typeof it === "string");
  const namespace = text("namespaceId", "namespace");
  if (namespace === undefined) return undefined;
  const [config, service] = [text("dataId"), text("service")];
  const what = config === undefined ? service && `naming/${service}` : `config/${config}`;
  return `${namespace}:${text("groupName", "group") ?? "*"}:${what ?? "*"}`;
}

/** What a change of several is about, where it is one. */
function only(json: unknown): Said {
  const { changes = [], ...said } = (json ?? {}) as Said & { changes?: Record<string, Said>[] };
  return (changes.length === 1 && Object.values(changes[0] ?? {})[0]) || said;
}

/** Says what an administrator would have to allow. */
export function refusal(method: string, path: string, params: Said, json: unknown): string {
  if (path === ACCESS) return say("forbiddenAdmin");
  if (method === "GET" && LISTS.has(path)) return say("noRights");
  const said = { ...only(json), ...params };
  const key = keyOf(said);
  // To rename a namespace is to administer what is in it.
  if (path === NAMESPACES && method === "PUT") return lacks("a", key ?? "*");
  const resource = areaOf(path) ?? key;
  if (resource === undefined) return say("forbidden");
  if (method === "GET") return lacks("r", resource);
  const isRule = said["dataId"] !== undefined && (said["groupName"] ?? said["group"]) === RULES;
  return lacks(isRule ? "a" : "w", resource);
}

/** Says which right is missing. Where nobody logs in, what administers is for who is on a node's machine. */
export const lacks = (action: "r" | "w" | "a", resource: string): string =>
  stage.value === "open" ? say("atNode") : say("lacks", { action: say(`may_${action}`), resource });
