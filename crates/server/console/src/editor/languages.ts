// Syntax highlighting for each config format.

import { json } from "@codemirror/lang-json";
import { yaml } from "@codemirror/lang-yaml";
import { StreamLanguage } from "@codemirror/language";
import { properties } from "@codemirror/legacy-modes/mode/properties";
import { toml } from "@codemirror/legacy-modes/mode/toml";
import { html, xml } from "@codemirror/legacy-modes/mode/xml";
import type { Extension } from "@codemirror/state";

const LANGUAGES: Record<string, () => Extension> = {
  json,
  yaml,
  properties: () => StreamLanguage.define(properties),
  toml: () => StreamLanguage.define(toml),
  xml: () => StreamLanguage.define(xml),
  html: () => StreamLanguage.define(html),
};

/** Returns the language extension for a format. Unknown formats are shown as plain text. */
export const languageOf = (format: string): Extension => LANGUAGES[format]?.() ?? [];
