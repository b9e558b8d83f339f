// The actions of a table row: buttons, and a menu for the rest.

import type { JSX } from "preact";
import { useId, useRef, useState } from "preact/hooks";

import { t } from "../i18n.ts";
import { Icon } from "./icon.tsx";

export interface RowAction {
  label: string;
  onSelect?: (event: MouseEvent) => void;
  /** Makes the action a link. */
  to?: string;
  isDanger?: boolean;
  isHidden?: boolean;
  /** Disables the action and explains why. */
  deniedReason?: string | undefined;
}

function ActionButton({ action, onDone }: { action: RowAction; onDone?: () => void }): JSX.Element {
  const { label, onSelect, to, isDanger, deniedReason } = action;
  const className = isDanger === true ? "quiet danger" : "quiet";
  const select = (event: MouseEvent) => {
    onDone?.();
    onSelect?.(event);
  };
  if (to !== undefined && deniedReason === undefined)
    return (
      <a class={className} href={to} onClick={select}>
        {label}
      </a>
    );
  return (
    <button type="button" class={className} disabled={deniedReason !== undefined} title={deniedReason} onClick={select}>
      {label}
    </button>
  );
}

/** Approximate height of a menu item, in pixels. */
const ITEM_HEIGHT = 34;

/** A menu in the browser's top layer, so that scrolling containers do not clip it. */
export function Menu({ label, actions }: { label: string; actions: readonly RowAction[] }): JSX.Element | null {
  const id = useId();
  const popover = useRef<HTMLDivElement>(null);
  const [position, setPosition] = useState<Record<string, string> | undefined>(undefined);
  const shown = actions.filter((it) => it.isHidden !== true);
  if (shown.length === 0) return null;
  const place = (button: HTMLElement) => {
    const { top, bottom, right } = button.getBoundingClientRect();
    const fitsBelow = bottom + (shown.length + 1) * ITEM_HEIGHT < innerHeight;
    const vertical = fitsBelow ? { top: `${bottom + 4}px` } : { bottom: `${innerHeight - top + 4}px` };
    setPosition({ ...vertical, "--right": `${innerWidth - right}px` });
  };
  return (
    <>
      <button
        type="button"
        class="quiet square"
        aria-label={label}
        popovertarget={id}
        onClick={(event) => place(event.currentTarget)}
      >
        <Icon name="more" />
      </button>
      <div
        id={id}
        class="popover-menu"
        popover="auto"
        ref={popover}
        style={position}
        onToggle={() => popover.current?.matches(":popover-open") || setPosition(undefined)}
      >
        {position !== undefined &&
          shown.map((it) => <ActionButton key={it.label} action={it} onDone={() => popover.current?.hidePopover()} />)}
      </div>
    </>
  );
}

interface RowActionsProps {
  /** Names the row for screen readers. */
  name: string;
  actions: readonly RowAction[];
  /** Number of actions shown as buttons. */
  inline?: number;
}

export function RowActions({ name, actions, inline = 1 }: RowActionsProps): JSX.Element {
  const shown = actions.filter((it) => it.isHidden !== true);
  return (
    <span class="row-actions">
      {shown.slice(0, inline).map((it) => (
        <ActionButton key={it.label} action={it} />
      ))}
      <Menu label={t("actionsFor", { name })} actions={shown.slice(inline)} />
    </span>
  );
}
