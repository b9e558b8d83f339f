// Hooks that fetch data from the server and track loading and error state.

import { useEffect, useRef, useState } from "preact/hooks";

import type { ConfigKey } from "../api/configs.ts";
import type { CursorPage } from "../api/history.ts";
import { subscribe, type ServerEvents } from "../api/events.ts";
import { showError } from "../components/toast.tsx";

export interface Query<T> {
  /** The latest result. It is retained during a refetch and after a failed refetch. */
  data: T | undefined;
  error: unknown;
  isLoading: boolean;
  refetch: () => void;
}

/** Fetches on mount and whenever `deps` change. Responses to superseded requests are ignored. */
export function useQuery<T>(fetcher: (signal: AbortSignal) => Promise<T>, deps: readonly unknown[]): Query<T> {
  const [generation, setGeneration] = useState(0);
  const [state, setState] = useState<{ data?: T; error?: unknown; isLoading: boolean }>({ isLoading: true });
  const previousDeps = useRef(deps);
  useEffect(() => {
    const controller = new AbortController();
    const isSame = previousDeps.current.every((value, index) => value === deps[index]);
    previousDeps.current = deps;
    setState((before) => (isSame ? { ...before, isLoading: true } : { isLoading: true }));
    fetcher(controller.signal).then(
      (data) => {
        if (!controller.signal.aborted) setState({ data, isLoading: false });
      },
      (error: unknown) => {
        if (!controller.signal.aborted) setState((before) => ({ ...before, error, isLoading: false }));
      },
    );
    return () => controller.abort();
  }, [...deps, generation]);
  const { data, error, isLoading } = state;
  return { data, error, isLoading, refetch: () => setGeneration((it) => it + 1) };
}

/** Refetches every `ms` milliseconds while the tab is visible and `isEnabled` is true. */
export function usePolling<T>(ms: number, query: Query<T>, isEnabled = true): void {
  const latest = useRef(query);
  latest.current = query;
  useEffect(() => {
    if (!isEnabled) return undefined;
    const timer = setInterval(() => {
      if (!document.hidden && !latest.current.isLoading) latest.current.refetch();
    }, ms);
    return () => clearInterval(timer);
  }, [ms, isEnabled]);
}

/** Returns whether an event refers to this config. */
export const isEventFor = (event: ServerEvents["configs"][number], { namespace, group, id }: ConfigKey): boolean =>
  event.dataId === id && event.group === group && event.namespace === namespace;

/** Limits the refetch rate on a busy cluster. */
const MIN_REFETCH_INTERVAL_MS = 600;

/** Calls `refetch` after each server event that `isRelevant` accepts, at a limited rate. */
export function useServerEvents(
  refetch: () => void,
  isRelevant: (events: ServerEvents) => boolean,
  minIntervalMs = MIN_REFETCH_INTERVAL_MS,
): void {
  const latest = useRef({ refetch, isRelevant });
  latest.current = { refetch, isRelevant };
  useEffect(() => {
    let [timer, last] = [0, 0];
    const run = () => {
      [timer, last] = [0, Date.now()];
      latest.current.refetch();
    };
    const unsubscribe = subscribe((events) => {
      if (timer !== 0 || !latest.current.isRelevant(events)) return;
      timer = window.setTimeout(run, Math.max(0, last + minIntervalMs - Date.now()));
    });
    return () => {
      unsubscribe();
      clearTimeout(timer);
    };
  }, []);
}

/** A page can be empty before the end, so pages are fetched until this many items are loaded. */
const MIN_ITEMS = 20;

export interface PagedQuery<T> extends Query<T[]> {
  /** Fetches the next page. `undefined` after the last page. */
  more: (() => void) | undefined;
}

/**
 * Fetches a list page by page. A refetch reloads only the first page and prepends the new items.
 *
 * @param id returns an item's identity, used to merge a refetched page with the loaded items
 * @param isResult returns false for an item that only describes its page, and so does not fill the list
 */
export function usePagedQuery<T>(
  fetcher: (after: string | undefined, signal: AbortSignal) => Promise<CursorPage<T>>,
  id: (item: T) => unknown,
  deps: readonly unknown[],
  isResult: (item: T) => boolean = () => true,
): PagedQuery<T> {
  const [list, setList] = useState<{ deps: readonly unknown[]; items?: T[]; next: string | null; error?: unknown }>({
    deps,
    next: null,
  });
  const [request, setRequest] = useState<{ after?: string }>({});
  const [isLoading, setLoading] = useState(true);
  const isSame = list.deps.every((value, index) => value === deps[index]);
  useEffect(() => {
    const controller = new AbortController();
    const after = isSame ? request.after : undefined;
    setLoading(true);
    fetcher(after, controller.signal).then(
      ({ items, next }) => {
        if (controller.signal.aborted) return;
        setLoading(false);
        setList((before) => {
          const loadedItems = isSame ? (before.items ?? []) : [];
          if (after !== undefined) return { deps, items: [...loadedItems, ...items], next };
          const last = loadedItems.findLastIndex((item) => items.some((it) => id(it) === id(item)));
          // Without an overlap, items may be missing in between, so discard the loaded items.
          if (last < 0) return { deps, items, next };
          const older = loadedItems.slice(last + 1);
          return { deps, items: [...items, ...older], next: older.length === 0 ? next : before.next };
        });
      },
      (error: unknown) => {
        if (controller.signal.aborted) return;
        setLoading(false);
        setList((before) => (isSame ? { ...before, error } : { deps, next: null, error }));
      },
    );
    return () => controller.abort();
  }, [...deps, request]);
  const { items, next, error } = isSame ? list : { items: undefined, next: null, error: undefined };
  const more = next === null ? undefined : () => setRequest({ after: next });
  const needsMore = more !== undefined && error === undefined && (items?.filter(isResult).length ?? 0) < MIN_ITEMS;
  useEffect(() => {
    if (needsMore && !isLoading) more();
  }, [needsMore, isLoading]);
  const data = needsMore && items?.length === 0 ? undefined : items;
  return { data, error, isLoading: isLoading || needsMore, more, refetch: () => setRequest({}) };
}

export interface SerialActions {
  isBusy: boolean;
  /** Runs the action for a click. The action must refetch the list. */
  act: (event: MouseEvent, what: () => Promise<void>) => void;
}

/** Ignores clicks until the previous action has finished and the list has reloaded, because rows can move. */
export function useSerialActions<T>(list: Query<T>): SerialActions {
  const [isActing, setActing] = useState(false);
  const [outdated, setOutdated] = useState<T | undefined>(undefined);
  const latest = useRef(list);
  latest.current = list;
  const isBusy = isActing || (outdated !== undefined && outdated === list.data && list.error === undefined);
  const act: SerialActions["act"] = (event, what) => {
    // The second click of a double click would undo the first or hit another row.
    if (isBusy || event.detail > 1) return;
    setActing(true);
    what()
      .then(() => setOutdated(() => latest.current.data), showError)
      .finally(() => setActing(false));
  };
  return { isBusy, act };
}
