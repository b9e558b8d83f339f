// Builds a problem's text and link in the current language.

import type { ComponentChildren } from "preact";

import { explainDeliveryError } from "../../api/integrations.ts";
import type { Problem, ProblemSubject } from "../../api/problems.ts";
import { CodeSpans } from "../../components/code_spans.tsx";
import { formatList, language, type MessageKey, t } from "../../i18n.ts";
import { causeText } from "../../instance_causes.ts";
import { href } from "../../router.ts";
import { expiryText } from "../clients/credentials.ts";
import { findingCause, findingNextStep } from "../clients/findings.ts";
import { ALARM_CODES } from "../cluster/health.tsx";
import { SuspectChange } from "../config/suspect_change.tsx";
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

const english = (text: string): ComponentChildren => (
  <span lang="en">
    <CodeSpans text={text} />
  </span>
);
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

function outageText({ instances, zeroWeight, cause }: Subject<"service">): [state: MessageKey, step: MessageKey] {
  if (zeroWeight > 0) return ["problemZeroWeight", "problemRaiseWeight"];
  if (instances > 0) return ["problemNoHealthyInstance", "problemRepairInstance"];
  if (cause === null) return ["problemNeverRegistered", "findingStartProvider"];
  return ["problemNoInstance", cause === "permission_revoked" ? "problemRestoreAccess" : "problemStartApplication"];
}

function serviceText(code: string, subject: Subject<"service">): ProblemText {
  const { namespace, group, name, instances, subscribers, cause, lost, change } = subject;
  const isDown = code === "service_down";
  const repair = cause === "permission_revoked" ? "problemRestoreAccess" : "problemReplaceInstances";
  const [state, step] = isDown ? outageText(subject) : (["problemLost", repair] as const);
  const facts = [
    t(state, { n: lost, all: lost + instances }),
    cause && causeText(cause),
    t("problemSubscribers", { n: subscribers }),
  ];
  return {
    title: t(isDown ? "problem_service_down" : "problem_service_degraded", { name: `${namespace}/${group}/${name}` }),
    cause: (
      <>
        {facts.filter(Boolean).join(" · ")} {change && <SuspectChange change={change} />}
      </>
    ),
    nextStep: t(change?.undo ? "problemUndoChange" : step),
    to: href("service", { ns: namespace, group, name, tab: instances === 0 || !isDown ? "events" : "" }),
  };
}

function startsText({ change, addresses }: Subject<"starts">): ProblemText {
  return {
    title: t("problem_start_failing", { name: `${change.namespace}/${change.group}/${change.dataId}` }),
    cause: (
      <>
        <SuspectChange change={change} /> {formatList(addresses)}
      </>
    ),
    nextStep: t("problemUndoChange"),
  };
}

function clientsTitle({ clients, examples }: Subject<"clients" | "credential">): string {
  const names = formatList(examples.map((it) => (it.application ? `${it.application} (${it.address})` : it.address)));
  return t(clients === 1 ? "problemOneClient" : "problemClients", { n: clients, names });
}

function credentialText(subject: Subject<"credential">): ProblemText {
  const { credential } = subject;
  return {
    title: clientsTitle(subject),
    cause: t("problemCredentialOfUser", { user: credential.user, expiry: expiryText(credential) }),
    nextStep: t(credential.tokenId ? "problemDeployToken" : "problemDeployPassword"),
    to: href("client", { id: credential.user }),
  };
}

function clientText(subject: Subject<"clients">): ProblemText {
  const { finding, examples } = subject;
  return {
    title: clientsTitle(subject),
    cause: findingCause(finding),
    nextStep: findingNextStep(finding),
    to: href("client", { id: examples[0]?.id ?? "" }),
  };
}

function rolloutText(
  code: string,
  { id, namespace, dataId, cause, state, unrecovered }: Subject<"rollout">,
): ProblemText {
  const [names, to] = [{ id: String(id), name: `${namespace}/${dataId}` }, rolloutHref({ namespace, id })];
  if (code === "rollout_unrecovered") {
    const addresses = `${t("unrecoveredAddresses")} ${formatList(unrecovered)}`;
    return { title: t("problemUnrecovered", names), cause: addresses, nextStep: t("problemRestartClients"), to };
  }
  const pause = cause.code === "user" ? "rolloutCause_user" : "rolloutCause_manual_step";
  const text = (title: MessageKey, step: MessageKey): ProblemText => ({
    title: t(title, names),
    cause: cause.gate === null ? t(pause) : <GateMessage result={cause.gate} />,
    nextStep: t(step),
    to,
  });
  if (code === "rollout_rolled_back") return text("problemRolledBack", "problemCorrectChange");
  if (state === "pending") return text("problemCannotStart", "problemRepairGate");
  return text("problemPaused", "remedy_rollout_stalled");
}

export function problemText(problem: Problem): ProblemText {
  const { code, subject } = problem;
  switch (subject.type) {
    case "cluster":
      return alarmText(problem, subject);
    case "service":
      return serviceText(code, subject);
    case "starts":
      return startsText(subject);
    case "clients":
      return clientText(subject);
    case "credential":
      return credentialText(subject);
    case "rollout":
      return rolloutText(code, subject);
    case "group":
      return {
        title: t("problem_group_unprotected", { name: `${subject.namespace}/${subject.group}` }),
        cause: t("problemGroupUnprotected"),
        nextStep: t("problemAddRule"),
        to: href("policy", { ns: subject.namespace }),
      };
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
