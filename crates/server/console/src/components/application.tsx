// Links to an application and to the clients at an address.

import type { JSX } from "preact";

import type { Client } from "../api/clients.ts";
import { t } from "../i18n.ts";
import { href, queryParam } from "../router.ts";

export const applicationHref = (name: string): string =>
  href("client", { ...(name === "" ? { unnamed: "1" } : { name }), here: queryParam("here") });

export const protocolName = (protocol: string): string => (protocol === "grpc" ? "gRPC" : protocol.toUpperCase());

/** Returns the origin of a name that the client did not report. */
export const nameOrigin = (source: Client["nameSource"] | undefined): string | undefined =>
  source === "service" || source === "user" ? t(`clientNameFrom_${source}`) : undefined;

export function ApplicationLink({ name, source }: { name: string; source?: Client["nameSource"] }): JSX.Element {
  return (
    <a class="link client-name" href={applicationHref(name)} title={nameOrigin(source)}>
      {name || t("clientUnnamed")}
    </a>
  );
}

export function AddressLink({ address, id = address }: { address: string; id?: string | undefined }): JSX.Element {
  return (
    <a class="link mono" href={href("client", { id })}>
      {address}
    </a>
  );
}
