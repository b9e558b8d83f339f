// The banner that reports an outage or a lack of redundancy on every page.

import type { JSX } from "preact";

import { t } from "../i18n.ts";
import { can } from "../permissions.ts";
import { href, page } from "../router.ts";
import { clusterStatus, isNodeUnreachable } from "../status.ts";
import { Alert } from "./alert.tsx";

interface Problem {
  tone: "warn" | "bad";
  title: string;
  text: string;
}

/** Returns the most severe problem of the cluster or of the serving node, if there is one. */
export function currentProblem(): Problem | undefined {
  if (isNodeUnreachable.value) {
    return { tone: "bad", title: t("bannerUnreachable"), text: t("bannerUnreachableText", { host: location.host }) };
  }
  if (clusterStatus.value === undefined) return undefined;
  const { voters, reachableVoters, hasQuorum, hasLeader, faultTolerance, isStale, alarms } = clusterStatus.value;
  const counts = { voters, reachable: reachableVoters };
  if (voters <= 1 && !(hasQuorum && hasLeader))
    return { tone: "bad", title: t("bannerNotReady"), text: t("bannerNotReadyText") };
  if (!hasQuorum) return { tone: "bad", title: t("bannerQuorumLost"), text: t("bannerQuorumLostText", counts) };
  if (alarms.some(({ code }) => code === "disk_failing" || code === "store_failing")) {
    return { tone: "bad", title: t("bannerStorage"), text: t("bannerStorageText") };
  }
  if (!hasLeader) return { tone: "bad", title: t("bannerNoLeader"), text: t("bannerNoLeaderText") };
  if (isStale) return { tone: "warn", title: t("bannerStale"), text: t("bannerStaleText") };
  // A single node has no redundancy by design, which the overview states without a banner.
  if (faultTolerance > 0 || voters === 1) return undefined;
  return {
    tone: "warn",
    title: t("bannerAtRisk"),
    text: t(reachableVoters < voters ? "bannerAtRiskText" : "bannerTwoVotersText", counts),
  };
}

export function StatusBanner(): JSX.Element | null {
  const problem = currentProblem();
  if (problem === undefined) return null;
  const hasLink = page.value !== "cluster" && !isNodeUnreachable.value && can("r", { area: "members" });
  return (
    <section class="status-banner" aria-label={t("clusterStatus")}>
      <Alert tone={problem.tone} title={t("bannerTitle", { title: problem.title })}>
        {problem.text} {hasLink && <a href={href("cluster")}>{t("viewNodes")}</a>}
      </Alert>
    </section>
  );
}
