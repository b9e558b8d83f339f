// The rows of readers or callers, and the period that their records cover.

import type { ComponentChildren, JSX } from "preact";

import type { Observation } from "../api/observation.ts";
import type { Reader } from "../api/usage.ts";
import { formatDateTime, t } from "../i18n.ts";
import { AddressLink, ApplicationLink, protocolName } from "./application.tsx";

/** States when observation began, and the most recent gap in it. */
export function observationText({ observedSince, gaps }: Observation): string {
  const began = t("usageObservedSince", { time: formatDateTime(observedSince) });
  const gap = gaps.at(-1);
  if (gap === undefined) return began;
  return `${began} ${t("usageGaps", { n: gaps.length, from: formatDateTime(gap.from), to: formatDateTime(gap.to) })}`;
}

export const CLIENT_COLUMNS = ["application", "address", "user", "clientSdk"] as const;

export const readerKey = (reader: Reader): string => JSON.stringify({ ...reader, lastSeen: 0 });

interface ClientRowProps {
  client: Partial<Reader> & Pick<Reader, "application" | "nameSource" | "address" | "protocol"> & { clientId?: string };
  /** The cell after `CLIENT_COLUMNS`. */
  children: ComponentChildren;
}

export function ClientRow({ client, children }: ClientRowProps): JSX.Element {
  const { application, nameSource, address, port, user, sdk, protocol, clientId } = client;
  return (
    <tr>
      <td>
        <ApplicationLink name={application} source={nameSource} />
      </td>
      <td>
        <AddressLink address={port ? `${address}:${port}` : address} id={clientId ?? address} />
      </td>
      <td data-label={t("user")}>{user || undefined}</td>
      <td class="muted">{[sdk, protocolName(protocol)].filter(Boolean).join(" · ")}</td>
      <td>{children}</td>
    </tr>
  );
}
