// Permission resources: builds them from form fields, and finds mistakes in them.

import type { Denial } from "../../api/access.ts";
import type { Namespace } from "../../api/server.ts";
import { t } from "../../i18n.ts";
import { PUBLIC } from "../../router.ts";

/** The cluster areas that a permission can name. Access control itself is limited to administrators. */
export const AREAS = [
  "members",
  "state",
  "operations",
  "clients",
  "namespaces",
  "backup",
  "integrations",
  "metrics",
  "audit",
] as const;
type GrantableArea = (typeof AREAS)[number];

export const RESOURCE_TYPES = ["all", "config", "naming", "ai", "lock", "cluster", "custom"] as const;
export type ResourceType = (typeof RESOURCE_TYPES)[number];

/** The fields of the permission builder. `type` determines which of the others apply. */
export interface ResourceForm {
  type: ResourceType;
  /** A namespace ID or `*`. Empty until the user selects one. */
  namespace: string;
  group: string;
  name: string;
  area: GrantableArea;
  custom: string;
}

export const EMPTY_RESOURCE: ResourceForm = {
  type: "all",
  namespace: "",
  group: "*",
  name: "*",
  area: "members",
  custom: "",
};

/** Returns the resource, or an empty string if the form is incomplete. An empty field never means `*`. */
export function buildResource(form: ResourceForm): string {
  const [group, name] = [form.group.trim(), form.name.trim()];
  switch (form.type) {
    case "custom":
      return form.custom.trim();
    case "cluster":
      return `cluster/${form.area}`;
    case "lock":
      return name && `${PUBLIC}:*:lock/${name}`;
    case "ai":
      return form.namespace && name && `${form.namespace}:*:ai/${name}`;
    case "all":
      return form.namespace && group && `${form.namespace}:${group}:*`;
    case "config":
    case "naming":
      return form.namespace && group && name && `${form.namespace}:${group}:${form.type}/${name}`;
  }
}

/** Returns the namespace part of a resource, or an empty string if it has none. */
export const resourceNamespace = (resource: string): string => resource.slice(0, Math.max(0, resource.indexOf(":")));

/** Returns a warning if the resource names a namespace that does not exist. */
export function namespaceWarning(resource: string, namespaces: Namespace[]): string | undefined {
  const id = resourceNamespace(resource);
  // The list is empty only while it is loading, because the public namespace always exists.
  if (namespaces.length === 0) return undefined;
  if (id === "" || id.includes("*") || namespaces.some((it) => it.id === id)) return undefined;
  const isSimilar = (text: string) => text.toLowerCase() === id.toLowerCase();
  const intended = namespaces.find((it) => isSimilar(it.id) || isSimilar(it.name));
  return intended === undefined
    ? t("permissionUnknownNamespace", { id })
    : t("permissionNamespaceName", { name: id, id: intended.id });
}

/**
 * Returns the builder's fields for a denial, whose resource is a key, a namespace, a cluster area or `*`.
 * A denial that a node has read from a stored audit record can name a key as `namespace:group`.
 * Returns `undefined` if only an administrator can make the request.
 */
export function resourceForDenial({ resource }: Denial, namespaces: Namespace[]): ResourceForm | undefined {
  if (resource === "*") return { ...EMPTY_RESOURCE, type: "config" };
  const key = /^(?<namespace>[^:]+):(?<group>[^/]+):(?<type>config|naming|lock|ai)\/(?<name>.+)$/.exec(resource);
  if (key !== null) return { ...EMPTY_RESOURCE, ...key.groups };
  const [namespace = "", ...group] = resource.split(":");
  if (group.length > 0) return { ...EMPTY_RESOURCE, namespace, group: group.join(":") };
  if (namespaces.some((it) => it.id === resource)) return { ...EMPTY_RESOURCE, namespace };
  if (resource === "access") return undefined;
  const area = AREAS.find((it) => it === resource);
  return area === undefined ? { ...EMPTY_RESOURCE, namespace } : { ...EMPTY_RESOURCE, type: "cluster", area };
}
