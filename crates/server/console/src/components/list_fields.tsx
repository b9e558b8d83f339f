// Form fields whose values are lists.

import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";

import { t } from "../i18n.ts";
import { TextAreaField } from "./field.tsx";
import { Icon } from "./icon.tsx";

const toLines = (text: string): string[] =>
  text
    .split("\n")
    .map((it) => it.trim())
    .filter(Boolean);

interface LinesFieldProps {
  label: string;
  lines: readonly string[];
  hint?: string;
  error?: string | undefined;
  onChange: (lines: string[]) => void;
}

/** Edits strings, one per line. */
export function LinesField({ lines, onChange, ...props }: LinesFieldProps): JSX.Element {
  // The typed text also has the blank lines and spaces that the list drops.
  const [typed, setTyped] = useState("");
  const text = lines.join("\n");
  const edit = (edited: string) => {
    setTyped(edited);
    onChange(toLines(edited));
  };
  return (
    <TextAreaField
      {...props}
      value={toLines(typed).join("\n") === text ? typed : text}
      placeholder={t("onePerLine")}
      rows={2}
      onInput={edit}
    />
  );
}

export function AddButton({ label, onClick }: { label: string; onClick: () => void }): JSX.Element {
  return (
    <button type="button" class="button small" onClick={onClick}>
      <Icon name="plus" />
      {label}
    </button>
  );
}

interface ItemsFieldProps<T> {
  label: string;
  addLabel: string;
  items: readonly T[];
  newItem: T;
  hint?: string;
  onChange: (items: T[]) => void;
  /** Renders the fields of one item. */
  children: (item: T, replace: (item: T) => void) => ComponentChildren;
}

/** Edits items that each have several fields. */
export function ItemsField<T>(props: ItemsFieldProps<T>): JSX.Element {
  const { label, addLabel, items, newItem, hint, onChange, children } = props;
  return (
    <fieldset class="field items-field">
      <legend>{label}</legend>
      {hint !== undefined && <small>{hint}</small>}
      {items.map((item, index) => (
        <div key={`${index + 1}`} role="group" aria-label={`${label} ${index + 1}`}>
          <div class="stack">{children(item, (edited) => onChange(items.with(index, edited)))}</div>
          <button
            type="button"
            class="quiet square"
            aria-label={t("removeEntry", { n: index + 1 })}
            onClick={() => onChange(items.toSpliced(index, 1))}
          >
            <Icon name="close" />
          </button>
        </div>
      ))}
      <AddButton label={addLabel} onClick={() => onChange([...items, newItem])} />
    </fieldset>
  );
}
