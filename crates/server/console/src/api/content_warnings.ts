// Translates the warnings about likely mistakes in well-formed content.

import { type MessageKey, t } from "../i18n.ts";
import type { Schemas } from "./schema.ts";

export type ContentWarning = NonNullable<Schemas["Checked"]["warnings"]>[number];

const MESSAGES: Readonly<Record<string, MessageKey>> = {
  tab: "pitfallTab",
  tag: "pitfallTag",
  lost_value: "pitfallLostValue",
  needs_quotes: "pitfallNeedsQuotes",
  boolean: "pitfallBoolean",
  changed_number: "pitfallChangedNumber",
  not_an_entry: "pitfallNotAnEntry",
  anchor_name: "pitfallAnchorName",
  document_start: "pitfallDocumentStart",
  escape: "pitfallEscape",
  too_deep: "pitfallTooDeep",
  duplicate_key: "pitfallDuplicateKey",
  invisible_character: "pitfallInvisibleCharacter",
  garbled_text: "pitfallGarbledText",
  backslash: "pitfallBackslash",
  literal_quotes: "pitfallLiteralQuotes",
  unclosed_placeholder: "pitfallUnclosedPlaceholder",
  trailing_whitespace: "pitfallTrailingWhitespace",
  inline_comment: "pitfallInlineComment",
  not_a_property: "pitfallNotAProperty",
  joined_line: "pitfallJoinedLine",
  declaration: "pitfallDeclaration",
  encoding: "pitfallEncoding",
  split_text: "pitfallSplitText",
  old_profile_key: "pitfallOldProfileKey",
  profile_expression: "pitfallProfileExpression",
  too_many_keys: "pitfallTooManyKeys",
  more_warnings: "pitfallMoreWarnings",
};

export function explainWarning({ line, column, code, text }: ContentWarning): string {
  const key = MESSAGES[code];
  return t("warningAt", { line, column, reason: key === undefined ? text : t(key) });
}
