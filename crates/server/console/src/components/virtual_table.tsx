// A long table of which only the rows in sight are drawn, and only their pages are fetched.

import type { ComponentChildren, JSX, TargetedKeyboardEvent } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { textOf } from "../api/client.ts";
import type { Found } from "../api/configs.ts";
import { isNarrow } from "../preferences.ts";
import { say } from "../i18n.ts";
import { Told } from "./field.tsx";
import { Shown } from "./load_state.tsx";

const PAGE = 100;
const HEIGHT = 34;
const HEIGHT_NARROW = 56;
/** Height of what stays above the rows. */
const HEAD = 30;
/** Drawn above and below what is in sight. */
const SPARE = 12;

export interface Column {
  label: string;
  /** What the list is sorted by when its head is clicked. */
  sort?: string;
  /** It begins with the largest. */
  isDescending?: boolean;
}

/** Rows that something can be done with together. */
export interface Picking<T> {
  nameOf: (item: T) => string;
  has: (item: T) => boolean;
  toggle: (item: T) => void;
  hasAll: boolean;
  toggleAll: () => void;
}

interface RowsProps<T> {
  /** What one row is of, as assistive programs hear it. */
  label: string;
  columns: readonly Column[];
  sort?: string;
  /** Sorted the other way round than it begins. */
  isReversed?: boolean;
  onSort?: (by: string) => void;
  picking?: Picking<T> | undefined;
  /** Another one is another list. */
  of: string;
  /** With a higher one the rows in sight are read again. */
  round: number;
  find: (page: number, size: number, signal: AbortSignal) => Promise<Found<T>>;
  /** The cells of a row; the first has the link. */
  row: (item: T) => JSX.Element[];
  onFound: (total: number) => void;
  empty: JSX.Element;
}

interface Loaded<T> {
  of: string;
  total: number | undefined;
  pages: Map<number, { round: number; items: T[] }>;
  error: unknown;
}

const ORDERS = ["ascending", "descending"] as const;

/** How far each list was scrolled, for who comes back to it. */
const left = new Map<string, { of: string; top: number }>();

