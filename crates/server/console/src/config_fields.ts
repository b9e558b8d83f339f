// The server's rules for a config's name, content and metadata, explained in the user's language.
// See docs/reference/limits.md.

import type { ConfigKey, ConfigVersion } from "./api/configs.ts";
import { t } from "./i18n.ts";

const MAX_NAME_LENGTHS = { dataId: 256, group: 128 };
const MAX_TEXT_LENGTH = 128;
const TAG_LIMITS = { n: 5, length: 64 };

/** Like the server, counts UTF-16 code units. */
export const lengthError = (text: string, n = MAX_TEXT_LENGTH): string | undefined =>
  text.length > n ? t("configFieldTooLong", { n }) : undefined;

export const blankError = (text: string): string | undefined =>
  /\P{White_Space}/u.test(text) ? undefined : t("configFieldBlank");

/**
 * Whether a name may have non-ASCII letters depends on a setting of the server, so they pass until it rejects them.
 *
 * @param rejection the error of a request that had this name
 */
export function nameError(part: "dataId" | "group", name: string, rejection?: unknown): string | undefined {
  const isRejected = String(rejection).includes(`Param '${part}' is illegal`);
  const isInvalid = isRejected || /[^\p{Alphabetic}\p{N}_.:-]|^\.\.?$/u.test(name);
  return (
    blankError(name) ?? lengthError(name, MAX_NAME_LENGTHS[part]) ?? (isInvalid ? t("configNameRule") : undefined)
  );
}

export const splitTags = (tags: string): string[] =>
  [...new Set(tags.split(",").map((it) => it.trim()))].filter(Boolean);

export const tagsRule = (): string => t("configTagsRule", TAG_LIMITS);

export function tagsError(tags: string): string | undefined {
  const all = tags.replace(/,+$/, "").split(",");
  return all.length > TAG_LIMITS.n || all.some((it) => it.length > TAG_LIMITS.length) ? tagsRule() : undefined;
}

/** Names the first invalid field of a publish, and explains its rule. */
export function publishError(key: ConfigKey, version: ConfigVersion, rejection?: unknown): string | undefined {
  const errors = [
    ["dataId", nameError("dataId", key.id, rejection)],
    ["group", nameError("group", key.group, rejection)],
    ["description", lengthError(version.description)],
    ["tags", tagsError(version.tags)],
    ["application", lengthError(version.application)],
    ["content", blankError(version.content)],
  ] as const;
  const [field, reason] = errors.find(([, it]) => it !== undefined) ?? [];
  return field && reason && t("configFieldError", { field: t(field), reason });
}
