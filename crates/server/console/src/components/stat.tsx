// A tile with one headline number.

import type { JSX } from "preact";

import { formatNumber } from "../i18n.ts";
import { Status, type Tone } from "./badge.tsx";

interface StatProps {
  label: string;
  /** `undefined` while the value is unknown. */
  value: number | string | undefined;
  total?: number | undefined;
  note?: string | undefined;
  /** Puts a status dot in front of the note. */
  tone?: Tone | undefined;
}

export function Stat({ label, value = "–", total, note, tone }: StatProps): JSX.Element {
  return (
    <div class="stat" role="group" aria-label={label}>
      <p class="stat-label">{label}</p>
      <p class={typeof value === "number" ? "stat-value" : "stat-value text"}>
        {typeof value === "number" ? formatNumber(value) : value}
        {total !== undefined && <small> / {formatNumber(total)}</small>}
      </p>
      <p class="stat-note">{tone === undefined ? note : <Status tone={tone}>{note}</Status>}</p>
    </div>
  );
}
