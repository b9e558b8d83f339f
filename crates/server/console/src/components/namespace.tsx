// The list of namespaces, and the name and color that identify each one.

import { signal } from "@preact/signals";
import type { JSX } from "preact";

import { listNamespaces, type Namespace } from "../api/server.ts";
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

export function NamespaceLabel({ id, hasId = false }: { id: string; hasId?: boolean }): JSX.Element {
  return (
    <span class="namespace-label" title={id} style={{ "--hue": hue(id) }}>
      <span class="swatch" />
      {hasId ? namespaceTitle(id) : namespaceName(id)}
    </span>
  );
}
