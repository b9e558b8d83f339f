// HTTP client: parameter encoding, authentication and error handling.

import { bearerToken, stage, waitForLogin, user } from "../session.ts";
import { t } from "../i18n.ts";
import type { ErrorCode } from "./error_codes.ts";
import { forbiddenMessage } from "./forbidden.ts";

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
export const isConflict = (error: unknown): boolean =>
  error instanceof ApiError && (error.code === CONFLICT || error.status === 409);
export const isNotFound = (error: unknown): boolean => error instanceof ApiError && error.status === 404;

export const hasErrorCode = (error: unknown, ...codes: ErrorCode[]): error is ApiError =>
  error instanceof ApiError && codes.some((code) => code === error.errorCode);
export const isPermissionDenied = (error: unknown): boolean => hasErrorCode(error, "permission_denied", "local_only");
export const isQuorumError = (error: unknown): boolean => hasErrorCode(error, "no_leader", "no_quorum");
export const isUnreachable = (error: unknown): boolean => hasErrorCode(error, "unreachable");
export const isAlreadyExists = (error: unknown): boolean => hasErrorCode(error, "already_exists");
/** Returns whether a failed write may have been applied. */
export const isOutcomeUnknown = (error: unknown): boolean => hasErrorCode(error, "outcome_unknown");

export function errorMessage(error: unknown): string {
  return error instanceof Error && error.message !== "" ? error.message : String(error);
}

interface Options {
  params?: Record<string, Value>;
  headers?: Record<string, string>;
  /** JSON body, sent instead of `params`. */
  json?: unknown;
  /** File uploaded with `params` as multipart form data. */
  file?: File;
  signal?: AbortSignal | undefined;
  /** Omits the access token. */
  isAnonymous?: boolean;
}

type Method = "GET" | "POST" | "PUT" | "DELETE";

function toSearchParams(params: Record<string, Value>): URLSearchParams {
  const sent = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value !== undefined) sent.set(name, String(value));
  }
  return sent;
}

async function send(method: Method, path: string, options: Options): Promise<Response> {
  const headers = new Headers(options.headers);
  if (bearerToken() !== "" && options.isAnonymous !== true) headers.set("Authorization", `Bearer ${bearerToken()}`);
  let [url, body]: [string, BodyInit | null] = [path, null];
  const sent = toSearchParams(options.params ?? {});
  if (options.json !== undefined) {
    headers.set("Content-Type", "application/json");
    body = JSON.stringify(options.json);
  } else if (method === "GET" || method === "DELETE") {
    if (sent.size > 0) url = `${path}?${sent.toString()}`;
  } else if (options.file === undefined) {
    body = sent;
  } else {
    body = new FormData();
    for (const [name, value] of sent) body.set(name, value);
    body.set("file", options.file);
  }
  try {
    const signal = options.signal ?? null;
    return await fetch(url, { method, headers, body, signal, credentials: "omit", cache: "no-store" });
  } catch (error) {
    if (error instanceof DOMException && error.name === "AbortError") throw error;
    throw new ApiError(0, 0, t("noResponse"), 0, "unreachable");
  }
}

interface ResponseBody {
  code?: number;
  message?: string;
  data?: unknown;
  error?: string;
  change?: number;
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function toApiError(status: number, text: string, explainForbidden: () => string): ApiError {
  const body = parseJson(text) as ResponseBody | undefined;
  const candidates = [body?.data, body?.error, body?.message];
  // If `message` is present, `error` holds only the HTTP reason phrase.
  if (body?.message !== undefined && body.data === undefined) candidates.reverse();
  if (status === 403 && /\bCode: 403\b/.test(text)) return new ApiError(status, 0, explainForbidden(), 0, "permission_denied");
  // Without access control, admin operations are allowed only from the node's own host.
  if (status === 403 && stage.peek() === "open" && !text.includes("another site")) {
    return new ApiError(status, 0, t("localhostOnly"), 0, "local_only");
  }
  const message = candidates.find((it): it is string => typeof it === "string" && it !== "");
  const shown = message ?? (text.trim().slice(0, 500) || `HTTP ${status}`);
  return new ApiError(status, body?.code ?? 0, shown, body?.change, codeFromText(shown));
}

/** Derives the error code from the failure phrases of a server that sends no codes. */
function codeFromText(message: string): ErrorCode | "" {
  if (message.includes("no leader")) return "no_leader";
  if (message.includes("failed to notify majority")) return "no_quorum";
  if (message.includes("outcome unknown")) return "outcome_unknown";
  return message.includes("already exist") ? "already_exists" : "";
}

/** Returns whether the token is missing or expired. Like Nacos, the server reports this with HTTP 403. */
const isUnauthenticated = (error: ApiError): boolean => error.status === 403 && /\bCode: 401\b/.test(error.message);

/**
 * Sends a request. If the session has expired, waits for a login and retries, but only for the same user.
 *
 * @throws {ApiError} if the request fails
 */
export async function request(method: Method, path: string, options: Options = {}): Promise<Response> {
  const originalUser = user.peek();
  for (;;) {
    const sentToken = bearerToken();
    const response = await send(method, path, options);
    if (response.ok) return response;
    const explainForbidden = () => forbiddenMessage(method, path, options.params ?? {}, options.json);
    const error = toApiError(response.status, await response.text(), explainForbidden);
    if (!isUnauthenticated(error) || stage.value === "open") throw error;
    // If the token has changed, a concurrent request has already triggered the login.
    if (bearerToken() === sentToken) await waitForLogin();
    if (originalUser !== "" && originalUser !== user.peek()) throw new ApiError(0, 0, t("otherUser"));
  }
}

/**
 * Sends a request and returns the parsed JSON response.
 *
 * @throws {ApiError} if the request fails
 */
export async function requestJson(method: Method, path: string, options: Options = {}): Promise<unknown> {
  return parseJson(await (await request(method, path, options)).text());
}

/**
 * Downloads a file.
 *
 * @throws {ApiError} if the request fails
 */
export async function download(path: string, params: Options["params"] = {}): Promise<Blob> {
  return (await request("GET", path, { params })).blob();
}

/**
 * Sends a request and returns the `data` field of the Nacos response envelope.
 *
 * @throws {ApiError} if the request fails or `code` is not 0
 */
export async function requestData<T>(method: Method, path: string, options: Options = {}): Promise<T> {
  const body = (await requestJson(method, path, options)) as ResponseBody | undefined;
  if (body?.code !== 0) throw new ApiError(200, body?.code ?? 0, String(body?.data ?? body?.message ?? ""));
  return body.data as T;
}
