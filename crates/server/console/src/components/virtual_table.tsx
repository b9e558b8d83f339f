// A virtualized table that renders only the visible rows and fetches only their pages.

import type { ComponentChildren, JSX, TargetedKeyboardEvent } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { errorMessage } from "../api/client.ts";
import type { Page } from "../api/configs.ts";
import { isNarrow } from "../preferences.ts";
import { isNodeUnreachable } from "../status.ts";
import { t } from "../i18n.ts";
import { EmptyState } from "./states.tsx";
import type { IconName } from "./icon.tsx";
import { LoadState } from "./load_state.tsx";

const PAGE_SIZE = 100;
const HEIGHT = 40;
const HEIGHT_NARROW = 56;
/** Height of the sticky header, in pixels. */
const HEADER_HEIGHT = 36;
/** Extra rows rendered above and below the viewport. */
const OVERSCAN_ROWS = 12;

export interface Column {
  label: string;
  /** Sort key selected by clicking the column header. */
  sort?: string;
  /** Whether the column sorts in descending order by default. */
  isDescending?: boolean;
}

/** Row selection for bulk actions. */
export interface RowSelection<T> {
  nameOf: (item: T) => string;
  has: (item: T) => boolean;
  toggle: (item: T) => void;
  /** Number of selected rows. */
  count: number;
  toggleAll: () => void;
}

interface VirtualTableProps<T> {
  /** Accessible name of the table. */
  label: string;
  /** CSS class that sets the column widths. */
  class?: string;
  columns: readonly Column[];
  sort?: string;
  /** Whether the column's default sort direction is reversed. */
  isReversed?: boolean;
  onSort?: (by: string) => void;
  picking?: RowSelection<T> | undefined;
  /** Identifies the list. A new value resets the loaded pages and the scroll position. */
  listKey: string;
  /** Incrementing this refetches the visible rows. */
  generation: number;
  find: (page: number, size: number, signal: AbortSignal) => Promise<Page<T>>;
  /** Renders a row's cells. The first cell contains the row's link. */
  row: (item: T) => JSX.Element[];
  onFound: (total: number) => void;
  empty: JSX.Element;
}

interface Loaded<T> {
  listKey: string;
  total: number | undefined;
  pages: Map<number, { generation: number; items: T[] }>;
  error: unknown;
}

const ORDERS = ["ascending", "descending"] as const;

/** The scroll position of each table by label, restored when the user returns. */
const scrollPositions = new Map<string, { listKey: string; top: number }>();

