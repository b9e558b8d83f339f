// Builds a problem's text and link in the current language.

import type { ComponentChildren } from "preact";

import { explainDeliveryError } from "../../api/integrations.ts";
import type { Problem, ProblemSubject } from "../../api/problems.ts";
import { formatList, language, t } from "../../i18n.ts";
import { causeText } from "../../instance_causes.ts";
import { href } from "../../router.ts";
import { findingCause, findingNextStep } from "../clients/findings.ts";
import { ALARM_CODES } from "../cluster/health.tsx";
import { GateMessage } from "../rollouts/gates.tsx";
import { rolloutHref } from "../rollouts/labels.tsx";

interface ProblemText {
  title: string;
  cause: ComponentChildren;
  nextStep: string;
  /** The page on which to take the next step. */
  to?: string;
}

type Subject<T> = Extract<ProblemSubject, { type: T }>;

const english = (text: string): ComponentChildren => <span lang="en">{text}</span>;
const untranslated = ({ summary, cause, nextStep }: Problem): ProblemText => ({
  title: summary,
  cause: english(cause),
  nextStep,
});

function alarmText(problem: Problem, subject: Subject<"cluster">): ProblemText {
  const code = ALARM_CODES.find((it) => it === problem.code);
  if (code === undefined) return untranslated(problem);
  const [nodes, to] = [formatList(subject.nodes), href("cluster")];
  const isUnreachable = code === "quorum_lost" || code === "member_unreachable";
  const title = isUnreachable ? t(`problem_${code}`) : t(`alarm_${code}`);
  if (nodes === "") return { title, cause: t("problemHidden"), nextStep: t("problemAskAdministrator") };
  // The server's remedy is more specific than a translation by code can be.
  const nextStep = language.value === "en" ? problem.nextStep : t(`remedy_${code}`);
  if (isUnreachable) return { title, cause: t("problemUnreachable", { nodes }), nextStep, to };
  return { title: t("problemOnNodes", { nodes, title }), cause: english(problem.cause), nextStep, to };
}

function serviceText({ namespace, group, name, instances, subscribers, cause }: Subject<"service">): ProblemText {
  const state = t(instances === 0 ? "problemNoInstance" : "problemNoHealthyInstance");
  const restart = cause === "permission_revoked" ? "problemRestorePermission" : "problemStartApplication";
  return {
    title: t("problem_service_down", { name: `${namespace}/${group}/${name}` }),
    cause: [state, cause && causeText(cause), t("problemSubscribers", { n: subscribers })].filter(Boolean).join(" · "),
    nextStep: t(instances === 0 ? restart : "problemRepairInstance"),
    to: href("service", { ns: namespace, group, name, ...(instances === 0 && { tab: "events" }) }),
  };
}

function clientText({ finding, clients, examples }: Subject<"clients">): ProblemText {
  const names = formatList(examples.map((it) => (it.application ? `${it.application} (${it.address})` : it.address)));
  return {
    title: t(clients === 1 ? "problemOneClient" : "problemClients", { n: clients, names }),
    cause: findingCause(finding),
    nextStep: findingNextStep(finding),
    to: href("client", { id: examples[0]?.id ?? "" }),
  };
}

function rolloutText(code: string, { id, namespace, dataId, cause }: Subject<"rollout">): ProblemText {
  const isRolledBack = code === "rollout_rolled_back";
  const pause = cause.code === "user" ? "rolloutCause_user" : "rolloutCause_manual_step";
  return {
    title: t(isRolledBack ? "problemRolledBack" : "problemPaused", { id: String(id), name: `${namespace}/${dataId}` }),
    cause: cause.gate === null ? t(pause) : <GateMessage result={cause.gate} />,
    nextStep: t(isRolledBack ? "problemCorrectChange" : "remedy_rollout_stalled"),
    to: rolloutHref({ namespace, id }),
  };
}

export function problemText(problem: Problem): ProblemText {
  const { code, subject } = problem;
  switch (subject.type) {
    case "cluster":
      return alarmText(problem, subject);
    case "service":
      return serviceText(subject);
    case "clients":
      return clientText(subject);
    case "rollout":
      return rolloutText(code, subject);
    case "backup":
      return {
        title: t("problem_backup_failing"),
        cause: english(problem.cause),
        nextStep: t("problemRepairDestination"),
        to: href("backup"),
      };
    case "webhook": {
      const known = code === "webhook_disabled" ? code : "webhook_failing";
      return {
        title: t(`problem_${known}`, { name: subject.name }),
        cause: explainDeliveryError(problem.cause, subject.cause),
        nextStep: t(`remedy_${known}`),
        to: href("integrations"),
      };
    }
    default:
      return untranslated(problem);
  }
}
