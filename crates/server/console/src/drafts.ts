// Unpublished edits. They are saved in sessionStorage, so they survive a reload but not closing the tab.

import { signal } from "@preact/signals";

import type { ConfigKey, ConfigVersion } from "./api/configs.ts";
import { PREFIX } from "./base_path.ts";
import { onSessionEvent } from "./session.ts";

const FIELDS = ["content", "type", "description", "tags", "application"] as const;

export interface Draft extends ConfigVersion {
  /** The version that the edits are based on. Absent for a new config. */
  origin?: ConfigVersion | undefined;
  /** Set once the draft has been edited after a merge that discarded another user's changes. */
  isOverwriting?: boolean;
  /** Set if the user chose the type `text` instead of the format of the data ID's extension. */
  isTextChosen?: boolean | undefined;
  /** Group and data ID of a config that does not exist yet. */
  to?: { group: string; id: string };
}

export const EMPTY_VERSION: ConfigVersion = {
  content: "",
  type: "text",
  description: "",
  tags: "",
  application: "",
  encryptedDataKey: "",
  others: { use: "", effect: "", schema: "" },
};

export function versionOf(source: ConfigVersion): ConfigVersion {
  const { content, type, description, tags, application, encryptedDataKey, others } = source;
  return { content, type, description, tags, application, encryptedDataKey, others };
}

export const draftOf = (live: ConfigVersion): Draft => ({ ...versionOf(live), origin: versionOf(live) });

export const isSameVersion = (a: ConfigVersion | undefined, b: ConfigVersion | undefined): boolean =>
  FIELDS.every((name) => a?.[name] === b?.[name]);

/** Updates the fields that need no merge: those that the user did not edit, or set to the current value. */
export function fastForward(draft: Draft, live: ConfigVersion | undefined): Draft {
  const { origin } = draft;
  if (live === undefined || origin === undefined) return draft;
  const names = FIELDS.filter((name) => draft[name] === origin[name] || draft[name] === live[name]);
  const current = {
    ...Object.fromEntries(names.map((name) => [name, live[name]])),
    ...(names.includes("content") && { encryptedDataKey: live.encryptedDataKey }),
    others: live.others,
  };
  return { ...draft, ...current, origin: { ...origin, ...current } };
}

/** Returns the draft, or `undefined` if it has no edits. */
export const ifEdited = (draft: Draft): Draft | undefined =>
  isSameVersion(draft, draft.origin) && draft.isTextChosen !== true ? undefined : draft;

/** Clusters under different path prefixes of one origin share the storage. */
const KEY_PREFIX = `quorate${PREFIX}.draft.`;
/** Avoids saving a large content on every keystroke. */
const SAVE_DEBOUNCE_MS = 300;

function loadDrafts(): Record<string, Draft> {
  const found: Record<string, Draft> = {};
  try {
    for (const name of Object.keys(sessionStorage)) {
      const text = name.startsWith(KEY_PREFIX) ? sessionStorage.getItem(name) : null;
      if (text !== null) found[name.slice(KEY_PREFIX.length)] = JSON.parse(text) as Draft;
    }
  } catch {
    // Storage is unavailable or a saved draft is malformed.
  }
  return found;
}

/** All drafts, by `draftKey`. */
export const drafts = signal(loadDrafts());

const dirtyKeys = new Set<string>();
/** Drafts that could not be saved, which a reload would lose. */
const unsavedKeys = new Set<string>();
let timer = 0;

function saveDrafts(): void {
  for (const key of dirtyKeys) {
    const draft = drafts.peek()[key];
    try {
      unsavedKeys.delete(key);
      // Remove the old copy first, so that it is not restored if the new one exceeds the quota.
      sessionStorage.removeItem(KEY_PREFIX + key);
      if (draft !== undefined) sessionStorage.setItem(KEY_PREFIX + key, JSON.stringify(draft));
    } catch {
      // The quota is exceeded or storage is disabled. The draft remains in memory.
      if (draft !== undefined) unsavedKeys.add(key);
    }
  }
  dirtyKeys.clear();
}
addEventListener("pagehide", saveDrafts);
addEventListener("beforeunload", (event) => {
  saveDrafts();
  if (unsavedKeys.size > 0) event.preventDefault();
});

export const draftKey = (namespace: string, group: string, id: string): string =>
  [namespace, group, id].map(encodeURIComponent).join("/");

export const configDraftKey = ({ namespace, group, id }: ConfigKey): string => draftKey(namespace, group, id);

export const draftNamespace = (key: string): string => decodeURIComponent(key.split("/")[0] ?? "");

/** Returns the config that a draft belongs to, or `undefined` for a new config without a data ID. */
export function draftTarget(key: string, { to }: Draft): ConfigKey | undefined {
  const [namespace = "", group = "", id = ""] = key.split("/").map(decodeURIComponent);
  if (group !== "") return { namespace, group, id };
  return to === undefined || to.id === "" ? undefined : { namespace, ...to };
}

/** Returns the draft key for a new config with this name. If `id` is empty, the namespace's last such draft matches. */
export function newDraftKey(namespace: string, group: string, id: string): string {
  const matches = ([key, { to }]: [string, Draft]) =>
    key.startsWith(draftKey(namespace, "", "")) && (id === "" || (to?.id === id && to.group === group));
  return Object.entries(drafts.peek()).findLast(matches)?.[0] ?? draftKey(namespace, "", `${group}/${id}`);
}

export function setDraft(key: string, draft: Draft | undefined): void {
  const { [key]: _, ...others } = drafts.peek();
  drafts.value = draft === undefined ? others : { ...others, [key]: draft };
  dirtyKeys.add(key);
  clearTimeout(timer);
  timer = window.setTimeout(saveDrafts, SAVE_DEBOUNCE_MS);
}

function clearDrafts(): void {
  for (const key of Object.keys(drafts.peek())) setDraft(key, undefined);
  saveDrafts();
}

onSessionEvent("draftsOrphaned", clearDrafts);
