// Who is logged in. The token is in the memory of the page alone: a reload asks for the password again.

import { signal } from "@preact/signals";

import { dropDrafts } from "./drafts.ts";
import { pick } from "./selection.ts";

export type Stage =
  /** It is not known yet whether the server wants a login. */
  | "unknown"
  /** Nobody has to log in. */
  | "open"
  /** Somebody has to, and has not done it, or his login has ended. */
  | "closed"
  | "in";

export const stage = signal<Stage>("unknown");
export const user = signal("");
let token = "";

/** Whose drafts are in this tab, also after a reload. */
const OWNER = "quorate.owner";

function owner(): string {
  try {
    return sessionStorage.getItem(OWNER) ?? "";
  } catch {
    return user.peek();
  }
}

function own(name: string): void {
  try {
    sessionStorage.setItem(OWNER, name);
  } catch {
    // Then drafts are not kept either.
  }
}

let waiting: (() => void)[] = [];

export const bearer = (): string => token;

/** Ends when somebody has logged in. */
export function untilLoggedIn(): Promise<void> {
  token = "";
  stage.value = "closed";
  return new Promise((resolve) => waiting.push(resolve));
}

export function enter(name: string, given: string): void {
  // What one person has written or picked is nothing for the next.
  if (owner() !== "" && owner() !== name) dropDrafts();
  if (user.peek() !== name) pick("", []);
  own(name);
  user.value = name;
  token = given;
  stage.value = "in";
  const resumed = waiting;
  waiting = [];
  for (const resume of resumed) resume();
}

export function leave(): void {
  dropDrafts();
  own("");
  token = "";
  waiting = [];
  user.value = "";
  stage.value = "closed";
}
