// The overlap of a password change: the time for which the old password stays valid.

import type { JSX } from "preact";
import { useId } from "preact/hooks";

import { SelectField } from "../../components/field.tsx";
import { formatDateTime, t } from "../../i18n.ts";

const SECONDS = { none: 0, hour: 3600, day: 86_400, week: 604_800 } as const;
const PERIODS = ["hour", "day", "week"] as const;

export type Overlap = keyof typeof SECONDS;

export const overlapSeconds = (overlap: Overlap): number => SECONDS[overlap];

/** Appends the end of the overlap, if there is one, to the message about a password change. */
export function withOverlapEnd(message: string, overlap: Overlap): string {
  if (overlap === "none") return message;
  return t("overlapEnds", { message, time: formatDateTime(Date.now() + SECONDS[overlap] * 1000) });
}

interface OverlapFieldsProps {
  /**
   * `undefined` until the user chooses. There is no safe default: an overlap keeps a leaked password valid, and a
   * change without one disconnects applications.
   */
  overlap: Overlap | undefined;
  onChange: (overlap: Overlap) => void;
}

export function OverlapFields({ overlap, onChange }: OverlapFieldsProps): JSX.Element {
  const name = useId();
  const hasOverlap = overlap !== undefined && overlap !== "none";
  return (
    <>
      <fieldset class="field">
        <legend>{t("overlapLegend")}</legend>
        <label class="method">
          <input type="radio" name={name} checked={hasOverlap} onChange={() => onChange("day")} />
          <strong>{t("overlapKeep")}</strong>
          <small>{t("overlapKeepDetail")}</small>
        </label>
        <label class="method">
          <input type="radio" name={name} checked={overlap === "none"} onChange={() => onChange("none")} />
          <strong>{t("overlapNone")}</strong>
          <small>{t("overlapNoneDetail")}</small>
        </label>
      </fieldset>
      {hasOverlap && (
        <SelectField
          label={t("overlapPeriod")}
          value={overlap}
          values={PERIODS}
          named={(period) => t(`overlapPeriod_${period as (typeof PERIODS)[number]}`)}
          onChange={(period) => onChange(period as Overlap)}
        />
      )}
    </>
  );
}
