// Change events, received by long polling. Only visible tabs poll, because each pending request occupies one of the few
// connections that a browser opens per host.

import { signal } from "@preact/signals";

import { requestJson, ApiError } from "./client.ts";
import type { Schemas } from "./schema.ts";

export type ServerEvents = Omit<Schemas["Events"], "next">;

/** Set after the first poll ends, so that data read afterward misses no change event. */
export const isEventFeedReady = signal(false);

const subscribers = new Set<(events: ServerEvents) => void>();

/** Subscribes to all events. Returns a function that unsubscribes. */
export function subscribe(subscriber: (events: ServerEvents) => void): () => void {
  subscribers.add(subscriber);
  return () => subscribers.delete(subscriber);
}

const [MIN_BACKOFF_MS, MAX_BACKOFF_MS] = [1000, 5000];

export const waitUntilVisible = (): Promise<void> =>
  new Promise((resolve) => {
    const check = () => {
      if (document.hidden) return;
      removeEventListener("visibilitychange", check, true);
      resolve();
    };
    addEventListener("visibilitychange", check, true);
    check();
  });

let isStarted = false;

/** Polls for events until the page is closed. Later calls do nothing. */
export async function pollEvents(): Promise<void> {
  if (isStarted) return;
  isStarted = true;
  let after: string | undefined;
  let backoffMs = MIN_BACKOFF_MS;
  let hasFailed = false;
  for (;;) {
    await waitUntilVisible();
    const controller = new AbortController();
    const { signal: stop } = controller;
    addEventListener("visibilitychange", () => document.hidden && controller.abort(), { capture: true, signal: stop });
    try {
      const response = await requestJson("GET", "/quorate/v1/events", { params: { after }, signal: stop });
      const { next, ...events } = response;
      after = next;
      backoffMs = MIN_BACKOFF_MS;
      // Page requests probably failed during the outage too, so refetch everything.
      if (hasFailed) events.again = ["configs", "services", "namespaces", "members", "access"];
      hasFailed = false;
      for (const notify of subscribers) notify(events);
    } catch (cause) {
      if (!stop.aborted) {
        hasFailed = true;
        // Render pages even if events are unavailable.
        isEventFeedReady.value = true;
        // A rejected cursor would fail every later poll too.
        if (cause instanceof ApiError && cause.status === 400) after = undefined;
        await new Promise((resolve) => setTimeout(resolve, backoffMs));
        backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS);
      }
    }
    controller.abort();
    isEventFeedReady.value = true;
  }
}
