// One request to the server: how parameters are sent, who asks, and what went wrong.

import { bearer, stage, untilLoggedIn, user } from "../session.ts";
import { say } from "../i18n.ts";
import { refusal } from "./forbidden.ts";

type Value = string | number | boolean | undefined;

/** Why something was not done, in the server's words. */
export class Trouble extends Error {
  constructor(
    readonly status: number,
    readonly code: number,
    message: string,
    /** Which of several changes, from 1. */
    readonly part = 0,
  ) {
    super(message);
  }
}

const CONFLICT = 20005;
export const isConflict = (error: unknown): boolean =>
  error instanceof Trouble && (error.code === CONFLICT || error.status === 409);
export const isAbsent = (error: unknown): boolean => error instanceof Trouble && error.status === 404;

export function textOf(error: unknown): string {
  return error instanceof Error && error.message !== "" ? error.message : String(error);
}

interface Options {
  params?: Record<string, Value>;
  headers?: Record<string, string>;
  /** Sent as JSON, instead of parameters in the body. */
  json?: unknown;
  /** Sent beside the parameters, as a form does. */
  file?: File;
  signal?: AbortSignal | undefined;
  /** Without the token of a login. */
  isAnonymous?: boolean;
}

type Method = "GET" | "POST" | "PUT" | "DELETE";

function pairs(params: Record<string, Value>): URLSearchParams {
  const sent = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value !== undefined) sent.set(name, String(value));
  }
  return sent;
}

async function send(method: Method, path: string, options: Options): Promise<Response> {
  const headers = new Headers(options.headers);
  if (bearer() !== "" && options.isAnonymous !== true) headers.set("Authorization", `Bearer ${bearer()}`);
  let [url, body]: [string, BodyInit | null] = [path, null];
  const sent = pairs(options.params ?? {});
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
    throw new Trouble(0, 0, say("noAnswer"));
  }
}

interface Answer {
  code?: number;
  message?: string;
  data?: unknown;
  error?: string;
  change?: number;
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function troubleOf(status: number, text: string, why: () => string): Trouble {
  const answer = parsed(text) as Answer | undefined;
  const told = [answer?.data, answer?.error, answer?.message];
  // The reason phrase stands in `error` where there is a message as well.
  if (answer?.message !== undefined && answer.data === undefined) told.reverse();
  if (status === 403 && /\bCode: 403\b/.test(text)) return new Trouble(status, 0, why());
  // Where nobody logs in, what administers is for who is there.
  if (status === 403 && stage.peek() === "open" && !text.includes("another site")) {
    return new Trouble(status, 0, say("atNode"));
  }
  const message = told.find((it): it is string => typeof it === "string" && it !== "");
  const shown = message ?? (text.trim().slice(0, 500) || `HTTP ${status}`);
  return new Trouble(status, answer?.code ?? 0, shown, answer?.change);
}

/** Whether it is not known who asks: a token that has ended, or none. */
const isStranger = (trouble: Trouble): boolean => trouble.status === 403 && /\bCode: 401\b/.test(trouble.message);

/** Waits where a login has ended for the next one, and asks again if that is the same person's. */
async function answered(method: Method, path: string, options: Options): Promise<Response> {
  const asker = user.peek();
  for (;;) {
    const known = bearer();
    const response = await send(method, path, options);
    if (response.ok) return response;
    const why = () => refusal(method, path, options.params ?? {}, options.json);
    const trouble = troubleOf(response.status, await response.text(), why);
    if (!isStranger(trouble) || stage.value === "open") throw trouble;
    // Another request may have found it out before.
    if (bearer() === known) await untilLoggedIn();
    if (asker !== "" && asker !== user.peek()) throw new Trouble(0, 0, say("otherUser"));
  }
}

/**
 * Asks the server for JSON.
 *
 * @throws {Trouble} when it is refused or cannot be done
 */
export async function ask(method: Method, path: string, options: Options = {}): Promise<unknown> {
  return parsed(await (await answered(method, path, options)).text());
}

/**
 * Asks the server for a file.
 *
 * @throws {Trouble} when it is refused or cannot be done
 */
export async function load(path: string, params: Options["params"] = {}): Promise<Blob> {
  return (await answered("GET", path, { params })).blob();
}

/**
 * Asks where answers come in an envelope, which is taken off.
 *
 * @throws {Trouble} when it is refused or cannot be done
 */
export async function call<T>(method: Method, path: string, options: Options = {}): Promise<T> {
  const answer = (await ask(method, path, options)) as Answer | undefined;
  if (answer?.code !== 0) throw new Trouble(200, answer?.code ?? 0, String(answer?.data ?? answer?.message ?? ""));
  return answer.data as T;
}
