// The status of services and instances, in terms of what clients receive.

import type { JSX } from "preact";

import {
  type Instance,
  SERVICE_STATUSES,
  type ServiceRow,
  UNHEALTHY_REASONS,
  type UnhealthyCause,
} from "../../api/services.ts";
import { Badge, Status } from "../../components/badge.tsx";
import { formatDateTime, t } from "../../i18n.ts";

export const STATUS_TONES = { ok: "good", degraded: "warn", down: "bad", empty: "neutral" } as const;

export function ServiceStatusLabel({ service: { status } }: { service: ServiceRow }): JSX.Element {
  // During an upgrade, an older node can respond without a status.
  if (!SERVICE_STATUSES.includes(status)) return <Status>{t("serviceStatusUnknown")}</Status>;
  return <Status tone={STATUS_TONES[status]}>{t(`serviceStatus_${status}`)}</Status>;
}

/** Explains why instances of a service are not available. Empty for a healthy service. */
export function describeProblems({ instances, healthy, disabled, isProtected, status }: ServiceRow): string {
  const problems = [
    isProtected && t("protectionActive"),
    healthy < instances && t("unhealthyCount", { n: instances - healthy }),
    disabled > 0 && t("offlineCount", { n: disabled }),
    // The server does not count instances with weight 0, so they are named only if no other cause exists.
    (status === "down" || status === "degraded") && healthy === instances && disabled === 0 && t("zeroWeight"),
  ];
  return problems.filter((it) => it !== false).join(" · ");
}

function Cause({ cause: { reason, httpStatus, time } }: { cause: UnhealthyCause }): JSX.Element {
  const known = UNHEALTHY_REASONS.find((it) => it === reason);
  const timeLabel = reason === "heartbeat_missed" ? "lastHeartbeatAt" : "lastCheckAt";
  return (
    <small class="cell-note" title={time === null ? undefined : t(timeLabel, { time: formatDateTime(time) })}>
      {known === undefined ? reason : t(`unhealthy_${known}`, { status: String(httpStatus) })}
    </small>
  );
}

export function InstanceStatus({ instance }: { instance: Instance }): JSX.Element {
  const { isHealthy, isEnabled, weight, unhealthy } = instance;
  // Green is reserved for instances that receive traffic.
  const healthyTone = isEnabled && weight > 0 ? "good" : "neutral";
  return (
    <>
      <span class="inline">
        <Status tone={isHealthy ? healthyTone : "bad"}>{t(isHealthy ? "healthy" : "unhealthy")}</Status>
        {!isEnabled && <Badge tone="warn">{t("instanceOffline")}</Badge>}
        {isEnabled && weight === 0 && <Badge tone="warn">{t("instanceNoTraffic")}</Badge>}
      </span>
      {unhealthy && <Cause cause={unhealthy} />}
    </>
  );
}
