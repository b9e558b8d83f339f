// What others do, told as it happens. Only a page that is looked at asks: each request that is held takes one of
// the few connections that a browser has for a server.

import { signal } from "@preact/signals";

import { ask, Trouble } from "./client.ts";

export interface News {
  configs: { namespace: string; group: string; dataId: string }[];
  services: { namespace: string; group: string; name: string }[];
  /** What is to be read anew as a whole. */
  again: ("configs" | "services" | "namespaces" | "members" | "access")[];
}

/** Whether what is read from now on is followed. */
export const isFollowing = signal(false);

const followers = new Set<(news: News) => void>();

/** Tells of all that happens, until it is ended. */
export function follow(told: (news: News) => void): () => void {
  followers.add(told);
  return () => followers.delete(told);
}

const [PAUSE_MS, LONGEST_PAUSE_MS] = [1000, 30_000];

const whenLookedAt = (): Promise<void> =>
  new Promise((resolve) => {
    const look = () => {
      if (document.hidden) return;
      removeEventListener("visibilitychange", look, true);
      resolve();
    };
    addEventListener("visibilitychange", look, true);
    look();
  });

let hasBegun = false;

/** Asks for what happens, for as long as the page is open. */
export async function followServer(): Promise<void> {
  if (hasBegun) return;
  hasBegun = true;
  let after: string | undefined;
  let pause = PAUSE_MS;
  let hasFailed = false;
  for (;;) {
    await whenLookedAt();
    const control = new AbortController();
    const { signal: stop } = control;
    addEventListener("visibilitychange", () => document.hidden && control.abort(), { capture: true, signal: stop });
    try {
      const told = await ask("GET", "/quorate/v1/events", { params: { after }, signal: stop });
      const { next, ...news } = told as News & { next: string };
      after = next;
      pause = PAUSE_MS;
      // What pages asked for meanwhile has failed as well.
      if (hasFailed) news.again = ["configs", "services", "namespaces", "members", "access"];
      hasFailed = false;
      for (const tell of followers) tell(news);
    } catch (why) {
      if (!stop.aborted) {
        hasFailed = true;
        // Nobody waits for a page because news cannot be had.
        isFollowing.value = true;
        // A node of another release does not read what this one has said.
        if (why instanceof Trouble && why.status === 400) after = undefined;
        await new Promise((resolve) => setTimeout(resolve, pause));
        pause = Math.min(2 * pause, LONGEST_PAUSE_MS);
      }
    }
    control.abort();
    isFollowing.value = true;
  }
}
