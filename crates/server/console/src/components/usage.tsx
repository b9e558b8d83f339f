// The table of readers or callers, and the period that their records cover.

import type { JSX } from "preact";

import type { Observation } from "../api/observation.ts";
import type { Reader } from "../api/usage.ts";
import { formatDateTime, t } from "../i18n.ts";
import { href } from "../router.ts";
import { Status } from "./badge.tsx";
import { RelativeTime } from "./time.tsx";

const PROTOCOLS = { http: "HTTP", grpc: "gRPC", dns: "DNS" } as const;

/** States when observation began, and the most recent gap in it. */
export function observationText({ observedSince, gaps }: Observation): string {
  const began = t("usageObservedSince", { time: formatDateTime(observedSince) });
  const gap = gaps.at(-1);
  if (gap === undefined) return began;
  return `${began} ${t("usageGaps", { n: gaps.length, from: formatDateTime(gap.from), to: formatDateTime(gap.to) })}`;
}

function ReaderRow({ reader }: { reader: Reader }): JSX.Element {
  const { application, nameSource, address, port, user, sdk, protocol, isSubscribed, lastSeen } = reader;
  return (
    <tr>
      <td class="client-name">
        {application || <span class="muted">{t("usageUnnamed")}</span>}
        {(nameSource === "service" || nameSource === "user") && (
          <small class="muted"> {t(`usageNameFrom_${nameSource}`)}</small>
        )}
      </td>
      <td>
        <a class="link mono" href={href("clients", { q: address })}>
          {port === 0 ? address : `${address}:${port}`}
        </a>
      </td>
      <td data-label={t("user")}>{user || undefined}</td>
      <td class="muted">{sdk || undefined}</td>
      <td class="muted">{PROTOCOLS[protocol]}</td>
      <td>{isSubscribed ? <Status tone="good">{t("usageSubscribed")}</Status> : <RelativeTime ms={lastSeen} />}</td>
    </tr>
  );
}

export function ReaderTable({ label, readers }: { label: string; readers: Reader[] }): JSX.Element {
  const columns = ["application", "address", "user", "subscriberClient", "listenerProtocol", "usageLastSeen"] as const;
  return (
    <table aria-label={label}>
      <thead>
        <tr>
          {columns.map((it) => (
            <th key={it}>{t(it)}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {readers.map((it) => (
          <ReaderRow key={JSON.stringify({ ...it, lastSeen: 0 })} reader={it} />
        ))}
      </tbody>
    </table>
  );
}
