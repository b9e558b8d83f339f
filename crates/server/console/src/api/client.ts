// HTTP client: parameter encoding, authentication and error handling.

import { PREFIX } from "../base_path.ts";
import { sessionCounts, startSession, waitForLogin, user } from "../session.ts";
import { t } from "../i18n.ts";
import { type ErrorCode, translateError } from "./error_codes.ts";
import type { Reject, UnknownFields } from "./exact.ts";
import { deniedMessage } from "./forbidden.ts";
import type {
  DownloadRoute,
  InputOf,
  JsonRoute,
  LinkRoute,
  Method,
  NacosRoute,
  ResponseOf,
  Schemas,
  UploadRoute,
} from "./schema.ts";

type Value = string | number | boolean | undefined;

/** A failed request. The message is shown to the user. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly code: number,
    message: string,
    /** The 1-based index of the change that failed in a batch, or 0. */
    readonly part = 0,
    /** The stable error code, or an empty string if there is none. */
    readonly errorCode: ErrorCode | "" = "",
    /** The parameters of `errorCode`. */
    readonly details: Readonly<Record<string, string>> = {},
  ) {
    super(message);
  }
}

const CONFLICT = 20005;
/** Returns whether a precondition failed. */
export const isConflict = (error: unknown): boolean =>
  error instanceof ApiError && (error.code === CONFLICT || error.status === 409) && !isBlockedWrite(error);
/** Returns whether a resource does not exist. A proxy's 404 and that of an unknown route do not tell. */
export const isNotFound = (error: unknown): boolean =>
  error instanceof ApiError && error.status === 404 && error.errorCode !== "";

export const hasErrorCode = (error: unknown, ...codes: ErrorCode[]): error is ApiError =>
  error instanceof ApiError && codes.some((code) => code === error.errorCode);
export const isPermissionDenied = (error: unknown): boolean => hasErrorCode(error, "permission_denied", "local_only");
export const isPolicyRejection = (error: unknown): error is ApiError =>
  hasErrorCode(error, "approval_required", "rollout_required", "frozen", "policy_invalid");
/** Returns whether a policy or a running rollout rejected a write. */
export const isBlockedWrite = (error: unknown): boolean =>
  isPolicyRejection(error) || hasErrorCode(error, "in_rollout");
export const isQuorumError = (error: unknown): boolean => hasErrorCode(error, "no_leader", "no_quorum");
export const isUnreachable = (error: unknown): boolean => hasErrorCode(error, "unreachable");
export const isAlreadyExists = (error: unknown): boolean => hasErrorCode(error, "already_exists");
/** Returns whether a failed write may have been applied. */
export const isOutcomeUnknown = (error: unknown): boolean => hasErrorCode(error, "outcome_unknown");

export function errorMessage(error: unknown): string {
  return error instanceof Error && error.message !== "" ? error.message : String(error);
}

interface CommonOptions {
  signal?: AbortSignal | undefined;
  /** Sends the request without naming a user, so that the server does not authenticate it. */
  isAnonymous?: boolean;
}

interface NacosOptions extends CommonOptions {
  /** Sent as a form by a POST or PUT, and otherwise in the query string. */
  params?: Record<string, Value>;
  headers?: Record<string, string>;
}

interface Options extends NacosOptions {
  /** The value of each `{parameter}` in the route. */
  path?: Record<string, Value>;
  json?: unknown;
  archive?: File;
}

type NativeOptions<M extends Method, R> = InputOf<M, R> & CommonOptions;

/** The unknown fields of a request. If `R` is a union, also the routes that do not accept the request. */
type Mismatches<M extends Method, R, Given> = R extends unknown
  ? [Given] extends [NativeOptions<M, R>]
    ? UnknownFields<Given, NativeOptions<M, R>>
    : R
  : never;

/** The options argument, which is optional if the operation requires no input. */
type NativeArguments<M extends Method, R, Given> = [Mismatches<M, R, CommonOptions>] extends [never]
  ? [options?: Given & NoInfer<Reject<Mismatches<M, R, Given>>>]
  : [options: Given & NoInfer<Reject<Mismatches<M, R, Given>>>];

export const SESSION_PATH = "/quorate/v1/session";

export type SessionInfo = ResponseOf<"GET", typeof SESSION_PATH>;

