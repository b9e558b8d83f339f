// A table with translated column headings.

import type { ComponentChildren, JSX } from "preact";

import { type MessageKey, t } from "../i18n.ts";

interface TableProps {
  label: string;
  columns: readonly MessageKey[];
  class?: string;
  /** The rows. */
  children: ComponentChildren;
}

export function Table({ label, columns, children, ...look }: TableProps): JSX.Element {
  return (
    <table aria-label={label} {...look}>
      <thead>
        <tr>
          {columns.map((it) => (
            <th key={it}>{t(it)}</th>
          ))}
        </tr>
      </thead>
      <tbody>{children}</tbody>
    </table>
  );
}
