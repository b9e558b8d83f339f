// Displays and edits key-value pairs. Values that the user does not edit are kept exactly, including line breaks.

import type { JSX } from "preact";

import { t } from "../i18n.ts";
import { findInvalidRow, type KeyValueRow } from "../key_values.ts";
import { Icon } from "./icon.tsx";

export function KeyValueTags({ entries }: { entries: Record<string, string> }): JSX.Element {
  return (
    <>
      {Object.entries(entries).map(([key, value]) => (
        <span key={key} class="tag key-value" title={`${key}=${value}`}>
          {key}={value}
        </span>
      ))}
    </>
  );
}

interface KeyValueEditorProps {
  label: string;
  rows: KeyValueRow[];
  hint?: string;
  error?: string | undefined;
  /** The stored keys that cannot be renamed or removed. */
  fixedKeys?: readonly string[];
  onChange: (rows: KeyValueRow[]) => void;
}

export function KeyValueEditor(props: KeyValueEditorProps): JSX.Element {
  const { label, rows, hint, fixedKeys = [], onChange } = props;
  const invalid = findInvalidRow(rows);
  const error = invalid >= 0 ? t("invalidEntry", { n: invalid + 1 }) : props.error;
  const isFixed = ({ storedKey }: KeyValueRow) => storedKey !== undefined && fixedKeys.includes(storedKey);
  const renderRow = (row: KeyValueRow, index: number) => (
    <div key={index} class="key-value-row">
      <input
        aria-label={t("entryKeyNumber", { n: index + 1 })}
        aria-invalid={index === invalid}
        placeholder={t("entryKey")}
        spellcheck={false}
        readOnly={isFixed(row)}
        value={row.key}
        onInput={(event) => onChange(rows.with(index, { ...row, key: event.currentTarget.value.trim() }))}
      />
      <textarea
        aria-label={t("entryValueNumber", { n: index + 1 })}
        placeholder={t("entryValue")}
        rows={1}
        spellcheck={false}
        value={row.value}
        onInput={(event) => onChange(rows.with(index, { ...row, value: event.currentTarget.value }))}
      />
      <button
        type="button"
        class="quiet square"
        aria-label={t("removeEntry", { n: index + 1 })}
        disabled={isFixed(row)}
        onClick={() => onChange(rows.toSpliced(index, 1))}
      >
        <Icon name="close" />
      </button>
    </div>
  );
  return (
    <fieldset class="field key-value-editor">
      <legend>{label}</legend>
      {rows.map(renderRow)}
      {error !== undefined && <small class="error">{error}</small>}
      <button type="button" class="button small" onClick={() => onChange([...rows, { key: "", value: "" }])}>
        <Icon name="plus" />
        {t("addEntry")}
      </button>
      {hint !== undefined && <small>{hint}</small>}
    </fieldset>
  );
}
