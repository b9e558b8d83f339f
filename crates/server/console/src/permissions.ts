// The current user's permissions. They only decide what the console offers; the server checks every request.

import { signal } from "@preact/signals";

import { getMe, type Me, type ResourceKey } from "./api/server.ts";
import { useQuery } from "./hooks/query.ts";
import { onSessionEvent } from "./session.ts";

/** Read, write, admin or masked read. */
export type Action = "r" | "w" | "a" | "m";
export type ResourceKind = "configs" | "services" | "ai";
export type Area =
  | "members"
  | "state"
  | "operations"
  | "clients"
  | "namespaces"
  | "backup"
  | "metrics"
  | "audit"
  | "access"
  | "integrations";
type Resource = { area: Area } | { namespace: string; kind?: ResourceKind | undefined };

/** `undefined` until the permissions are loaded. */
export const me = signal<Me | undefined>(undefined);
/** Whether the first request for the permissions has succeeded or failed. */
export const arePermissionsSettled = signal(false);

let latestRequest = 0;

onSessionEvent("newUser", () => {
  latestRequest += 1;
  me.value = undefined;
  arePermissionsSettled.value = false;
});

export async function refreshPermissions(): Promise<void> {
  const request = ++latestRequest;
  // On failure, keep the last known permissions. The status banner reports the outage.
  const loaded = await getMe().catch(() => me.peek());
  if (request !== latestRequest) return;
  me.value = loaded;
  arePermissionsSettled.value = true;
}

/** Read permission includes the masked view. */
const includes = (letters: string, action: Action): boolean =>
  letters.includes(action) || (action === "m" && letters.includes("r"));

/** Returns the action that lists resources of a kind. A list of configs needs only masked read. */
export const listAction = (kind: ResourceKind | undefined): Action =>
  kind === "services" || kind === "ai" ? "r" : "m";

/** Returns whether the action is allowed in a cluster area, or on at least one key of a namespace. True if unknown. */
export function can(action: Action, resource: Resource): boolean {
  const current = me.value;
  if (current === undefined || current.isAdmin) return true;
  if ("area" in resource) return current.areas[resource.area]?.includes(action) ?? false;
  const { namespace, kind } = resource;
  if (!Object.hasOwn(current.namespaces, namespace)) return current.mode !== "enforce";
  const actions = (kind && current.permissions[namespace]?.[kind]) ?? current.namespaces[namespace];
  return includes(actions ?? "", action);
}

/** Returns whether the action is allowed in at least one namespace. */
export function canAnywhere(action: Action, kind?: ResourceKind): boolean {
  if (me.value === undefined) return true;
  return Object.keys(me.value.namespaces).some((namespace) => can(action, { namespace, kind }));
}

/** Returns whether the node serves MCP servers and agents. True if unknown. */
export const hasAiRegistry = (): boolean => me.value === undefined || me.value.aiRegistry;

/** Returns a permission check for one resource. It uses the namespace's permissions until the key's load. */
export function useCan(key: ResourceKey): (action: Action) => boolean {
  const query = useQuery((abort) => getMe(key, abort), [JSON.stringify(key), me.value]);
  const kind = "id" in key ? "configs" : "ai" in key ? "ai" : "services";
  const letters = query.data?.key;
  return (action) =>
    typeof letters === "string" ? includes(letters, action) : can(action, { namespace: key.namespace, kind });
}
