// Looks up the types that `npm run types` generates from docs/openapi.json.

import type { Sent } from "./exact.ts";
import type { components, paths } from "./openapi.d.ts";

export type Schemas = components["schemas"];

/** The variants of a tagged enum. Its own schema also gives each variant the optional fields of the others. */
export type Variants<Name extends keyof Schemas> = Schemas[Exclude<Extract<keyof Schemas, `${Name}${string}`>, Name>];

export type Method = "GET" | "POST" | "PUT" | "DELETE";

/** A Nacos-compatible route. The document does not describe these routes, so only the prefix is checked. */
export type NacosRoute = `/v3/${string}` | `/nacos/v3/${string}` | "/nacos/serverlist";

/** The native routes that accept a method, as the document writes them: `/quorate/v1/rollouts/{id}`. */
export type Route<M extends Method, Shape = object> = {
  [R in keyof paths]: paths[R] extends Record<Lowercase<M>, Shape> ? R : never;
}[keyof paths];

type Field<Parent, Name> = Parent extends unknown ? NonNullable<Parent[Name & keyof Parent]> : never;
type Operation<M extends Method, R> = Field<Field<paths, R>, Lowercase<M>>;
type Success = 200 | 201 | 202;
type Responds<Media extends string> = {
  [Status in Success]: { responses: Record<Status, { content: Record<Media, unknown> }> };
}[Success];
type JsonOf<Message> = Message extends { content: { "application/json": infer Body } } ? Body : never;

export type JsonRoute<M extends Method> = Route<M, Responds<"application/json">>;
export type DownloadRoute = Route<"GET", Responds<"application/octet-stream">>;
export type UploadRoute = JsonRoute<"POST"> &
  Route<"POST", { requestBody: { content: { "application/octet-stream": unknown } } }>;
/** The routes that a link can open, because they require no parameters. */
export type LinkRoute = Route<"GET", { parameters: { path?: never } }> &
  Exclude<keyof paths, Route<"GET", { parameters: { query: object } }>>;

export type ResponseOf<M extends Method, R extends JsonRoute<M>> = JsonOf<
  Field<Field<Operation<M, R>, "responses">, Success>
>;

/** The client sends one value for a query parameter, even if the server accepts several. */
type Single<Value> = Value extends readonly (infer Item)[] ? Item : Value;
type SingleValues<Params> = { [Name in keyof Params]: Single<Params[Name]> };
type Query<Op> = SingleValues<Field<Field<Op, "parameters">, "query">>;

export type QueryOf<R extends Route<"GET">> = Sent<Query<Operation<"GET", R>>>;

/** An option that is required, optional or forbidden, as `Parent[Name]` is. */
type Option<Key extends string, Parent, Name extends string, Value = Field<Parent, Name>> =
  Parent extends Record<Name, object> ? { [_ in Key]: Sent<Value> } : { [_ in Key]?: Sent<Value> | undefined };

type Input<Op> = Option<"path", Field<Op, "parameters">, "path"> &
  Option<"params", Field<Op, "parameters">, "query", Query<Op>> &
  Option<"json", Op, "requestBody", JsonOf<Field<Op, "requestBody">>>;

/** The path parameters (`path`), query parameters (`params`) and body (`json`) of an operation. */
export type InputOf<M extends Method, R> = R extends unknown ? Input<Operation<M, R>> : never;
