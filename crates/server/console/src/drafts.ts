// Unpublished edits. They are saved in sessionStorage, so they survive a reload but not closing the tab.

import { signal } from "@preact/signals";

import type { Config, ConfigKey, ConfigVersion } from "./api/configs.ts";
import { onSessionEvent } from "./session.ts";

const FIELDS = ["content", "type", "description", "tags"] as const;

export interface Draft extends ConfigVersion {
  /** MD5 of the live content when editing began. Empty for a new config. */
  base: string;
  /** The fields that the user edited. If absent, all fields count as edited. */
  changed?: (typeof FIELDS)[number][];
  /** Group and data ID of a config that does not exist yet. */
  to?: { group: string; id: string };
}

export function draftOf(live: Config): Draft {
  const { content, type, description, tags, application, encryptedDataKey, others, md5 } = live;
  return { content, type, description, tags, application, encryptedDataKey, others, base: md5 };
}

/** Returns the draft with `changed` set to the fields that differ from the live config. */
export const withChangedFields = (draft: Draft, live: Config | undefined): Draft => ({
  ...draft,
  changed: FIELDS.filter((name) => draft[name] !== live?.[name]),
});

/** Applies the edited fields on top of the live config, so that another user's changes to other fields are kept. */
export function rebaseDraft(live: Config | undefined, draft: Draft): Draft {
  if (live === undefined || draft.changed === undefined) return draft;
  const { base, changed } = draft;
  return { ...draftOf(live), ...Object.fromEntries(changed.map((name) => [name, draft[name]])), base, changed };
}

const PREFIX = "quorate.draft.";
/** Avoids saving a large content on every keystroke. */
const SAVE_DEBOUNCE_MS = 300;

function loadDrafts(): Record<string, Draft> {
  const found: Record<string, Draft> = {};
  try {
    for (const name of Object.keys(sessionStorage)) {
      const text = name.startsWith(PREFIX) ? sessionStorage.getItem(name) : null;
      if (text !== null) found[name.slice(PREFIX.length)] = JSON.parse(text) as Draft;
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
      sessionStorage.removeItem(PREFIX + key);
      if (draft !== undefined) sessionStorage.setItem(PREFIX + key, JSON.stringify(draft));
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
