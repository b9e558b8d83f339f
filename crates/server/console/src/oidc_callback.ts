// A browser that comes back from an issuer. What it brings leaves the address before anything looks at that, and
// the view that was open is there again.

const KEPT = "quorate.login";
const RETURN = "/console/login";

/** Where an issuer sends people back to: the second address is for clusters with several. */
export function returnAddresses(entry: string): string[] {
  const ofAll = location.origin + RETURN;
  // The server encodes names as forms do.
  const name = new URLSearchParams([["", entry]]).toString().slice(1);
  return name === "" ? [ofAll] : [ofAll, `${ofAll}/${name}`];
}

export interface Returned {
  /** What the server gave along, by which it knows its own login. */
  kept: unknown;
  code: string;
  state: string;
  iss: string | null;
  /** Why the issuer let nobody in. */
  error: string;
}

/** Remembers in this tab what a login needs at its end, and where one is. */
export function returnTo(kept: unknown): void {
  sessionStorage.setItem(KEPT, JSON.stringify({ kept, view: location.href }));
}

function read(): Returned | undefined {
  if (location.pathname !== RETURN) return undefined;
  const asked = new URL(location.href).searchParams;
  let before: { kept?: unknown; view?: string } = {};
  try {
    before = JSON.parse(sessionStorage.getItem(KEPT) ?? "{}") as typeof before;
    sessionStorage.removeItem(KEPT);
  } catch {
    // Then nothing of it is known.
  }
  const { kept, view = "/console/" } = before;
  history.replaceState(null, "", view);
  const of = (name: string) => asked.get(name) ?? "";
  return { kept, code: of("code"), state: of("state"), iss: asked.get("iss"), error: of("error_description") || of("error") };
}

let returned = read();

/** What the browser has come back with, once. */
export function takeReturned(): Returned | undefined {
  const taken = returned;
  returned = undefined;
  return taken;
}
