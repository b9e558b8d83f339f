// Translation and locale-aware formatting. The text is in `messages/`.
// A missing translation is a type error. `{name}` is a placeholder.

import { computed, signal } from "@preact/signals";

import { ACCESS } from "./messages/access.ts";
import { CLUSTER } from "./messages/cluster.ts";
import { COMMON } from "./messages/common.ts";
import { CONFIGS } from "./messages/configs.ts";
import { DIAGNOSTICS } from "./messages/diagnostics.ts";
import { ERRORS } from "./messages/errors.ts";
import { LOGIN } from "./messages/login.ts";
import { OPERATIONS } from "./messages/operations.ts";
import { OVERVIEW } from "./messages/overview.ts";
import { PUBLISHING } from "./messages/publishing.ts";
import { SERVICES } from "./messages/services.ts";
import { savePreference, loadPreference } from "./preferences.ts";

const MESSAGES = {
  ...ACCESS,
  ...CLUSTER,
  ...COMMON,
  ...CONFIGS,
  ...DIAGNOSTICS,
  ...ERRORS,
  ...LOGIN,
  ...OPERATIONS,
  ...OVERVIEW,
  ...PUBLISHING,
  ...SERVICES,
} as const satisfies Record<string, readonly [en: string, zh: string]>;

export type MessageKey = keyof typeof MESSAGES;

/** The placeholder names in a message. */
type Placeholders<T extends string> = T extends `${string}{${infer Name}}${infer Rest}`
  ? Name | Placeholders<Rest>
  : never;
type IfSame<A, B, T> = [A] extends [B] ? ([B] extends [A] ? T : never) : never;

/** Resolves to `never` unless both translations have the same placeholders. */
type Complete<T extends readonly [string, string]> = IfSame<
  Placeholders<T[0]>,
  Placeholders<T[1]>,
  readonly [string, string]
>;
const CHECKED_MESSAGES: { [W in MessageKey]: Complete<(typeof MESSAGES)[W]> } = MESSAGES;

export type Language = "en" | "zh";

const preferred: Language = navigator.language.startsWith("zh") ? "zh" : "en";
export const language = signal<Language>(loadPreference("language", ["en", "zh"]) ?? preferred);

export function setLanguage(other: Language): void {
  language.value = other;
  savePreference("language", other);
}

/** Returns a message in the current language, with its placeholders filled in. */
export function t(key: MessageKey, values: Record<string, string | number> = {}): string {
  const text = CHECKED_MESSAGES[key][language.value === "zh" ? 1 : 0];
  return text.replace(/\{(\w+)\}/g, (placeholder, name: string) => {
    const value = values[name];
    return typeof value === "number" ? formatNumber(value) : (value ?? placeholder);
  });
}

const locale = computed(() => (language.value === "zh" ? "zh-CN" : "en"));
const lists = computed(() => new Intl.ListFormat(locale.value));
const numbers = computed(() => new Intl.NumberFormat(locale.value));
const dates = computed(() => new Intl.DateTimeFormat(locale.value, { dateStyle: "medium", timeStyle: "medium" }));
const spans = computed(() => new Intl.RelativeTimeFormat(locale.value, { numeric: "auto" }));

export const formatNumber = (value: number): string => numbers.value.format(value);
/** Formats items as a list in a sentence, such as "a, b, and c". */
export const formatList = (all: Iterable<string>): string => lists.value.format(all);
export const formatDateTime = (ms: number): string => dates.value.format(ms);

const times = computed(() => new Intl.DateTimeFormat(locale.value, { timeStyle: "short" }));
const days = computed(() => new Intl.DateTimeFormat(locale.value, { dateStyle: "full" }));
const DAY_MS = 86_400_000;

export const formatTime = (ms: number): string => times.value.format(ms);

/** Formats the date as "Today", "Yesterday" or in full. */
export function formatDay(ms: number): string {
  const name = days.value.format(ms);
  if (name === days.value.format(Date.now())) return t("today");
  return name === days.value.format(Date.now() - DAY_MS) ? t("yesterday") : name;
}

const STEPS = [
  ["second", 60],
  ["minute", 60],
  ["hour", 24],
  ["day", 30],
  ["month", 12],
] as const;

/** Formats a timestamp relative to now, such as "5 minutes ago". */
export function formatRelativeTime(ms: number): string {
  let span = (ms - Date.now()) / 1000;
  if (Math.abs(span) < 5) return t("justNow");
  for (const [unit, next] of STEPS) {
    if (Math.abs(span) < next) return spans.value.format(Math.round(span), unit);
    span /= next;
  }
  return spans.value.format(Math.round(span), "year");
}
