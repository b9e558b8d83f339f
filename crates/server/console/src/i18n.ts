// Translation and locale-aware formatting. The text is in `messages/`.

import { computed, signal } from "@preact/signals";

import type { MessageKey, Translations } from "./messages/catalog.ts";
import { savePreference, loadPreference } from "./preferences.ts";

export type { MessageKey };
export type Language = "en" | "zh";

const loaded = signal<{ language: Language; messages: Translations } | undefined>(undefined);
export const language = computed(() => loaded.value?.language ?? "en");

async function applyLanguage(other: Language): Promise<void> {
  const messages =
    other === "zh" ? (await import("./messages/chinese.ts")).CHINESE : (await import("./messages/english.ts")).ENGLISH;
  loaded.value = { language: other, messages };
}

/** Applies the saved language, or else the browser's. Falls back to English if the text cannot be fetched. */
export function loadLanguage(): Promise<void> {
  const preferred = navigator.language.startsWith("zh") ? "zh" : "en";
  return applyLanguage(loadPreference("language", ["en", "zh"]) ?? preferred).catch(() => applyLanguage("en"));
}

/** Saves and applies a language. Fails if its text cannot be fetched. */
export async function setLanguage(other: Language): Promise<void> {
  savePreference("language", other);
  await applyLanguage(other).catch((cause: unknown) => {
    throw new Error(t("languageNotLoaded"), { cause });
  });
}

/** Returns a message in the current language, with its placeholders filled in. */
export function t(key: MessageKey, values: Record<string, string | number> = {}): string {
  const text = loaded.value?.messages[key] ?? key;
  return text.replace(/\{(\w+)\}/g, (placeholder, name: string) => {
    const value = values[name];
    return typeof value === "number" ? formatNumber(value) : (value ?? placeholder);
  });
}

/** Returns the message for a code of the server, or `fallback` for the code of a newer release. */
export const translateCode = (key: string, fallback: string, values?: Record<string, string | number>): string =>
  Object.hasOwn(loaded.value?.messages ?? {}, key) ? t(key as MessageKey, values) : fallback;

/** Returns the server's own text in English, where it is the most specific, and else the message for its code. */
export function translateServerText(text: string, key: string, values?: Record<string, string | number>): string {
  return language.value === "en" ? text : translateCode(key, text, values);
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

const DURATION_UNITS = [
  ["day", DAY_MS],
  ["hour", 3_600_000],
  ["minute", 60_000],
  ["second", 1000],
] as const;

/** Formats a duration with its two largest units, such as "4m 30s". */
export function formatDuration(ms: number): string {
  const format = (value: number, unit: string) =>
    new Intl.NumberFormat(locale.value, { style: "unit", unit, unitDisplay: "narrow" }).format(value);
  const whole = Math.max(0, Math.round(ms / 1000) * 1000);
  const at = DURATION_UNITS.findIndex(([, size]) => whole >= size);
  const [major, minor] = [DURATION_UNITS[at], DURATION_UNITS[at + 1]];
  if (major === undefined) return format(0, "second");
  const rest = minor === undefined ? 0 : Math.floor((whole % major[1]) / minor[1]);
  const text = format(Math.floor(whole / major[1]), major[0]);
  return minor === undefined || rest === 0 ? text : `${text} ${format(rest, minor[0])}`;
}

const MIB = 1 << 20;
const GIB = 1 << 30;

export function formatSize(bytes: number): string {
  if (bytes < MIB) return `${formatNumber(Math.ceil(bytes / 1024))} KiB`;
  const [size, unit] = bytes < GIB ? [MIB, "MiB"] : [GIB, "GiB"];
  return `${formatNumber(Math.round((10 * bytes) / size) / 10)} ${unit}`;
}
