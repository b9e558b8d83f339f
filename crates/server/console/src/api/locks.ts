// Lock API: lists the held locks and releases them.

import { requestJson } from "./client.ts";

const PATH = "/quorate/v1/locks";
/** The server's largest page. */
const MAX_LOCKS = 1000;

export interface Lock {
  name: string;
  kind: "simple" | "reentrant" | "nonReentrant";
  /** Absent for locks that the Java SDK acquired without an owner. */
  owner: string | null;
  /** The number of times that the owner has acquired a reentrant lock. */
  holds: number;
  /** The fencing token. `null` unless the lock is `simple` and the caller can release it. */
  token: number | null;
  remainingMs: number;
}

export interface LockList {
  total: number;
  locks: Lock[];
}

/** Returns the held locks. A non-empty `name` filters them. */
export async function listLocks(name: string, signal?: AbortSignal): Promise<LockList> {
  const params = { name: name || undefined, limit: MAX_LOCKS };
  return (await requestJson("GET", PATH, { params, signal })) as LockList;
}

/** Releases a lock. Fails if it has been acquired again, because it then has another token. */
export async function releaseLock({ name, token }: Lock): Promise<void> {
  await requestJson("POST", `${PATH}/release`, { json: { name, token } });
}
