// Logging in at an issuer: the browser goes there and comes back with a code, which the server changes for a token.

import { enter } from "../session.ts";
import { type Returned, returnTo } from "../oidc_callback.ts";
import { ask } from "./client.ts";

const PATH = "/quorate/v1/login";

/** Where one can log in beside the cluster itself. */
export async function issuers(): Promise<string[]> {
  const told = (await ask("GET", PATH, { isAnonymous: true })) as { issuers: string[] } | undefined;
  return told?.issuers ?? [];
}

/** Leaves the page for an issuer's. */
export async function goTo(issuer: string): Promise<void> {
  const told = await ask("POST", `${PATH}/begin`, { json: { issuer }, isAnonymous: true });
  const { address, kept } = told as { address: string; kept: unknown };
  returnTo(kept);
  location.assign(address);
}

/** Logs in whoever has come back. */
export async function logInReturned({ kept, code, state, iss }: Returned): Promise<void> {
  const json = { kept, code, state, iss };
  const told = await ask("POST", `${PATH}/end`, { json, isAnonymous: true });
  const { username, accessToken } = told as { username: string; accessToken: string };
  enter(username, accessToken);
}
