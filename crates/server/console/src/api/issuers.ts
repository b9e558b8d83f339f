// OIDC login with the authorization code flow. The server exchanges the code and sets the session cookie.

import { type LoginTicket, type OidcCallback, savePendingLogin } from "../oidc_callback.ts";
import { requestJson } from "./client.ts";
import { completeLogin } from "./session.ts";

const PATH = "/quorate/v1/login";

/** Returns the names of the issuers that offer browser login. */
export async function listLoginIssuers(): Promise<string[]> {
  return (await requestJson("GET", PATH, { isAnonymous: true })).issuers;
}

/** Redirects the browser to the provider's login page. */
export async function beginOidcLogin(issuer: string): Promise<void> {
  const { address, kept } = await requestJson("POST", `${PATH}/begin`, { json: { issuer }, isAnonymous: true });
  savePendingLogin(kept);
  location.assign(address);
}

/** Sends the authorization code to the server and starts the session. */
export async function completeOidcLogin(kept: LoginTicket, { code, state, iss }: OidcCallback): Promise<void> {
  const json = { kept, code, state, iss };
  const session = await requestJson("POST", `${PATH}/end`, { json, isAnonymous: true });
  // Only a request without the `Quorate-Console` header receives a token.
  if ("accessToken" in session) throw new TypeError("unexpected response to a console login");
  completeLogin(session);
}
