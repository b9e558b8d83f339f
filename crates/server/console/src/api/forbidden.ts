// Explains a denied request by naming the missing permission, in the syntax used to grant it.

import { stage } from "../session.ts";
import { t } from "../i18n.ts";
import type { Route } from "./schema.ts";

type RequestFields = Record<string, unknown>;

/** These routes filter their results by permission, so a denial means that the user can read nothing. */
const LISTS = new Set<string>([
  "/quorate/v1/configs",
  "/quorate/v1/events",
  "/quorate/v1/history",
  "/quorate/v1/services",
] satisfies Route<"GET">[]);
const ACCESS: Route<"GET"> = "/quorate/v1/access";
const SEARCH: Route<"POST"> = "/quorate/v1/search";
const CLUSTER: Route<"GET"> = "/quorate/v1/cluster";
const NAMESPACES = "/v3/console/core/namespace";

function clusterResource(path: string): string | undefined {
  if (path.startsWith(CLUSTER)) return "cluster/members";
  return path === NAMESPACES ? "cluster/namespaces" : undefined;
}

/** Configs in this group are rules. Writing them requires the admin action. */
const RULES_GROUP = "QUORATE";

/** Returns the permission resource that a request addresses, with `*` for unspecified parts. */
function resourceKey(fields: RequestFields): string | undefined {
  const text = (...names: string[]) =>
    names.map((name) => fields[name]).find((it): it is string => typeof it === "string");
  const namespace = text("namespaceId", "namespace");
  if (namespace === undefined) return undefined;
  const [config, service] = [text("dataId"), text("service")];
  const what = config === undefined ? service && `naming/${service}` : `config/${config}`;
  return `${namespace}:${text("groupName", "group") ?? "*"}:${what ?? "*"}`;
}

/** Returns the fields of a batch's only change, or otherwise the body's top-level fields. */
function singleChangeFields(json: unknown): RequestFields {
  const { changes = [], ...fields } = (json ?? {}) as RequestFields & { changes?: Record<string, RequestFields>[] };
  return (changes.length === 1 && Object.values(changes[0] ?? {})[0]) || fields;
}

interface DeniedRequest {
  method: string;
  path: string;
  params: RequestFields;
  json: unknown;
}

type Letter = "r" | "w" | "a" | "v" | "m";

const ACTIONS: Record<string, Letter> = { read: "r", write: "w", administer: "a", review: "v", "masked read": "m" };

/** Returns a message that names the permission required for the request, from the details of `permission_denied`. */
export function deniedMessage(details: Record<string, string>, request: DeniedRequest): string {
  const { action = "", resource } = details;
  if (resource === "cluster/access" || request.path === ACCESS) return t("forbiddenAdmin");
  const letter = ACTIONS[action];
  return letter === undefined || resource === undefined
    ? fromRequest(request)
    : missingPermissionMessage(letter, resource);
}

/** Derives the permission from the request. The server names no resource if the user has the action on none. */
function fromRequest({ method, path, params, json }: DeniedRequest): string {
  if (path === SEARCH || (method === "GET" && LISTS.has(path))) return t("noPermissions");
  const fields = { ...singleChangeFields(json), ...params };
  const key = resourceKey(fields);
  // Renaming a namespace requires the admin action on its contents.
  if (path === NAMESPACES && method === "PUT") return missingPermissionMessage("a", key ?? "*");
  const resource = clusterResource(path) ?? key;
  if (resource === undefined) return t("forbidden");
  if (method === "GET") return missingPermissionMessage("r", resource);
  const isRule = fields["dataId"] !== undefined && (fields["groupName"] ?? fields["group"]) === RULES_GROUP;
  return missingPermissionMessage(isRule ? "a" : "w", resource);
}

/** Formats a missing permission. Without access control, explains that the operation is limited to the node's host. */
export const missingPermissionMessage = (action: Letter, resource: string): string =>
  stage.value === "open" ? t("localhostOnly") : t("lacks", { action: t(`may_${action}`), resource });
