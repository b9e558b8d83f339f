// This tab's view of the login session. The session itself is in a cookie that scripts cannot read.

import { signal } from "@preact/signals";

import { PREFIX } from "./base_path.ts";

export type Stage =
  /** The server has not yet reported whether login is required. */
  | "unknown"
  /** Login is not required. */
  | "open"
  /** Login is required, and the user has not logged in or the session has expired. */
  | "closed"
  | "in";

export const stage = signal<Stage>("unknown");
export const user = signal("");

/** Storage key for the user who owns this tab's drafts. It survives a reload. */
const OWNER_KEY = `quorate.owner${PREFIX}`;

function draftOwner(): string {
  try {
    return sessionStorage.getItem(OWNER_KEY) ?? "";
  } catch {
    return user.peek();
  }
}

function setDraftOwner(name: string): void {
  try {
    sessionStorage.setItem(OWNER_KEY, name);
  } catch {
    // Storage is unavailable, so no drafts survive a reload either.
  }
}

/** `newUser`: a different user logged in. `draftsOrphaned`: the drafts' owner logged out or was replaced. */
type SessionEvent = "newUser" | "draftsOrphaned";

const listeners: Record<SessionEvent, (() => void)[]> = { newUser: [], draftsOrphaned: [] };

/** Registers a listener, which runs synchronously before `user` changes. */
export function onSessionEvent(event: SessionEvent, listener: () => void): void {
  listeners[event].push(listener);
}

function emit(event: SessionEvent): void {
  for (const listener of listeners[event]) listener();
}

let waiting: (() => void)[] = [];

const counts = { logins: 0, logouts: 0 };

/** Returns how often a session has started and ended in this tab, so that a caller can detect a concurrent change. */
export const sessionCounts = (): typeof counts => ({ ...counts });

/** Shows the login form, and resolves after the next login. */
export function waitForLogin(): Promise<void> {
  stage.value = "closed";
  return new Promise((resolve) => waiting.push(resolve));
}

export function startSession(name: string): void {
  // A user must not inherit the previous user's drafts or selection.
  if (draftOwner() !== "" && draftOwner() !== name) emit("draftsOrphaned");
  if (user.peek() !== name) emit("newUser");
  setDraftOwner(name);
  user.value = name;
  counts.logins++;
  stage.value = "in";
  const resumed = waiting;
  waiting = [];
  for (const resume of resumed) resume();
}

/** Shows the login page after a logout in another tab. The drafts are kept for the same user. */
export function hideSession(): void {
  counts.logouts++;
  user.value = "";
  stage.value = "closed";
}

/** Discards the drafts and shows the login page. */
export function endSession(): void {
  emit("draftsOrphaned");
  setDraftOwner("");
  hideSession();
}
