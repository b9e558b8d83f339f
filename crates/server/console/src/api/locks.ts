// Lock API: lists the held locks and releases them.

import { requestJson } from "./client.ts";
import type { Schemas } from "./schema.ts";

const PATH = "/quorate/v1/locks";
/** The server's largest page. */
const MAX_LOCKS = 1000;

export type Lock = LockList["locks"][number];
/** A lock that can be released, because its token is known. */
export type ReleasableLock = Lock & { token: number };
export type LockList = Schemas["Locks"];

/** Returns the held locks. A non-empty `name` filters them. */
export async function listLocks(name: string, signal?: AbortSignal): Promise<LockList> {
  const params = { name: name || undefined, limit: MAX_LOCKS };
  return await requestJson("GET", PATH, { params, signal });
}

/** Releases a lock. Fails if it has been acquired again, because it then has another token. */
export async function releaseLock({ name, token }: ReleasableLock): Promise<void> {
  await requestJson("POST", `${PATH}/release`, { json: { name, token } });
}
