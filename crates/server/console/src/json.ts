// JSON documents written by users. Any field can have any type, and numbers survive a round trip unchanged.

import { t } from "./i18n.ts";

export type JsonObject = Readonly<Record<string, unknown>>;

/** Access to the source text of numbers, which older browsers lack. */
const RAW = JSON as { rawJSON?: (text: string) => unknown; isRawJSON?: (value: unknown) => boolean };

const isUnsafeInteger = (value: unknown): boolean => Number.isInteger(value) && !Number.isSafeInteger(value);

export const isObject = (value: unknown): value is JsonObject =>
  typeof value === "object" && value !== null && !Array.isArray(value) && RAW.isRawJSON?.(value) !== true;

export const asObject = (value: unknown): JsonObject => (isObject(value) ? value : {});
export const asArray = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);
export const asObjects = (value: unknown): JsonObject[] => asArray(value).filter(isObject);

/** Returns a string as it is, an empty string for a missing value, and any other value as compact JSON. */
export function asText(value: unknown): string {
  if (value === undefined || value === null) return "";
  return typeof value === "string" ? value : JSON.stringify(value);
}

/** Returns a field whose name comes from a user, and so can be that of an inherited property. */
export const ownField = (object: JsonObject, name: string): unknown =>
  Object.hasOwn(object, name) ? object[name] : undefined;

/** Returns a copy without the named fields and without null fields. */
export const omit = (object: JsonObject, names: readonly string[] = []): JsonObject =>
  Object.fromEntries(Object.entries(object).filter(([name, value]) => value !== null && !names.includes(name)));

/** Parses JSON, and keeps the text of numbers that JavaScript would change, such as `1.0` and 64-bit integers. */
export const parseExact = (text: string): unknown =>
  JSON.parse(text, (_key, value: unknown, context?: { source?: string }) => {
    if (typeof value !== "number" || context?.source === undefined) return value;
    const isExact = String(value) === context.source && !isUnsafeInteger(value);
    return isExact ? value : (RAW.rawJSON?.(context.source) ?? value);
  });

/**
 * Serializes a value from `parseExact` for a write.
 *
 * @throws {Error} if the browser has rounded an integer
 */
export const stringifyExact = (document: unknown): string =>
  JSON.stringify(document, (key, value: unknown) => {
    if (isUnsafeInteger(value)) throw new Error(t("aiNumberRounded", { name: key }));
    return value;
  });

export const formatJson = (value: unknown): string => JSON.stringify(value, undefined, 2);
