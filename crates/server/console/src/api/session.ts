// API for login and logout. The session is in an HttpOnly cookie, so scripts never see a token.

import { signal } from "@preact/signals";

import { BASE, PREFIX } from "../base_path.ts";
import { isFromContextRoot } from "../bookmarks.ts";
import { hasCallback } from "../oidc_callback.ts";
import { endSession, hideSession, sessionCounts, stage, startSession, user } from "../session.ts";
import { changeAccess } from "./access.ts";
import {
  getRootSession,
  getSession,
  requestData,
  requestJson,
  requestNacos,
  SESSION_PATH,
  type SessionInfo,
} from "./client.ts";

const PROBE_TIMEOUT_MS = 2000;

/** Notifies the other tabs of a session change, which they would otherwise detect on their next request. */
const tabs = new BroadcastChannel(`quorate.session${PREFIX}`);
// oxlint-disable-next-line require-post-message-target-origin -- a BroadcastChannel has no target origin
const notifyTabs = (): void => tabs.postMessage(null);

async function followOtherTab(): Promise<void> {
  const { logins } = sessionCounts();
  const { user: name } = await getSession();
  if (sessionCounts().logins !== logins || stage.peek() === "unknown") return;
  if (name === null) hideSession();
  else startSession(name);
}

tabs.addEventListener("message", () => void followOtherTab().catch(() => undefined));

/** Returns whether `/console/` on this origin leads to the given cluster. */
async function isServedAtRoot(cluster: string): Promise<boolean> {
  try {
    return (await getRootSession(AbortSignal.timeout(PROBE_TIMEOUT_MS))).cluster === cluster;
  } catch {
    return false;
  }
}

const getServerState = async (): Promise<{ login_page_enabled: string }> =>
  (await requestNacos("GET", "/v3/console/server/state")).json();

/** Fetches the auth mode and the current user, and sets `stage`. */
export async function loadAuthState(): Promise<void> {
  const [state, session] = await Promise.all([getServerState(), getSession()]);
  // Prefer `/console/`, because OIDC providers know its redirect URI and it has its own cookie.
  if (isFromContextRoot && PREFIX !== "" && (await isServedAtRoot(session.cluster))) {
    location.replace(`/console/${location.pathname.slice(BASE.length)}${location.search}`);
    return;
  }
  if (stage.value !== "unknown") return;
  if (state.login_page_enabled !== "true") stage.value = "open";
  // The login form completes an OIDC login, which replaces any existing session.
  else if (session.user === null || hasCallback()) stage.value = "closed";
  else startSession(session.user);
}

/** Set if the last logout could not be replicated, so that a copy of the cookie would still be valid. */
export const isLogoutIncomplete = signal(false);

/** Starts the session that a login response has set, in all tabs. */
export function completeLogin(session: SessionInfo): void {
  isLogoutIncomplete.value = false;
  startSession(session.user ?? "");
  notifyTabs();
}

export async function logIn(username: string, password: string): Promise<void> {
  completeLogin(await requestJson("POST", SESSION_PATH, { json: { username, password }, isAnonymous: true }));
}

/**
 * Changes the user's own password and logs in again, because existing sessions end with the old password.
 * Only an administrator may set an overlap.
 */
export async function changePassword(username: string, newPassword: string, overlapSeconds: number): Promise<void> {
  if (overlapSeconds === 0) await requestData("PUT", "/v3/auth/user", { params: { username, newPassword } });
  else await changeAccess({ setPassword: { name: username, password: newPassword, overlapSeconds } });
  await logIn(username, newPassword);
}

/**
 * Ends the session on the server and in all tabs.
 *
 * @throws {ApiError} if the browser is still logged in
 */
export async function logOut(): Promise<void> {
  const name = user.peek();
  try {
    await requestJson("DELETE", SESSION_PATH);
  } catch (error) {
    // A node without quorum still deletes the cookie.
    const remaining = await getSession().catch(() => ({ user: name }));
    if (remaining.user === name) throw error;
    isLogoutIncomplete.value = true;
  }
  endSession();
  notifyTabs();
}
