// Type-level tests of the HTTP client. `npm run check` compiles this file, and nothing runs or bundles it.

import { changeAccess } from "./access.ts";
import { apiLink, download, requestData, requestJson, requestNacos } from "./client.ts";

const key = { group: "g", dataId: "d" };
const unknown = { unknown: 1 };

export async function routes(action: "skip" | "rotate"): Promise<void> {
  await requestJson("GET", "/quorate/v1/status");
  // @ts-expect-error: unknown route
  await requestJson("POST", "/quorate/v1/gray/stop");
  // @ts-expect-error: wrong method
  await requestJson("DELETE", "/quorate/v1/status");
  // @ts-expect-error: query string in the route
  await requestJson("GET", "/quorate/v1/status?unknown=1");
  // @ts-expect-error: a stream is not a JSON response
  await requestJson("GET", "/quorate/v1/watch");
  // @ts-expect-error: only one of the routes accepts the body
  await requestJson("POST", `/quorate/v1/webhooks/{name}/${action}`, { path: { name: "n" }, json: { all: true } });
  // @ts-expect-error: Nacos route
  await requestJson("GET", "/v3/console/server/state");
  // @ts-expect-error: native route
  await requestNacos("GET", "/quorate/v1/status");
  // @ts-expect-error: native route under the context path
  await requestData("GET", "/nacos/quorate/v1/status");
  // @ts-expect-error: unknown route
  apiLink("/quorate/v1/unknown");
  // @ts-expect-error: the route requires parameters
  apiLink("/quorate/v1/backup");
}

export async function parameters(anyNames: Record<string, string>): Promise<void> {
  await requestJson("GET", "/quorate/v1/rollouts/{id}", { path: { id: 1 }, params: { diff: undefined } });
  await requestJson("GET", "/quorate/v1/configs/view", { params: key });
  // @ts-expect-error: missing path parameter
  await requestJson("GET", "/quorate/v1/rollouts/{id}");
  // @ts-expect-error: a required parameter is undefined
  await requestJson("GET", "/quorate/v1/configs/view", { params: { ...key, dataId: undefined } });
  // @ts-expect-error: unknown parameter in a spread
  await requestJson("GET", "/quorate/v1/configs/view", { params: { ...key, ...unknown } });
  // @ts-expect-error: the type does not name the parameters
  await requestJson("GET", "/quorate/v1/problems", { params: anyNames });
  // @ts-expect-error: unknown enum value
  await requestJson("GET", "/quorate/v1/configs", { params: { sort: "unknown" } });
  // @ts-expect-error: missing parameter
  await download("/quorate/v1/backup", { params: { offset: 0, length: 1 } });
}

export async function bodies(optional: { unknown?: number }): Promise<void> {
  const json = { changes: [{ remove: key }] };
  const nested = { changes: [{ publish: { ...key, content: "" } }, { remove: { ...key, ...unknown } }] };
  const response = await requestJson("POST", "/quorate/v1/changes", { json });
  // @ts-expect-error: unknown response field
  void response.unknown;
  // @ts-expect-error: missing body
  await requestJson("POST", "/quorate/v1/changes");
  // @ts-expect-error: missing field
  await requestJson("POST", "/quorate/v1/changes", { json: { changes: [{ publish: key }] } });
  // @ts-expect-error: unknown field in a variant of an array item
  await requestJson("POST", "/quorate/v1/changes", { json: nested });
  // @ts-expect-error: unknown optional field
  await requestJson("POST", "/quorate/v1/changes", { json: { ...json, ...optional } });
  // @ts-expect-error: the operation has no body
  await requestJson("GET", "/quorate/v1/status", { json });
  // @ts-expect-error: unknown field passed through a wrapper
  await changeAccess({ revokeToken: { id: "i", ...unknown } });
}
