// Hides the credentials in MCP specifications and agent cards. This protects against onlookers and screenshots only:
// the server sends the real values to every reader.

import { asText, isObject } from "../../json.ts";

const MASK = "******";

/** Matches the names of fields, flags and query parameters that hold a secret. */
const SECRET_NAME = /(secret|token|password|passwd|pwd|credentials?|authorization|signature|\bsig|key)$/i;
/** Fields that hold environment variables or HTTP headers, either as a map or as a list of entries. */
const SECRET_COLLECTION = /^(env|headers|environment_?variables)$/i;
/** The fields of a list entry that hold its value. */
const ENTRY_VALUES = new Set(["value", "default", "defaultValue"]);
/** Schemas describe values and contain none. A parameter can have any name. */
const SCHEMAS = new Set(["inputSchema", "outputSchema"]);

/** Hides a URL's password, and the values of `name=value` pairs with a secret name, as in a query or a flag. */
export function hideInText(text: string): string {
  return text
    .replace(/(:\/\/[^\s/:@]*:)[^\s/]+@/g, `$1${MASK}@`)
    .replace(/(^|[\s?&;])([\w.-]+)=[^\s&;#]+/g, (pair, start: string, name: string) =>
      SECRET_NAME.test(name) ? `${start}${name}=${MASK}` : pair,
    )
    .replace(/\b(Bearer )(?=\S*\d)\S{8,}/g, `$1${MASK}`);
}

const isSecretFlag = (argument: unknown): boolean =>
  typeof argument === "string" && /^-[\w-]+$/.test(argument) && SECRET_NAME.test(argument);

const hide = (value: unknown): unknown => (asText(value) === "" || typeof value === "boolean" ? value : MASK);

/** Returns a copy of a document with its credentials replaced. `field` is the name under which the value is stored. */
export function hideCredentials(value: unknown, field = ""): unknown {
  if (SCHEMAS.has(field)) return value;
  const isCollection = SECRET_COLLECTION.test(field);
  if (Array.isArray(value)) {
    return value.map((item: unknown, at) => {
      if (isObject(item)) return hideInEntry(item, isCollection);
      return isCollection || isSecretFlag(value[at - 1]) ? hide(item) : hideCredentials(item);
    });
  }
  if (isObject(value)) {
    return mapFields(value, (name, it) => (isCollection ? hide(it) : hideCredentials(it, name)));
  }
  // `key` alone is the name of an entry.
  if (field !== "key" && SECRET_NAME.test(field)) return hide(value);
  return typeof value === "string" ? hideInText(value) : value;
}

const mapFields = (object: object, change: (name: string, value: unknown) => unknown): object =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => [name, change(name, value)]));

/** Hides the value of a list entry such as `{"name": "Authorization", "value": "..."}`. */
function hideInEntry(entry: Readonly<Record<string, unknown>>, isInCollection: boolean): object {
  const isMarked = entry["isSecret"] === true || entry["is_secret"] === true;
  const isSecret = isInCollection || isMarked || SECRET_NAME.test(asText(entry["name"] ?? entry["key"]));
  return mapFields(entry, (name, it) => (isSecret && ENTRY_VALUES.has(name) ? hide(it) : hideCredentials(it, name)));
}

export const hasCredentials = (value: unknown): boolean =>
  JSON.stringify(hideCredentials(value)) !== JSON.stringify(value);
