// Flattens a tool's JSON Schema into the rows of a table. The Specification tab shows the complete schema.

import { asArray, asObject, asObjects, asText, type JsonObject, ownField } from "../../json.ts";

export interface Parameter {
  /** Such as `place.tags[].name`. */
  path: string;
  type: string;
  isRequired: boolean;
  description: string;
  /** Keywords such as `default` and `enum`, each with its value. */
  constraints: string[];
}

/** References can be recursive, and each level can multiply the rows. */
const MAX_DEPTH = 4;
export const MAX_PARAMETERS = 200;
const MAX_VARIANTS = 8;

const CONSTRAINTS = "default enum const format pattern minimum maximum minLength maxLength minItems maxItems".split(
  " ",
);

/** Follows one reference within the schema, such as `#/$defs/Place`. */
function resolve(schema: JsonObject, root: JsonObject): JsonObject {
  const reference = asText(schema["$ref"]);
  if (!reference.startsWith("#/")) return schema;
  const steps = reference.split("/").slice(1);
  const target = steps.reduce((at, step) => asObject(ownField(at, step.replaceAll("~1", "/"))), root);
  return { ...target, ...schema };
}

const variants = (schema: JsonObject): JsonObject[] => asObjects(schema["anyOf"] ?? schema["oneOf"] ?? schema["allOf"]);

function typeName(unresolved: JsonObject, root: JsonObject, depth = 0): string {
  if (depth > 2) return "…";
  const schema = resolve(unresolved, root);
  const { type, items } = schema;
  if (type === "array" && items !== undefined) return `array<${typeName(asObject(items), root, depth + 1)}>`;
  if (type !== undefined) return Array.isArray(type) ? type.map(asText).join(" | ") : asText(type);
  const all = variants(schema);
  const names = all.slice(0, MAX_VARIANTS).map((it) => typeName(it, root, depth + 1));
  if (all.length > MAX_VARIANTS) names.push("…");
  return [...new Set(names)].join("allOf" in schema ? " & " : " | ") || "any";
}

/** Returns the properties of a schema, nested ones included. Stops after one more than `MAX_PARAMETERS`. */
export function listParameters(document: unknown): Parameter[] {
  const root = asObject(document);
  const rows: Parameter[] = [];
  const visit = (unresolved: JsonObject, path: string, depth: number): void => {
    if (depth > MAX_DEPTH) return;
    const schema = resolve(unresolved, root);
    const required = asArray(schema["required"]);
    for (const [name, value] of Object.entries(asObject(schema["properties"]))) {
      if (rows.length > MAX_PARAMETERS) return;
      const property = resolve(asObject(value), root);
      const nested = path === "" ? name : `${path}.${name}`;
      rows.push({
        path: nested,
        type: typeName(property, root),
        isRequired: required.includes(name),
        description: asText(property["description"]),
        constraints: CONSTRAINTS.filter((it) => it in property).map((it) => `${it}: ${JSON.stringify(property[it])}`),
      });
      visit(property, nested, depth + 1);
    }
    if (schema["items"] !== undefined) visit(asObject(schema["items"]), `${path}[]`, depth + 1);
    // An optional object is `anyOf` that object and null.
    const [only, ...others] = variants(schema).filter((it) => it["type"] !== "null");
    if (only !== undefined && others.length === 0) visit(only, path, depth + 1);
  };
  visit(root, "", 0);
  return rows;
}
