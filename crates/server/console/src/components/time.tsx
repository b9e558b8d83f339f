// Shows and edits points in time.

import type { JSX } from "preact";
import { useId } from "preact/hooks";

import { formatDateTime, formatRelativeTime, t } from "../i18n.ts";
import { fromLocalInput, utcOffset } from "../local_time.ts";

/** Shows a time relative to now, and the exact time in a tooltip. */
export function RelativeTime({ ms }: { ms: number }): JSX.Element {
  return (
    <span class="nowrap" title={formatDateTime(ms)}>
      {formatRelativeTime(ms)}
    </span>
  );
}

interface TimeFieldProps {
  label: string;
  /** See `toLocalInput`. */
  value: string;
  hasSeconds?: boolean;
  error?: string | undefined;
  onInput: (value: string) => void;
}

export function TimeField({ label, value, hasSeconds = false, error, onInput }: TimeFieldProps): JSX.Element {
  const id = useId();
  return (
    <div class="field time-field">
      <label for={id}>{label}</label>
      <input
        id={id}
        type="datetime-local"
        step={hasSeconds ? 1 : "any"}
        value={value}
        aria-invalid={error !== undefined}
        aria-describedby={`${id}-note`}
        onInput={(event) => onInput(event.currentTarget.value)}
      />
      <small id={`${id}-note`} class={error === undefined ? "" : "error"}>
        {error ?? t("localTimeZone", { offset: utcOffset(fromLocalInput(value)) })}
      </small>
    </div>
  );
}
