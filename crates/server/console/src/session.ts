// The login session. The token is held only in memory, so a reload requires a new login.

import { signal } from "@preact/signals";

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
let token = "";

/** Storage key for the user who owns this tab's drafts. It survives a reload. */
const OWNER_KEY = "quorate.owner";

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

export const bearerToken = (): string => token;

/** Discards the token, shows the login form, and resolves after the next login. */
export function waitForLogin(): Promise<void> {
  token = "";
  stage.value = "closed";
  return new Promise((resolve) => waiting.push(resolve));
}

export function startSession(name: string, accessToken: string): void {
  // A user must not inherit the previous user's drafts or selection.
  if (draftOwner() !== "" && draftOwner() !== name) emit("draftsOrphaned");
  if (user.peek() !== name) emit("newUser");
  setDraftOwner(name);
  user.value = name;
  token = accessToken;
  stage.value = "in";
  const resumed = waiting;
  waiting = [];
  for (const resume of resumed) resume();
}

export function endSession(): void {
  emit("draftsOrphaned");
  setDraftOwner("");
  token = "";
  waiting = [];
  user.value = "";
  stage.value = "closed";
}
