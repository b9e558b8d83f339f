// The tiles that summarize the cluster's health, and the list of active alarms.

import type { JSX } from "preact";

import type { Alarm } from "../../api/server.ts";
import { Alert } from "../../components/alert.tsx";
import { CodeSpans } from "../../components/code_spans.tsx";
import { Stat } from "../../components/stat.tsx";
import { currentProblem } from "../../components/status_banner.tsx";
import { formatList, t } from "../../i18n.ts";
import { clusterStatus, isNodeUnreachable } from "../../status.ts";

/** Alarms that say nothing about the health of the nodes. */
const TASK_ALARMS = new Set(["rollout_stalled", "webhook_failing", "backup_overdue", "restore_unfinished"]);

/** Shows how many nodes are reachable and how many more can fail. */
export function HealthStats(): JSX.Element {
  const status = isNodeUnreachable.value ? undefined : clusterStatus.value;
  const problem = currentProblem();
  if (status === undefined) {
    return (
      <>
        <Stat label={t("votingNodes")} value={undefined} note={problem?.title} tone={problem?.tone} />
        <Stat label={t("faultTolerance")} value={undefined} />
      </>
    );
  }
  const { voters, reachableVoters, faultTolerance, hasQuorum, alarms } = status;
  const isDegraded = reachableVoters < voters || alarms.some(({ code }) => !TASK_ALARMS.has(code));
  const toleranceNote = !hasQuorum
    ? "toleranceLost"
    : voters === 1
      ? "toleranceSingle"
      : faultTolerance === 0
        ? "toleranceNone"
        : faultTolerance === 1
          ? "toleranceOne"
          : "toleranceMany";
  return (
    <>
      <Stat
        label={t("votingNodes")}
        value={reachableVoters}
        total={voters}
        tone={problem?.tone ?? (isDegraded ? "warn" : "good")}
        note={problem?.title ?? t(isDegraded ? "clusterDegraded" : "clusterHealthy")}
      />
      <Stat label={t("faultTolerance")} value={faultTolerance} note={t(toleranceNote, { n: faultTolerance })} />
    </>
  );
}

export const ALARM_CODES = [
  "quorum_lost",
  "member_unreachable",
  "no_leader",
  "disk_failing",
  "log_damaged",
  "data_diverged",
  "broken_link",
  "store_failing",
  "store_kept",
  "data_quota",
  "snapshot_failing",
  "high_latency",
  "bootstrap_blocked",
  "cluster_conflict",
  "secret_mismatch",
  "member_rejected",
  "learner_waiting",
  "membership_change_failing",
  "connection_limit",
  "task_failing",
  "shared_capacity",
  "webhook_failing",
  "backup_overdue",
  "encryption",
  "restore_unfinished",
  "rollout_stalled",
] as const;

const OUTAGE_CODES = new Set(["quorum_lost", "no_leader", "disk_failing", "store_failing", "data_diverged"]);

function AlarmAlert({ alarm: { code, nodes, message } }: { alarm: Alarm }): JSX.Element {
  const known = ALARM_CODES.find((it) => it === code);
  const values = { nodes: formatList(nodes), remedy: t("remedy_quorum_lost") };
  return (
    <Alert tone={OUTAGE_CODES.has(code) ? "bad" : "warn"}>
      <CodeSpans text={known === undefined ? code : t(`alarm_${known}`, values)} />
      {message !== null && (
        <details>
          <summary>{t("alarmDetails")}</summary>
          <p lang="en">
            <CodeSpans text={message} />
          </p>
        </details>
      )}
    </Alert>
  );
}

export function Alarms(): JSX.Element {
  return (
    <>
      {clusterStatus.value?.alarms.map((it) => (
        <AlarmAlert key={`${it.code} ${it.message}`} alarm={it} />
      ))}
    </>
  );
}