/** Returns the URL path of an API route. A prefix replaces the route's default context path. */
const apiPath = (route: string): string => (PREFIX === "" ? route : PREFIX + route.replace(/^\/nacos\//, "/"));

function toSearchParams(params: Record<string, Value>): URLSearchParams {
  const sent = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value !== undefined) sent.set(name, String(value));
  }
  return sent;
}

async function send(method: Method, route: string, options: Options): Promise<Response> {
  const headers = new Headers(options.headers);
  // The server accepts the session cookie only with this header, and only if it belongs to this user.
  const name = options.isAnonymous === true ? undefined : user.peek();
  headers.set("Quorate-Console", toSearchParams({ prefix: PREFIX, user: name }).toString());
  let url = apiPath(route.replace(/\{(\w+)\}/g, (_, key: string) => encodeURIComponent(options.path?.[key] ?? "")));
  let body: BodyInit | null = null;
  const sent = toSearchParams(options.params ?? {});
  const hasBody = method === "POST" || method === "PUT";
  // The parameters of a native operation are always in the query string.
  const isForm = hasBody && !route.startsWith("/quorate/");
  if (!isForm && sent.size > 0) url += `?${sent.toString()}`;
  if (options.json !== undefined) {
    headers.set("Content-Type", "application/json");
    body = JSON.stringify(options.json);
  } else if (options.archive !== undefined) {
    headers.set("Content-Type", "application/zip");
    body = options.archive;
  } else if (hasBody) {
    body = isForm ? sent : new URLSearchParams();
  }
  try {
    const signal = options.signal ?? null;
    return await fetch(url, { method, headers, body, signal, credentials: "same-origin", cache: "no-store" });
  } catch (error) {
    if (error instanceof DOMException && error.name === "AbortError") throw error;
    throw new ApiError(0, 0, t(method === "GET" ? "noResponse" : "errorNoResponseToWrite"), 0, "unreachable");
  }
}

