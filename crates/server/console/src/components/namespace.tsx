// The list of namespaces, and the name and color that identify each one.

import { signal } from "@preact/signals";
import type { JSX } from "preact";

import { listNamespaces, type Namespace } from "../api/server.ts";
import { t } from "../i18n.ts";
import { me } from "../permissions.ts";
import { PUBLIC } from "../router.ts";

export const cachedNamespaces = signal<Namespace[]>([]);

/** Refetches the namespace list. */
export function refreshNamespaces(): void {
  // A user who cannot list namespaces still sees the current one.
  listNamespaces().then(
    (all) => (cachedNamespaces.value = all),
    () => undefined,
  );
}

/** Cyan to purple. Red, amber and green are reserved for health. */
const HUES = [190, 265, 215, 295, 240];

/** Derives a stable hue from a namespace ID. The public namespace has none and is gray. */
export function hue(id: string): number | undefined {
  if (id === PUBLIC) return undefined;
  let hash = 7;
  for (const char of id) hash = (hash * 31 + (char.codePointAt(0) ?? 0)) % 3593;
  return HUES[hash % HUES.length];
}

export const titleOf = ({ id, name }: Pick<Namespace, "id" | "name">): string => (name === id ? id : `${name} (${id})`);

/** Returns the display name of a namespace, or its ID if the name is unknown. */
export const namespaceName = (id: string): string => cachedNamespaces.value.find((it) => it.id === id)?.name || id;

/** Returns "name (ID)". Names are not unique, so confirmations show both. */
export const namespaceTitle = (id: string): string => titleOf({ id, name: namespaceName(id) });

/** Returns whether a namespace is known not to have been created. Clients can use any ID. */
export function isUncreated(id: string): boolean {
  // The list omits the namespaces in which the user has no permission, and is empty while it loads.
  const all = cachedNamespaces.value;
  const isVisible =
    me.value?.isAdmin === true || me.value?.mode !== "enforce" || Object.hasOwn(me.value.namespaces, id);
  return all.length > 0 && !all.some((it) => it.id === id) && (isVisible || namespaceIdHint(id) !== undefined);
}

/** Names the intended ID, if `id` is a display name or differs from an ID only in case. */
export function namespaceIdHint(id: string): string | undefined {
  const find = (field: "id" | "name") =>
    cachedNamespaces.value.find((it) => it[field].toLowerCase() === id.toLowerCase());
  const [byId, byName] = [find("id"), find("name")];
  if (byId !== undefined) return t("namespaceWrongCase", { id: byId.id });
  return byName && t("namespaceIsDisplayName", { name: id, id: byName.id });
}

export const uncreatedHint = (id: string): string => namespaceIdHint(id) ?? t("namespaceUncreatedHint");

export function NamespaceLabel({ id, hasId = false }: { id: string; hasId?: boolean }): JSX.Element {
  const name = hasId ? namespaceTitle(id) : namespaceName(id);
  return (
    <span class="namespace-label" title={isUncreated(id) ? uncreatedHint(id) : id} style={{ "--hue": hue(id) }}>
      <span class="swatch" />
      {isUncreated(id) ? t("namespaceUncreated", { id }) : name}
    </span>
  );
}

export function NamespaceLabels({ ids }: { ids: string[] }): JSX.Element {
  return (
    <span class="inline">
      {ids.map((id) => (
        <NamespaceLabel key={id} id={id} />
      ))}
    </span>
  );
}
