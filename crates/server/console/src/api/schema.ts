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

/** Replaces each `{parameter}` of a path with any string. */
type WithParameters<Path> = Path extends `${infer Start}{${string}}${infer Rest}`
  ? `${Start}${string}${WithParameters<Rest>}`
  : Path;

type NativeRoute<Method extends string> = {
  [Path in keyof paths]: paths[Path] extends Record<Lowercase<Method>, object> ? WithParameters<Path> : never;
}[keyof paths];

/** A Nacos-compatible route. The document does not describe these routes, so only the prefix is checked. */
export type NacosRoute = `/${"nacos" | "v3"}/${string}`;

/** The paths that accept a method. */
export type Route<Method extends string> = NativeRoute<Method> | `${NativeRoute<Method>}?${string}` | NacosRoute;

export type QueryOf<Path extends keyof paths> = NonNullable<NonNullable<paths[Path]["get"]>["parameters"]["query"]>;

/** The fields of a request. An optional field that is `undefined` is not sent. */
export type Sent<Body> = { [Field in keyof Body]: Body[Field] | (undefined extends Body[Field] ? undefined : never) };