/** A Nacos response envelope, or any of the error bodies. */
interface ResponseBody extends Partial<Pick<Schemas["Error"], "error" | "change">> {
  code?: number;
  message?: Schemas["ErrorPage"]["message"];
  data?: unknown;
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Returns the server's own explanation of an error. */
function serverText(status: number, text: string, body: ResponseBody | undefined): string {
  const candidates = [body?.data, body?.error, body?.message];
  // If `message` is present, `error` holds only the HTTP reason phrase.
  if (body?.message !== undefined && body.data === undefined) candidates.reverse();
  const message = candidates.find((it): it is string => typeof it === "string" && it !== "");
  const plain = text.trim().replace(/^caused: (.*);$/s, "$1");
  // A proxy's error page is HTML.
  return message ?? (plain === "" || plain.startsWith("<") ? `HTTP ${status}` : plain.slice(0, 500));
}

const GATEWAY_ERRORS = new Set([502, 503, 504]);

async function toApiError(response: Response, method: Method, route: string, options: Options): Promise<ApiError> {
  const { status, headers } = response;
  const text = await response.text();
  const body = parseJson(text) as ResponseBody | undefined;
  const code = (headers.get("Quorate-Error") ?? "") as ErrorCode | "";
  // The node always sends a code, so this response comes from a proxy that cannot reach it.
  if (code === "" && GATEWAY_ERRORS.has(status)) {
    return new ApiError(status, 0, t(method === "GET" ? "noResponse" : "errorNoResponseToWrite"), 0, "unreachable");
  }
  // An unknown route has the same code as a missing resource. Only its message, which follows Nacos, differs.
  if (code === "not_found" && body?.message?.startsWith("No static resource ")) {
    return new ApiError(status, 0, t("errorUnknownRoute", { route }));
  }
  const details = Object.fromEntries(new URLSearchParams(headers.get("Quorate-Error-Details") ?? ""));
  if (code === "invalid_credentials" && headers.has("Quorate-Denied")) details["kind"] = "blocked";
  const message =
    code === "permission_denied"
      ? deniedMessage(details, { method, path: route, params: options.params ?? {}, json: options.json })
      : translateError(code, details, serverText(status, text, body));
  return new ApiError(status, body?.code ?? 0, message, body?.change, code, details);
}

/** Sends a request once. Nacos's import and clone routes report errors with status 200. */
async function sendChecked(method: Method, route: string, options: Options): Promise<Response> {
  const response = await send(method, route, options);
  if (response.ok && !response.headers.has("Quorate-Error")) return response;
  throw await toApiError(response, method, route, options);
}

/** Returns the session of the browser's cookie, which all tabs share. */
export const getSession = async (): Promise<SessionInfo> =>
  (await (await sendChecked("GET", SESSION_PATH, { isAnonymous: true })).json()) as SessionInfo;

/** Requests the session at the origin's root, without the path prefix or the cookie. */
export async function getRootSession(signal: AbortSignal): Promise<SessionInfo> {
  const headers = { "Quorate-Console": "prefix=" };
  const response = await fetch(SESSION_PATH, { headers, credentials: "omit", redirect: "error", signal });
  return (await response.json()) as SessionInfo;
}

/** Adopts the session of a login in another tab, if there is one and `mayAdopt` is set. Otherwise waits for a login. */
async function renewSession(logins: number, mayAdopt: boolean): Promise<void> {
  const name = mayAdopt ? (await getSession()).user : null;
  // A login may have completed since the request was sent.
  if (sessionCounts().logins !== logins) return;
  if (name === null) await waitForLogin();
  else startSession(name);
}

/**
 * Sends a request. If the session has ended, waits for a login and retries, but only for the same user.
 *
 * @throws {ApiError} if the request fails
 */
async function request(method: Method, route: string, options: Options = {}): Promise<Response> {
  const originalUser = user.peek();
  const { logouts } = sessionCounts();
  for (let attempt = 0; ; attempt++) {
    const { logins } = sessionCounts();
    try {
      return await sendChecked(method, route, options);
    } catch (error) {
      if (!hasErrorCode(error, "unauthenticated")) throw error;
    }
    // Adopt only once: a node that keeps rejecting a valid session must not cause an endless loop.
    await renewSession(logins, attempt === 0);
    if (originalUser !== "" && originalUser !== user.peek()) throw new ApiError(0, 0, t("otherUser"));
    if (method !== "GET" && sessionCounts().logouts !== logouts) throw new ApiError(0, 0, t("canceledByLogout"));
  }
}

/**
 * Calls a native operation and returns the parsed JSON response.
 *
 * @throws {ApiError} if the request fails
 */
export function requestJson<M extends Method, R extends JsonRoute<M>, Given extends NativeOptions<M, R>>(
  method: M,
  route: R,
  ...options: NativeArguments<M, R, Given>
): Promise<ResponseOf<M, R>>;
export async function requestJson(method: Method, route: string, options?: object): Promise<unknown> {
  return parseJson(await (await request(method, route, options)).text());
}

/**
 * Downloads a file from a native route.
 *
 * @throws {ApiError} if the request fails
 */
export function download<R extends DownloadRoute, Given extends NativeOptions<"GET", R>>(
  route: R,
  ...options: NativeArguments<"GET", R, Given>
): Promise<Blob>;
export async function download(route: string, options?: object): Promise<Blob> {
  return (await request("GET", route, options)).blob();
}

/**
 * Sends a ZIP archive to a native route and returns the parsed JSON response.
 *
 * @throws {ApiError} if the request fails
 */
export function upload<R extends UploadRoute>(
  route: R,
  archive: File,
  params: InputOf<"POST", R>["params"],
  signal?: AbortSignal,
): Promise<ResponseOf<"POST", R>>;
export async function upload(route: string, archive: File, params: unknown, signal?: AbortSignal): Promise<unknown> {
  return parseJson(await (await request("POST", route, { archive, params, signal } as Options)).text());
}

/** Returns the URL path of a route, for a link or an example. */
export const apiLink = (route: LinkRoute | NacosRoute): string => apiPath(route);

/**
 * Calls a Nacos-compatible route.
 *
 * @throws {ApiError} if the request fails
 */
export const requestNacos = (method: Method, route: NacosRoute, options?: NacosOptions): Promise<Response> =>
  request(method, route, options);

/**
 * Calls a Nacos-compatible route and returns the `data` field of the response envelope.
 *
 * @throws {ApiError} if the request fails or `code` is not 0
 */
export async function requestData<T>(method: Method, route: NacosRoute, options?: NacosOptions): Promise<T> {
  const body = parseJson(await (await request(method, route, options)).text()) as ResponseBody | undefined;
  if (body?.code !== 0) throw new ApiError(200, body?.code ?? 0, serverText(200, "", body));
  return body.data as T;
}
