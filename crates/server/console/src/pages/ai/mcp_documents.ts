// Reads the tools and resources that a user pastes into the MCP form.

import { t } from "../../i18n.ts";
import { asObjects, asText, isObject, type JsonObject } from "../../json.ts";

/** Returns the result of a JSON-RPC response, such as that of `tools/list`, and any other document as it is. */
export function unwrapResponse(document: JsonObject | undefined, lists: string[]): JsonObject | undefined {
  const result = document?.["result"];
  return isObject(result) && lacksList(document, lists) ? result : document;
}

/** The server would store such a document, and find no items in it. */
const lacksList = (document: JsonObject | undefined, lists: string[]): boolean =>
  document !== undefined && [...lists, "encryptData"].every((it) => document[it] === undefined);

export const missingListError = (document: JsonObject | undefined, lists: string[]): string | undefined =>
  lacksList(document, lists) ? t("aiFieldInvalid", { path: lists.join(", ") }) : undefined;

function repeatedNames(document: JsonObject | undefined): string[] {
  const seen = new Set<string>();
  const names = asObjects(document?.["tools"]).map((it) => asText(it["name"]));
  return names.filter((name) => name !== "" && seen.size === seen.add(name).size);
}

/** Names a tool that occurs twice, unless it already does in the stored version. */
export function repeatedToolError(tools: JsonObject | undefined, stored: JsonObject | undefined): string | undefined {
  const known = new Set(repeatedNames(stored));
  const name = repeatedNames(tools).find((it) => !known.has(it));
  return name && t("mcpToolRepeated", { name });
}
