// The kinds of data that are stored as configs, and the reports of what an operation left out.

import { signal } from "@preact/signals";
import type { Schemas } from "./schema.ts";

export type ConfigKind = Schemas["ConfigKind"];

/** The console pages of each kind that belongs to the AI registry. */
export const REGISTRY_PAGES = {
  ordinary: undefined,
  rules: undefined,
  migration: undefined,
  mcp: { list: "mcp-servers", detail: "mcp-server" },
  agent: { list: "agents", detail: "agent" },
} as const satisfies Record<ConfigKind, unknown>;

const kindsWhere = (isRegistry: boolean): string =>
  Object.entries(REGISTRY_PAGES)
    .flatMap(([kind, pages]) => ((pages !== undefined) === isRegistry ? [kind] : []))
    .join(",");

/** Values of the `kind` parameter of the config and history lists. */
export const [ONLY_REGISTRY, WITHOUT_REGISTRY] = [kindsWhere(true), kindsWhere(false)];

export type Omission = Schemas["Omission"];

/** The omissions of the last write, until the user dismisses them. */
export const lastOmissions = signal<Omission[]>([]);

/** Records the omissions in the response to a write. */
export function noteOmissions(omissions: Omission[] = []): void {
  lastOmissions.value = omissions;
}