export function VirtualTable<T>(props: VirtualTableProps<T>): JSX.Element {
  const { label, columns, sort, isReversed = false, onSort, picking, listKey, find, row, onFound, empty } = props;
  const scroller = useRef<HTMLDivElement>(null);
  const [loaded, setLoaded] = useState<Loaded<T>>({ listKey, total: undefined, pages: new Map(), error: undefined });
  const [viewport, setViewport] = useState({ first: 0, last: 40 });
  const [tries, setTries] = useState(0);
  const generation = props.generation + tries;
  const height = isNarrow.value ? HEIGHT_NARROW : HEIGHT;
  const isNew = loaded.listKey !== listKey;
  const first = isNew ? 0 : Math.floor(viewport.first / PAGE_SIZE);
  // Fetch page 0 even for an empty list, which may have gained rows.
  const last = isNew ? 0 : Math.floor(Math.min(viewport.last, Math.max(loaded.total ?? 0, 1) - 1) / PAGE_SIZE);

  useEffect(() => {
    const controller = new AbortController();
    const missing: number[] = [];
    for (let page = first; page <= last; page++) {
      if (isNew || loaded.pages.get(page)?.generation !== generation) missing.push(page);
    }
    // Debounce, so that fast scrolling or typing fetches only the final position.
    const timer = setTimeout(
      () => {
        for (const page of missing) {
          find(page, PAGE_SIZE, controller.signal).then(
            ({ total, items }) => {
              if (controller.signal.aborted) return;
              setLoaded((before) => {
                const pages = new Map(before.listKey === listKey && before.total === total ? before.pages : []);
                return { listKey, total, pages: pages.set(page, { generation, items }), error: undefined };
              });
              onFound(total);
            },
            (error: unknown) => {
              if (controller.signal.aborted) return;
              setLoaded((before) =>
                before.listKey === listKey
                  ? { ...before, error }
                  : { listKey, total: undefined, pages: new Map(), error },
              );
            },
          );
        }
      },
      loaded.total === undefined ? 0 : 80,
    );
    return () => {
      clearTimeout(timer);
      controller.abort();
    };
    // A new total shifts the rows and discards all other loaded pages, so they must be fetched again.
  }, [listKey, first, last, generation, loaded.total]);

  useEffect(() => {
    if (scroller.current !== null) scroller.current.scrollTop = 0;
  }, [listKey]);

  const isEmpty = !loaded.total;
  useEffect(() => {
    const before = scrollPositions.get(label);
    if (scroller.current !== null && before?.listKey === listKey) scroller.current.scrollTop = before.top;
  }, [isEmpty]);

  const updateViewport = () => {
    const { scrollTop = 0, clientHeight = 0 } = scroller.current ?? {};
    if (!isNew && !isEmpty) scrollPositions.set(label, { listKey, top: scrollTop });
    const begin = Math.max(0, Math.floor(scrollTop / height) - OVERSCAN_ROWS);
    setViewport({ first: begin, last: Math.ceil((scrollTop + clientHeight) / height) + OVERSCAN_ROWS });
  };
  useEffect(() => {
    updateViewport();
    addEventListener("resize", updateViewport);
    return () => removeEventListener("resize", updateViewport);
  }, [height, loaded.total]);

  if (loaded.total === undefined) {
    const refetch = () => setTries((it) => it + 1);
    const query = { data: undefined, error: loaded.error, isLoading: true, refetch };
    return <LoadState query={query}>{() => null}</LoadState>;
  }
  if (loaded.total === 0) return empty;
  const shown: JSX.Element[] = [];
  for (let index = viewport.first; index < Math.min(viewport.last, loaded.total); index++) {
    const item = loaded.pages.get(Math.floor(index / PAGE_SIZE))?.items[index % PAGE_SIZE];
    const cells = item === undefined ? columns.map((column) => <span key={column.label} />) : row(item);
    shown.push(
      <div key={index} class="row" role="row" aria-rowindex={index + 2} style={{ top: `${index * height}px` }}>
        {picking !== undefined && (
          <div class="select-cell" role="cell">
            {item !== undefined && (
              <RowCheckbox
                name={picking.nameOf(item)}
                isPicked={picking.has(item)}
                onToggle={() => picking.toggle(item)}
              />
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
    <div
      class={`rows ${props.class ?? ""}`}
      role="table"
      aria-label={label}
      aria-rowcount={loaded.total + 1}
      data-busy={isNew || undefined}
    >
      {loaded.error !== undefined && !isNodeUnreachable.value && (
        <p class="alert warn" role="alert">
          {errorMessage(loaded.error)}
        </p>
      )}
      <div
        class="scroll"
        role="presentation"
        ref={scroller}
        onScroll={updateViewport}
        onKeyDown={(event) => moveFocus(event, height)}
      >
        <div class="row head" role="row" aria-rowindex={1}>
          {picking !== undefined && (
            <div class="select-cell" role="columnheader">
              <RowCheckbox
                name={t("pickAll")}
                isPicked={picking.count === loaded.total}
                isPartial={picking.count > 0}
                onToggle={picking.toggleAll}
              />
            </div>
          )}
          {columns.map(({ label: name, sort: by, isDescending = false }, index) => (
            <div
              key={name}
              role="columnheader"
              class={`cell c${index}`}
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
        <div class="row-group" role="rowgroup" style={{ height: `${loaded.total * height}px` }}>
          {shown}
        </div>
      </div>
    </div>
  );
}

interface RowCheckboxProps {
  name: string;
  isPicked: boolean;
  /** Whether some of the rows that the checkbox stands for are selected. */
  isPartial?: boolean;
  onToggle: () => void;
}

export function RowCheckbox({ name, isPicked, isPartial = false, onToggle }: RowCheckboxProps): JSX.Element {
  // A click resets the property, and Preact would not set an unchanged value again.
  const mark = (input: HTMLInputElement | null) => {
    if (input !== null) input.indeterminate = isPartial && !isPicked;
  };
  return <input type="checkbox" aria-label={name} checked={isPicked} ref={mark} onChange={onToggle} />;
}

/** Moves the focus between rows with the up and down arrow keys. */
function moveFocus(event: TargetedKeyboardEvent<HTMLDivElement>, height: number): void {
  const down = event.key === "ArrowDown" ? 1 : -1;
  if ((down < 0 && event.key !== "ArrowUp") || !(event.target instanceof HTMLElement)) return;
  const row = event.target.closest(".row");
  const next = down > 0 ? row?.nextElementSibling : row?.previousElementSibling;
  const link = next?.querySelector("a");
  if (link === undefined || link === null) return;
  event.preventDefault();
  link.focus({ preventScroll: true });
  const { top, bottom } = link.getBoundingClientRect();
  const viewport = event.currentTarget.getBoundingClientRect();
  if (top < viewport.top + HEADER_HEIGHT) event.currentTarget.scrollTop -= height;
  else if (bottom > viewport.bottom) event.currentTarget.scrollTop += height;
}

interface NoRowsProps {
  icon?: IconName;
  title?: string;
  text: string;
  onClear?: (() => void) | undefined;
  children?: ComponentChildren;
}

/** The empty state of a table. If `onClear` is set, reports that no row matches the filter. */
export function NoRows({ icon, title, text, onClear, children }: NoRowsProps): JSX.Element {
  return (
    <EmptyState {...(onClear === undefined ? { icon, title, text } : { icon: "search", text: t("nothingFound") })}>
      {onClear !== undefined && (
        <button type="button" class="button" onClick={onClear}>
          {t("clearFilter")}
        </button>
      )}
      {children}
    </EmptyState>
  );
}
