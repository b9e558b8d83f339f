// What a page has asked the server, and how far that is.

import { useEffect, useRef, useState } from "preact/hooks";

import type { Key } from "../api/configs.ts";
import type { Batch } from "../api/history.ts";
import { follow, type News } from "../api/events.ts";
import { complain } from "../components/load_state.tsx";

export interface Answer<T> {
  /** The newest that came; it stays while the next is on its way, and when that fails. */
  data: T | undefined;
  error: unknown;
  isLoading: boolean;
  again: () => void;
}

/** Asks when the page opens and whenever one of `of` changes. An answer that is too late is dropped. */
export function useAnswer<T>(ask: (signal: AbortSignal) => Promise<T>, of: readonly unknown[]): Answer<T> {
  const [round, setRound] = useState(0);
  const [answer, setAnswer] = useState<{ data?: T; error?: unknown; isLoading: boolean }>({ isLoading: true });
  const about = useRef(of);
  useEffect(() => {
    const control = new AbortController();
    const isSame = about.current.every((value, at) => value === of[at]);
    about.current = of;
    setAnswer((before) => (isSame ? { ...before, isLoading: true } : { isLoading: true }));
    ask(control.signal).then(
      (data) => {
        if (!control.signal.aborted) setAnswer({ data, isLoading: false });
      },
      (error: unknown) => {
        if (!control.signal.aborted) setAnswer((before) => ({ ...before, error, isLoading: false }));
      },
    );
    return () => control.abort();
  }, [...of, round]);
  const { data, error, isLoading } = answer;
  return { data, error, isLoading, again: () => setRound((it) => it + 1) };
}

/** Asks again every so often while the page is looked at, unless it is not wanted. */
export function useEvery<T>(ms: number, answer: Answer<T>, isWanted = true): void {
  const latest = useRef(answer);
  latest.current = answer;
  useEffect(() => {
    if (!isWanted) return undefined;
    const timer = setInterval(() => {
      if (!document.hidden && !latest.current.isLoading) latest.current.again();
    }, ms);
    return () => clearInterval(timer);
  }, [ms, isWanted]);
}

/** Whether what happened to a configuration happened to this one. */
export const isOf = (happened: News["configs"][number], { namespace, group, id }: Key): boolean =>
  happened.dataId === id && happened.group === group && happened.namespace === namespace;

/** Others may be busy: a list is not asked for more often. */
const NEWS_EVERY_MS = 600;

/** Asks again as soon as something happens that concerns the page. */
export function useNews(again: () => void, concerns: (news: News) => boolean): void {
  const latest = useRef({ again, concerns });
  latest.current = { again, concerns };
  useEffect(() => {
    let [timer, last] = [0, 0];
    const act = () => {
      [timer, last] = [0, Date.now()];
      latest.current.again();
    };
    const end = follow((news) => {
      if (timer !== 0 || !latest.current.concerns(news)) return;
      timer = window.setTimeout(act, Math.max(0, last + NEWS_EVERY_MS - Date.now()));
    });
    return () => {
      end();
      clearTimeout(timer);
    };
  }, []);
}

/** A part may be empty although more follows: it is asked for until there is something to look at. */
const LEAST = 20;

export interface Batches<T> extends Answer<T[]> {
  /** Asks for what follows; absent at the end. */
  more: (() => void) | undefined;
}

/**
 * A list that is fetched in parts, each once. Asked again it puts in front what is new.
 *
 * @param id by which an item is known again
 */
export function useBatches<T>(
  ask: (after: string | undefined, signal: AbortSignal) => Promise<Batch<T>>,
  id: (item: T) => unknown,
  of: readonly unknown[],
): Batches<T> {
  const [list, setList] = useState<{ of: readonly unknown[]; items?: T[]; next: string | null; error?: unknown }>({
    of,
    next: null,
  });
  const [wanted, want] = useState<{ after?: string }>({});
  const [isLoading, setLoading] = useState(true);
  const isSame = list.of.every((value, at) => value === of[at]);
  useEffect(() => {
    const control = new AbortController();
    const after = isSame ? wanted.after : undefined;
    setLoading(true);
    ask(after, control.signal).then(
      ({ items, next }) => {
        if (control.signal.aborted) return;
        setLoading(false);
        setList((before) => {
          const known = isSame ? (before.items ?? []) : [];
          if (after !== undefined) return { of, items: [...known, ...items], next };
          const last = known.findLastIndex((item) => items.some((it) => id(it) === id(item)));
          // Where nothing is known again there may be more between them.
          if (last < 0) return { of, items, next };
          const older = known.slice(last + 1);
          return { of, items: [...items, ...older], next: older.length === 0 ? next : before.next };
        });
      },
      (error: unknown) => {
        if (control.signal.aborted) return;
        setLoading(false);
        setList((before) => (isSame ? { ...before, error } : { of, next: null, error }));
      },
    );
    return () => control.abort();
  }, [...of, wanted]);
  const { items, next, error } = isSame ? list : { items: undefined, next: null, error: undefined };
  const more = next === null ? undefined : () => want({ after: next });
  const goesOn = more !== undefined && error === undefined && (items?.length ?? 0) < LEAST;
  useEffect(() => {
    if (goesOn && !isLoading) more();
  }, [goesOn, isLoading]);
  const data = goesOn && items?.length === 0 ? undefined : items;
  return { data, error, isLoading: isLoading || goesOn, more, again: () => want({}) };
}

export interface Turns {
  isBusy: boolean;
  /** Does what a click asks for, which also has to ask for the list again. */
  act: (event: MouseEvent, what: () => Promise<void>) => void;
}

/** One thing after the other: rows move, so that a click waits for the list after the last one. */
export function useTurns<T>(list: Answer<T>): Turns {
  const [isActing, setActing] = useState(false);
  const [outdated, setOutdated] = useState<T | undefined>(undefined);
  const latest = useRef(list);
  latest.current = list;
  const isBusy = isActing || (outdated !== undefined && outdated === list.data && list.error === undefined);
  const act: Turns["act"] = (event, what) => {
    // The second half of a double click would take the first back, or hit the next row.
    if (isBusy || event.detail > 1) return;
    setActing(true);
    what()
      .then(() => setOutdated(() => latest.current.data), complain)
      .finally(() => setActing(false));
  };
  return { isBusy, act };
}
