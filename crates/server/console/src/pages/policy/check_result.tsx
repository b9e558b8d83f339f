// The error and the warnings from the server's check of a policy.

import type { JSX } from "preact";

import { explainSyntaxError } from "../../api/diagnostics.ts";
import type { PolicyCheck } from "../../api/policy.ts";
import { Alert } from "../../components/alert.tsx";
import { t } from "../../i18n.ts";
import { explainField } from "../config/invalid_field.ts";
import { explainPolicyWarning } from "./warnings.ts";

export function CheckResult({ error, warnings }: Pick<PolicyCheck, "error" | "warnings">): JSX.Element {
  const place = error?.line ? t("conflictLine", { n: error.line }) : error?.field;
  return (
    <>
      {error !== null && (
        <Alert tone="bad" title={t("policyInvalidDraft")}>
          {place && <code>{place}: </code>}
          {error.line ? explainSyntaxError(error.message) : explainField(error)}
        </Alert>
      )}
      {warnings.map((it) => (
        <Alert key={it} tone="warn">
          {explainPolicyWarning(it)}
        </Alert>
      ))}
    </>
  );
}
