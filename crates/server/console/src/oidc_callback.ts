// Handles the OIDC redirect. On load, removes the callback parameters from the URL before the router reads it, and
// restores the URL that was open before login.

import type { Schemas } from "./api/schema.ts";
import { BASE } from "./base_path.ts";

const STORAGE_KEY = "quorate.login";
const CALLBACK_PATH = `${BASE}login`;

/** Returns the redirect URIs to register at the provider. The second is used when a cluster has several providers. */
export function redirectUris(entry: string): string[] {
  const sharedUri = location.origin + CALLBACK_PATH;
  // Match the server, which form-encodes the name.
  const name = new URLSearchParams([["", entry]]).toString().slice(1);
  return name === "" ? [sharedUri] : [sharedUri, `${sharedUri}/${name}`];
}

export type LoginTicket = Schemas["LoginTicket"];

export interface OidcCallback {
  /** Login state from the server, which must be sent back to complete the login. */
  kept: LoginTicket | undefined;
  code: string;
  state: string;
  iss: string | null;
  /** The provider's error description. Empty on success. */
  error: string;
}

/** Saves the login state and the current URL in this tab before the redirect to the provider. */
export function savePendingLogin(kept: LoginTicket): void {
  sessionStorage.setItem(STORAGE_KEY, JSON.stringify({ kept, view: location.href }));
}

function readCallback(): OidcCallback | undefined {
  if (location.pathname !== CALLBACK_PATH) return undefined;
  const params = new URL(location.href).searchParams;
  let saved: { kept?: LoginTicket; view?: string } = {};
  try {
    saved = JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "{}") as typeof saved;
    sessionStorage.removeItem(STORAGE_KEY);
  } catch {
    // Without the saved state, the login form rejects the callback.
  }
  const { kept, view = BASE } = saved;
  history.replaceState(null, "", view);
  const param = (name: string) => params.get(name) ?? "";
  return {
    kept,
    code: param("code"),
    state: param("state"),
    iss: params.get("iss"),
    error: param("error_description") || param("error"),
  };
}

let pendingCallback = readCallback();

export const hasCallback = (): boolean => pendingCallback !== undefined;

/** Returns the OIDC callback on the first call, and `undefined` afterward. */
export function takeCallback(): OidcCallback | undefined {
  const taken = pendingCallback;
  pendingCallback = undefined;
  return taken;
}
