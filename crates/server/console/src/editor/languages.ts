// Syntax highlighting for each config format.

import { json } from "@codemirror/lang-json";
import { yaml } from "@codemirror/lang-yaml";
import { ensureSyntaxTree, indentService, StreamLanguage } from "@codemirror/language";
import { properties } from "@codemirror/legacy-modes/mode/properties";
import { toml } from "@codemirror/legacy-modes/mode/toml";
import { html, xml } from "@codemirror/legacy-modes/mode/xml";
import type { Extension } from "@codemirror/state";

const MAX_PARSE_MS = 500;

/** Indents a new line after a key without a value and after a comment, which the YAML package gets wrong. */
const yamlIndentation = indentService.of((context, position) => {
  if (context.simulatedBreak !== position) return undefined;
  const { text, from } = context.lineAt(position, -1);
  const last = ensureSyntaxTree(context.state, position, MAX_PARSE_MS)?.resolveInner(from + text.trimEnd().length, -1);
  if (last === undefined || last.name === "BlockLiteralContent" || last.name === "QuotedLiteral") return undefined;
  const hasComment = last.name === "Comment";
  const code = (hasComment ? text.slice(0, last.from - from) : text).trimEnd();
  // In a list item, the key starts after the dash.
  const keyColumn = /^ *(- +)*/.exec(text)?.[0].length ?? 0;
  if (/:( [|>][+-]?)?$/.test(code)) return keyColumn + context.unit;
  if (!hasComment) return undefined;
  return code.includes(": ") ? keyColumn : context.lineIndent(position, -1);
});

const LANGUAGES: Record<string, () => Extension> = {
  json,
  yaml: () => [yaml(), yamlIndentation],
  properties: () => StreamLanguage.define(properties),
  toml: () => StreamLanguage.define(toml),
  xml: () => StreamLanguage.define(xml),
  html: () => StreamLanguage.define(html),
};

/** Returns the language extension for a format. Unknown formats are shown as plain text. */
export const languageOf = (format: string): Extension => LANGUAGES[format]?.() ?? [];
