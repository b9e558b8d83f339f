// Translates the reasons for which the server rejects an archive. They have no codes, so they are matched by text.

import { errorMessage } from "../../api/client.ts";
import { tagsRule } from "../../config_fields.ts";
import { type MessageKey, t, translateServerText } from "../../i18n.ts";

const fieldError = (field: MessageKey, reason: string): string => t("configFieldError", { field: t(field), reason });
const tooLong = (field: MessageKey, n: string): string => fieldError(field, t("configFieldTooLong", { n }));
const nameField = (name: string): MessageKey => (name === "group" ? "group" : "dataId");

const REASONS: [RegExp, (text: string, ...groups: string[]) => string][] = [
  [/content is blank :/g, () => fieldError("content", t("configFieldBlank"))],
  [/too much config_tags, over \d+|too long tag, over \d+/g, () => fieldError("tags", tagsRule())],
  [/too long desc, over (\d+)/g, (_, n = "") => tooLong("description", n)],
  [/Param '(\w+)' is illegal, the param length \D+(\d+)\./g, (_, name = "", n = "") => tooLong(nameField(name), n)],
  [/Param '(\w+)' is illegal[^;]*/g, (_, name = "") => fieldError(nameField(name), t("configNameRule"))],
  [/the (file is not a ZIP|ZIP archive is truncated).*/g, (it) => translateServerText(it, "archiveInvalid")],
  [/the archive (is empty|contains no configurations.*)/g, (it) => translateServerText(it, "archiveEmpty")],
  [/cannot read the archive: (.+) is not UTF-8; convert it/g, (_, name = "") => t("archiveEncoding", { name })],
];

export const explainArchiveError = (error: unknown): string =>
  REASONS.reduce((text, [pattern, explain]) => text.replace(pattern, explain), errorMessage(error));
