// The format of a config, from its type and the extension of its data ID.

import { FORMATS } from "./api/configs.ts";
import type { Draft } from "./drafts.ts";

const ALIASES: Record<string, string> = { yml: "yaml", txt: "text", htm: "html" };

/** Formats that accept any content. */
export const UNCHECKED_FORMATS = new Set(["text", "html"]);

/** The type of a publish that sends none. The server keeps the stored type, and checks the syntax by the extension. */
export const OMITTED_TYPE = "";

export function extensionFormat(id: string): string | undefined {
  const extension = /\.(\w+)$/.exec(id)?.[1]?.toLowerCase() ?? "";
  return FORMATS.find((it) => it === (ALIASES[extension] ?? extension));
}

/** Returns the format of a stored config. `text` is also the default type, so it yields to the extension. */
export const formatOf = (id: string, type = "text"): string => (type === "text" ? (extensionFormat(id) ?? type) : type);

function choosesText({ isTextChosen, type, origin, to }: Draft): boolean {
  const isTypeEdited = to !== undefined || (origin !== undefined && origin.type !== type);
  return type === "text" && (isTextChosen === true || isTypeEdited);
}

/** Returns the type that an edit sends. An explicit `text` skips the syntax check, so the user must have chosen it. */
export function typeToSend(id: string, type: string, draft?: Draft): string {
  const isExplicit = type !== "text" || UNCHECKED_FORMATS.has(formatOf(id)) || (draft && choosesText(draft));
  return isExplicit ? type : OMITTED_TYPE;
}

/** Returns the format in which the server checks a publish that sends `type`. */
export const checkedFormat = (id: string, type: string): string => (type === OMITTED_TYPE ? formatOf(id) : type);

/** Returns whether a config has a format whose keys can be promoted. */
export const hasKeys = ({ id, type }: { id: string; type: string }): boolean =>
  ["yaml", "properties", "json", "toml"].includes(formatOf(id, type));