export function Rows<T>(props: RowsProps<T>): JSX.Element {
  const { label, columns, sort, isReversed = false, onSort, picking, of, find, row, onFound, empty } = props;
  const place = useRef<HTMLDivElement>(null);
  const [loaded, setLoaded] = useState<Loaded<T>>({ of, total: undefined, pages: new Map(), error: undefined });
  const [sight, setSight] = useState({ first: 0, last: 40 });
  const [tries, setTries] = useState(0);
  const round = props.round + tries;
  const height = isNarrow.value ? HEIGHT_NARROW : HEIGHT;
  const isNew = loaded.of !== of;
  const first = isNew ? 0 : Math.floor(sight.first / PAGE);
  // Also of an empty list there is a page, which may be filled.
  const last = isNew ? 0 : Math.floor(Math.min(sight.last, Math.max(loaded.total ?? 0, 1) - 1) / PAGE);

  useEffect(() => {
    const control = new AbortController();
    const missing: number[] = [];
    for (let page = first; page <= last; page++) {
      if (isNew || loaded.pages.get(page)?.round !== round) missing.push(page);
    }
    // Who scrolls or types fast asks once, for where it ends.
    const timer = setTimeout(
      () => {
        for (const page of missing) {
          find(page, PAGE, control.signal).then(
            ({ total, items }) => {
              if (control.signal.aborted) return;
              setLoaded((before) => {
                const pages = new Map(before.of === of && before.total === total ? before.pages : []);
                return { of, total, pages: pages.set(page, { round, items }), error: undefined };
              });
              onFound(total);
            },
            (error: unknown) => {
              if (control.signal.aborted) return;
              setLoaded((before) =>
                before.of === of ? { ...before, error } : { of, total: undefined, pages: new Map(), error },
              );
            },
          );
        }
      },
      loaded.total === undefined ? 0 : 80,
    );
    return () => {
      clearTimeout(timer);
      control.abort();
    };
    // With another total the pages are others, and only the newest is there.
  }, [of, first, last, round, loaded.total]);

  useEffect(() => {
    if (place.current !== null) place.current.scrollTop = 0;
  }, [of]);

  const isEmpty = !loaded.total;
  useEffect(() => {
    const before = left.get(label);
    if (place.current !== null && before?.of === of) place.current.scrollTop = before.top;
  }, [isEmpty]);

  const look = () => {
    const { scrollTop = 0, clientHeight = 0 } = place.current ?? {};
    if (!isNew && !isEmpty) left.set(label, { of, top: scrollTop });
    const begin = Math.max(0, Math.floor(scrollTop / height) - SPARE);
    setSight({ first: begin, last: Math.ceil((scrollTop + clientHeight) / height) + SPARE });
  };
  useEffect(() => {
    look();
    addEventListener("resize", look);
    return () => removeEventListener("resize", look);
  }, [height, loaded.total]);

  if (loaded.total === undefined) {
    const again = () => setTries((it) => it + 1);
    const answer = { data: undefined, error: loaded.error, isLoading: true, again };
    return <Shown of={answer}>{() => null}</Shown>;
  }
  if (loaded.total === 0) return empty;
  const shown: JSX.Element[] = [];
  for (let at = sight.first; at < Math.min(sight.last, loaded.total); at++) {
    const item = loaded.pages.get(Math.floor(at / PAGE))?.items[at % PAGE];
    const cells = item === undefined ? columns.map((column) => <span key={column.label} />) : row(item);
    shown.push(
      <div key={at} class="row" role="row" aria-rowindex={at + 2} style={{ top: `${at * height}px` }}>
        {picking !== undefined && (
          <div class="pick" role="cell">
            {item !== undefined && (
              <Pick name={picking.nameOf(item)} isPicked={picking.has(item)} onToggle={() => picking.toggle(item)} />
            )}
          </div>
        )}
        {cells.map((cell, column) => (
          <div key={columns[column]?.label} role="cell" class={`cell c${column}`}>
            {cell}
          </div>
        ))}
      </div>,
    );
  }
  return (
    <div class="rows" role="table" aria-label={label} aria-rowcount={loaded.total + 1} data-busy={isNew || undefined}>
      {loaded.error !== undefined && (
        <p class="warning" role="alert">
          {textOf(loaded.error)}
        </p>
      )}
      <div class="scroll" role="presentation" ref={place} onScroll={look} onKeyDown={(event) => step(event, height)}>
        <div class="row head" role="row" aria-rowindex={1}>
          {picking !== undefined && (
            <div class="pick" role="columnheader">
              <Pick name={say("pickAll")} isPicked={picking.hasAll} onToggle={picking.toggleAll} />
            </div>
          )}
          {columns.map(({ label: name, sort: by, isDescending = false }, at) => (
            <div
              key={name}
              role="columnheader"
              class={`cell c${at}`}
              aria-sort={by !== undefined && by === sort ? ORDERS[Number(isDescending !== isReversed)] : undefined}
            >
              {by === undefined ? (
                name
              ) : (
                <button type="button" onClick={() => onSort?.(by)}>
                  {name}
                </button>
              )}
            </div>
          ))}
        </div>
        <div class="all" role="rowgroup" style={{ height: `${loaded.total * height}px` }}>
          {shown}
        </div>
      </div>
    </div>
  );
}

interface PickProps {
  name: string;
  isPicked: boolean;
  onToggle: () => void;
}

export function Pick({ name, isPicked, onToggle }: PickProps): JSX.Element {
  return <input type="checkbox" aria-label={name} checked={isPicked} onChange={onToggle} />;
}

/** The arrows go from row to row. */
function step(event: TargetedKeyboardEvent<HTMLDivElement>, height: number): void {
  const down = event.key === "ArrowDown" ? 1 : -1;
  if ((down < 0 && event.key !== "ArrowUp") || !(event.target instanceof HTMLElement)) return;
  const row = event.target.closest(".row");
  const next = down > 0 ? row?.nextElementSibling : row?.previousElementSibling;
  const link = next?.querySelector("a");
  if (link === undefined || link === null) return;
  event.preventDefault();
  link.focus({ preventScroll: true });
  const { top, bottom } = link.getBoundingClientRect();
  const sight = event.currentTarget.getBoundingClientRect();
  if (top < sight.top + HEAD) event.currentTarget.scrollTop -= height;
  else if (bottom > sight.bottom) event.currentTarget.scrollTop += height;
}

interface NoRowsProps {
  text: string;
  onClear?: (() => void) | undefined;
  children?: ComponentChildren;
}

/** Nothing is there, or nothing that fits. */
export function NoRows({ text, onClear, children }: NoRowsProps): JSX.Element {
  return (
    <Told text={onClear === undefined ? text : say("nothingFound")}>
      {onClear !== undefined && (
        <button type="button" class="button" onClick={onClear}>
          {say("clearFilter")}
        </button>
      )}
      {children}
    </Told>
  );
}
