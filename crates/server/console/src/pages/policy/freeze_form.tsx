// The form and the description of a freeze: one period, or a period in every week.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { FreezeWindow } from "../../api/policy.ts";
import { FormDialog, type FormDialogProps } from "../../components/dialog.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { TimeField } from "../../components/time.tsx";
import { formatDateTime, t } from "../../i18n.ts";
import { asText } from "../../json.ts";
import { fromLocalInput, isFuture, toLocalInput, utcOffset } from "../../local_time.ts";
import { isValidNote, noteError } from "../config/note_field.tsx";

const DAY_MS = 86_400_000;
const DAYS = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"] as const;
const TIME = /^(([01]\d|2[0-3]):[0-5]\d|24:00)$/;
const OFFSET = /^[+-]((0\d|1[0-3]):[0-5]\d|14:00)$/;

/** The server also accepts full names, in any letter case. */
const findDay = (text: string) => DAYS.find((it) => it.toLowerCase() === text.slice(0, 3).toLowerCase());

function dayName(text: string): string {
  const day = findDay(text);
  return day === undefined ? text : t(`weekday_${day}`);
}

/** Formats an RFC 3339 time. Other text stays as it is. */
function formatBound(text: string | undefined, format: (ms: number) => string): string {
  const ms = Date.parse(text ?? "");
  return Number.isNaN(ms) ? asText(text) : format(ms);
}

export function describeFreeze({ from, until, weekly, utcOffset: offset = "" }: FreezeWindow): string {
  if (weekly !== undefined) return t("freezeWeekly", { window: asText(weekly).replace(/[a-z]+/gi, dayName), offset });
  const time = formatBound(until, formatDateTime);
  return from === undefined ? t("freezeWithoutStart", { time }) : `${formatBound(from, formatDateTime)} – ${time}`;
}

/** The fields of one kind of period, and their value if it is valid. */
interface PeriodForm {
  period: FreezeWindow | undefined;
  fields: JSX.Element;
}

function useDatedPeriod(base: FreezeWindow): PeriodForm {
  const [fromText, setFromText] = useState(formatBound(base.from, toLocalInput));
  const [untilText, setUntilText] = useState(
    () => formatBound(base.until, toLocalInput) || toLocalInput(Date.now() + DAY_MS),
  );
  // An unchanged time keeps its seconds and offset. A new one gets the user's offset, so that the policy stays readable.
  const toRfc3339 = (text: string, written: string | undefined) => {
    if (text === formatBound(written, toLocalInput)) return written;
    const ms = fromLocalInput(text);
    return ms === undefined ? undefined : toLocalInput(ms, true) + utcOffset(ms);
  };
  const [from = 0, until = 0] = [fromLocalInput(fromText), fromLocalInput(untilText)];
  const error = isFuture(until) && until > from ? undefined : t("freezeEndInvalid");
  // Without this check, a mistyped year would start the freeze at once.
  const fromError = fromText === "" || (fromLocalInput(fromText) ?? -1) >= 0 ? undefined : t("startMustBeFuture");
  const isValid = error === undefined && fromError === undefined;
  return {
    period: isValid ? { from: toRfc3339(fromText, base.from), until: toRfc3339(untilText, base.until) } : undefined,
    fields: (
      <div class="field-row">
        <TimeField label={t("freezeFrom")} value={fromText} error={fromError} onInput={setFromText} />
        <TimeField label={t("freezeUntil")} value={untilText} error={error} onInput={setUntilText} />
      </div>
    ),
  };
}

function parseWeekly(weekly: string): { day: string; time: string }[] {
  const [start = "", end = ""] = weekly.split("-");
  return [start, end].map((bound) => {
    const [day = "", time = ""] = bound.trim().split(/\s+/);
    return { day: findDay(day) ?? day, time };
  });
}

/** Returns a bound in one spelling: 24:00 is the start of the next day. */
function timeInWeek({ day, time }: { day: string; time: string }): string {
  const next = DAYS[(DAYS.findIndex((it) => it === day) + 1) % DAYS.length];
  return time === "24:00" ? `${next} 00:00` : `${day} ${time}`;
}

function useWeeklyPeriod(base: FreezeWindow): PeriodForm {
  const [bounds, setBounds] = useState(parseWeekly(asText(base.weekly) || "Fri 18:00-Mon 08:00"));
  // An unchanged window keeps its spelling.
  const written = JSON.stringify(bounds) === JSON.stringify(parseWeekly(asText(base.weekly))) && base.weekly;
  const [offset, setOffset] = useState(asText(base.utcOffset) || utcOffset());
  const [start, end] = bounds.map(({ day, time }) => `${day} ${time}`);
  const isEmpty = new Set(bounds.map(timeInWeek)).size === 1;
  const errors = bounds.map(({ time }) => (TIME.test(time) && !isEmpty ? undefined : t("freezeTimeRule")));
  const offsetError = OFFSET.test(offset) ? undefined : t("policyField_utcOffset");
  return {
    period: offsetError || errors.some(Boolean) ? undefined : { weekly: written || `${start}-${end}`, utcOffset: offset },
    fields: (
      <>
        {bounds.map((bound, at) => (
          <div key={`${at + 1}`} class="field-row">
            <SelectField
              label={t(at === 0 ? "freezeStartDay" : "freezeEndDay")}
              value={bound.day}
              values={DAYS}
              named={dayName}
              onChange={(day) => setBounds(bounds.with(at, { ...bound, day }))}
            />
            <Field
              label={t(at === 0 ? "freezeStartTime" : "freezeEndTime")}
              value={bound.time}
              error={errors[at]}
              onInput={(time) => setBounds(bounds.with(at, { ...bound, time }))}
            />
          </div>
        ))}
        <Field
          label={t("freezeOffset")}
          value={offset}
          hint={t("freezeOffsetHint")}
          error={offsetError}
          onInput={setOffset}
        />
      </>
    ),
  };
}

interface FreezeFormProps extends Omit<FormDialogProps, "onDone"> {
  base?: FreezeWindow | undefined;
  onDone: (freeze: FreezeWindow) => Promise<void>;
}

export function FreezeForm({ base, isReady = true, onDone, children, ...props }: FreezeFormProps): JSX.Element {
  const [repeat, setRepeat] = useState(base?.weekly === undefined ? "once" : "weekly");
  const [reason, setReason] = useState(asText(base?.reason));
  const dated = useDatedPeriod(base ?? {});
  const weekly = useWeeklyPeriod(base ?? {});
  const { period, fields } = repeat === "once" ? dated : weekly;
  return (
    <FormDialog
      {...props}
      size="medium"
      isReady={isReady && period !== undefined && isValidNote(reason)}
      onDone={() => onDone({ ...period, reason: reason === base?.reason ? reason : reason.trim() || undefined })}
    >
      {children}
      <SelectField
        label={t("freezeRepeat")}
        value={repeat}
        values={["once", "weekly"]}
        named={(it) => t(it === "once" ? "freezeOnce" : "freezeEveryWeek")}
        onChange={setRepeat}
      />
      {fields}
      <Field
        label={t("freezeReason")}
        value={reason}
        error={noteError(reason)}
        // The server rejects control characters, such as a pasted tab.
        onInput={(typed) => setReason(typed.replace(/\p{Cc}/gu, " "))}
      />
    </FormDialog>
  );
}
