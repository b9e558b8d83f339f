// The status of services and instances, in terms of what clients receive.

import type { JSX } from "preact";

import type { Instance, InstanceList, ServiceRow, UnhealthyCause } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge, Status, type Tone } from "../../components/badge.tsx";
import { formatDateTime, t, translateCode } from "../../i18n.ts";
import { causeText } from "../../instance_causes.ts";
import { describeOverrides, hasOverrides } from "./overrides.ts";

export const STATUS_TONES = { ok: "good", degraded: "warn", down: "bad", empty: "neutral" } as const;

export function serviceStatus({ status, instances, unchecked }: ServiceRow): { tone: Tone; children: string } {
  if (status === "ok" && unchecked === instances) return { tone: "neutral", children: t("instanceNotChecked") };
  return { tone: STATUS_TONES[status], children: t(`serviceStatus_${status}`) };
}

export function ServiceStatusLabel({ service }: { service: ServiceRow }): JSX.Element {
  return <Status {...serviceStatus(service)} />;
}

/** Explains why instances of a service are not available. Empty for a healthy service. */
export function describeProblems({ instances, healthy, disabled, isProtected, status, outage }: ServiceRow): string {
  if (instances === 0) return outage?.cause ? causeText(outage.cause) : "";
  const problems = [
    isProtected && healthy < instances && t("protectionActive"),
    healthy < instances && t("unhealthyCount", { n: instances - healthy }),
    disabled > 0 && t("offlineCount", { n: disabled }),
    // The server does not count instances with weight 0, so they are named only if no other cause exists.
    (status === "down" || status === "degraded") && healthy === instances && disabled === 0 && t("zeroWeight"),
  ];
  return problems.filter((it) => it !== false).join(" · ");
}

/** States whether a threshold turns protection on, and when it then applies. */
export function describeThreshold(threshold: number): string {
  if (threshold < 0) return t("protectionOff");
  return threshold === 0 ? t("protectionOnAtZero") : t("protectionOn", { threshold: String(threshold) });
}

/** Warns while the protection threshold sends traffic to unhealthy instances of the service or of one cluster. */
export function ProtectionAlert({ list: { service, items } }: { list: InstanceList }): JSX.Element | null {
  const isServiceWide = service.isProtected && service.healthy < service.instances;
  if (!isServiceWide && !items.some((it) => it.isProtected)) return null;
  return (
    <Alert tone="warn">
      {t(isServiceWide ? "protectionActiveDetail" : "protectionActiveInCluster")} {t("protectionTurnOff")}
    </Alert>
  );
}

export function Cause({ cause: { reason, httpStatus, time } }: { cause: UnhealthyCause }): JSX.Element {
  const timeLabel = reason === "heartbeat_missed" ? "lastHeartbeatAt" : "lastCheckAt";
  return (
    <small class="cell-note" title={time === null ? undefined : t(timeLabel, { time: formatDateTime(time) })}>
      {translateCode(`unhealthy_${reason}`, reason, { status: String(httpStatus) })}
    </small>
  );
}

export function InstanceStatus({ instance }: { instance: Instance }): JSX.Element {
  const { isHealthy, isEnabled, weight, unhealthy, isChecked, isProtected } = instance;
  // Green is reserved for instances that receive traffic.
  const healthyTone = isEnabled && weight > 0 ? "good" : "neutral";
  return (
    <>
      <span class="inline">
        {isHealthy && !isChecked ? (
          <Status>{t("instanceNotChecked")}</Status>
        ) : (
          <Status tone={isHealthy ? healthyTone : "bad"}>{t(isHealthy ? "healthy" : "unhealthy")}</Status>
        )}
        {isProtected && <Badge tone="warn">{t("instanceProtected")}</Badge>}
        {!isEnabled && <Badge tone="warn">{t("instanceOffline")}</Badge>}
        {isEnabled && weight === 0 && <Badge tone="warn">{t("instanceNoTraffic")}</Badge>}
        {hasOverrides(instance) && <Badge>{t("instanceOverridden")}</Badge>}
      </span>
      {unhealthy && <Cause cause={unhealthy} />}
      {hasOverrides(instance) && <small class="cell-note">{describeOverrides(instance)}</small>}
    </>
  );
}
