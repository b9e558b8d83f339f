// Looks up the types that `npm run types` generates from docs/openapi.json.

import type { components, paths } from "./openapi.d.ts";

export type Schemas = components["schemas"];

type Responds<Body> = { responses: { 200: { content: { "application/json": Body } } } };

/** The JSON response of a route, or `unknown` if the document does not describe it. */
export type ResponseOf<Method extends string, Path extends string> = Path extends keyof paths
  ? paths[Path] extends Record<Lowercase<Method>, Responds<infer Body>>
    ? Body
    : unknown
  : unknown;

export type QueryOf<Path extends keyof paths> = NonNullable<NonNullable<paths[Path]["get"]>["parameters"]["query"]>;

/** The fields of a request. An optional field that is `undefined` is not sent. */
export type Sent<Body> = { [Field in keyof Body]: Body[Field] | (undefined extends Body[Field] ? undefined : never) };
