// Asks for confirmation before a change revokes a credential that connected clients use.

import type { JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

import { type ClientCounts, countClientsOfUser } from "../../api/access.ts";
import { Alert } from "../../components/alert.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import type { Fact } from "../../components/facts.tsx";
import { formatNumber, t } from "../../i18n.ts";

/** Limits the wait for the counts, so that a slow node cannot delay an urgent revocation. */
const COUNT_TIMEOUT_MS = 2000;

/** A change that revokes credentials. `password` is a password change without an overlap. */
export type Revocation = "password" | "disable" | "delete";

/** The clients and instances that a revocation affects. If `isPartial` is set, the counts are lower bounds. */
type Impact = (ClientCounts & { isPartial: boolean }) | "unknown";

async function getImpact(revocation: Revocation, name: string): Promise<Impact> {
  try {
    const { all, withPassword, isPartial } = await countClientsOfUser(name, AbortSignal.timeout(COUNT_TIMEOUT_MS));
    const { clients, instances } = revocation === "password" ? withPassword : all;
    return { clients, instances, isPartial };
  } catch {
    return "unknown";
  }
}

const isHarmless = (impact: Impact): boolean =>
  impact !== "unknown" && !impact.isPartial && impact.clients === 0 && impact.instances === 0;

function countFacts(impact: Impact): Fact[] {
  const count = (key: keyof ClientCounts): string => {
    if (impact === "unknown" || (impact.isPartial && impact[key] === 0)) return t("revocationCountUnknown");
    return impact.isPartial ? t("revocationAtLeast", { n: impact[key] }) : formatNumber(impact[key]);
  };
  return [
    { label: t("revocationClients"), value: count("clients") },
    { label: t("revocationInstances"), value: count("instances") },
  ];
}

interface Question {
  impact: Impact;
  answer: (isConfirmed: boolean) => void;
}

function QuestionDialog(props: Question & { revocation: Revocation; name: string }): JSX.Element {
  const { revocation, name, impact, answer } = props;
  return (
    <ConfirmDialog
      title={t("revocationTitle", { name })}
      action={t(`revocationAction_${revocation}`)}
      facts={countFacts(impact)}
      isDangerous
      onDone={async () => answer(true)}
      onClose={() => answer(false)}
    >
      {impact === "unknown" && <Alert tone="warn">{t("revocationUnavailable")}</Alert>}
      {impact !== "unknown" && impact.isPartial && <Alert tone="warn">{t("revocationPartial")}</Alert>}
      <p>{t("revocationEffect")}</p>
      {revocation === "password" && <p>{t("revocationUseOverlap")}</p>}
    </ConfirmDialog>
  );
}

interface RevocationCheck {
  /** Returns whether to apply the change. Asks the user unless the change is known to affect no client. */
  confirm: () => Promise<boolean>;
  /** The open confirmation. Render it next to the form. */
  questionDialog: JSX.Element | undefined;
}

/** Lets a form dialog check which clients of the user `name` its change would disconnect. */
export function useRevocationCheck(revocation: Revocation, name: string): RevocationCheck {
  const [question, setQuestion] = useState<Question | undefined>(undefined);
  const isClosed = useRef(false);
  useLayoutEffect(
    () => () => {
      isClosed.current = true;
    },
    [],
  );
  const confirm = async (): Promise<boolean> => {
    const impact = await getImpact(revocation, name);
    // The user can cancel the form while the request is in flight.
    if (isClosed.current) return false;
    if (isHarmless(impact)) return true;
    const isConfirmed = await new Promise<boolean>((answer) => setQuestion({ impact, answer }));
    setQuestion(undefined);
    return isConfirmed;
  };
  return { confirm, questionDialog: question && <QuestionDialog revocation={revocation} name={name} {...question} /> };
}
