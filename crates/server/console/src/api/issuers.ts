// OIDC login with the authorization code flow. The server exchanges the code and sets the session cookie.

import { type OidcCallback, savePendingLogin } from "../oidc_callback.ts";
import { requestJson } from "./client.ts";
import { completeLogin } from "./session.ts";

const PATH = "/quorate/v1/login";

/** Returns the names of the issuers that offer browser login. */
export async function listLoginIssuers(): Promise<string[]> {
  const response = await requestJson("GET", PATH, { isAnonymous: true });
  return response?.issuers ?? [];
}

/** Redirects the browser to the provider's login page. */
export async function beginOidcLogin(issuer: string): Promise<void> {
  const { address, kept } = await requestJson("POST", `${PATH}/begin`, { json: { issuer }, isAnonymous: true });
  savePendingLogin(kept);
  location.assign(address);
}

/** Sends the authorization code to the server and starts the session. */
export async function completeOidcLogin({ kept, code, state, iss }: OidcCallback): Promise<void> {
  const json = { kept, code, state, iss };
  completeLogin(await requestJson("POST", `${PATH}/end`, { json, isAnonymous: true }));
}
