// The parts of the server's plan that every confirmation shows: findings, warnings and failures.

import type { JSX } from "preact";

import { errorMessage, isUnreachable } from "../../api/client.ts";
import { explainWarning } from "../../api/content_warnings.ts";
import { explainSyntaxError, translateWarning } from "../../api/diagnostics.ts";
import type { Finding, PlannedConfig } from "../../api/plan.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { configDraftKey } from "../../drafts.ts";
import { t, translateServerText } from "../../i18n.ts";
import { explainPolicyWarning } from "../policy/warnings.ts";
import { rolloutHref } from "../rollouts/labels.tsx";

export function dryRunFailure(error: unknown): string {
  // The usual message for a POST says that a write may have been applied. A `DOMException` is a timeout.
  return isUnreachable(error) || error instanceof DOMException ? t("noResponse") : errorMessage(error);
}

export function PlanFailure({ error, onRetry }: { error: unknown; onRetry: () => void }): JSX.Element {
  const retry = (
    <button type="button" class="button small" onClick={onRetry}>
      {t("retry")}
    </button>
  );
  return (
    <Alert tone="bad" actions={retry}>
      {dryRunFailure(error)}
    </Alert>
  );
}

export const viewRollout = (namespace: string, id: number): JSX.Element | false =>
  id > 0 && (
    <a class="button small" href={rolloutHref({ namespace, id })}>
      {t("viewRollout")}
    </a>
  );

export function ServerWarnings({ warnings }: { warnings: string[] | undefined }): JSX.Element {
  return (
    <>
      {warnings?.map((it) => (
        <Alert key={it} tone="warn">
          {translateWarning(it)}
        </Alert>
      ))}
    </>
  );
}

export function RolloutsUnchecked({ error }: { error: unknown }): JSX.Element {
  return <p class="muted">{t("rolloutsUnchecked", { reason: dryRunFailure(error) })}</p>;
}

export function explainFinding({ code, text, line, column, format }: Finding): string {
  if (code === "unmatched_rule") return t("ruleUnmatched", { rule: text.replace(/ matches no .*/, "") });
  if (code === "policy") return explainPolicyWarning(text);
  if (format && line) return `${t("invalidSyntax", { format: format.toUpperCase(), n: line })} ${explainSyntaxError(text)}`;
  const reason = translateServerText(text, `finding_${code}`);
  return line ? explainWarning({ line, column: column ?? 1, code, text: reason }) : reason;
}

export const hasMistake = ({ findings }: PlannedConfig): boolean => findings.some((it) => it.isMistake);

/** Identifies the mistakes, so that accepting them accepts no later one. It is empty if there are none. */
export const mistakesId = (changes: PlannedConfig[] = []): string =>
  changes
    .flatMap((change) =>
      change.findings.filter((it) => it.isMistake).map((it) => `${configDraftKey(change)} ${it.code} ${it.line}`),
    )
    .join();

interface FindingsProps {
  changes: PlannedConfig[];
  /** Whether each finding names its config. By default it does if there are several. */
  hasNames?: boolean;
  /** The state of the checkbox that accepts the mistakes. It is absent if there are none, or that would not help. */
  force?: { isChecked: boolean; onChange: (isChecked: boolean) => void } | undefined;
}

export function Findings({ changes, hasNames = changes.length > 1, force }: FindingsProps): JSX.Element {
  const list = (isMistake: boolean) => {
    const lines = changes.flatMap((change) =>
      change.findings
        .filter((it) => it.isMistake === isMistake)
        .map((it) => (hasNames ? `${change.id}: ` : "") + explainFinding(it)),
    );
    return (
      lines.length > 0 && (
        <Alert tone={isMistake ? "bad" : "warn"}>
          {lines.map((text) => (
            <div key={text}>{text}</div>
          ))}
        </Alert>
      )
    );
  };
  return (
    <>
      {list(false)}
      {list(true)}
      {force && <Checkbox label={t("acceptMistakes")} {...force} />}
    </>
  );
}
