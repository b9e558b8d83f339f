// The error and the warnings from the server's check of a policy.

import type { JSX } from "preact";

import { explainSyntaxError } from "../../api/diagnostics.ts";
import type { PolicyCheck } from "../../api/policy.ts";
import { Alert } from "../../components/alert.tsx";
import { t, translateServerText } from "../../i18n.ts";

/** Warnings have no codes, so their wording identifies them. */
const WARNINGS = [
  ["noRules", "the policy has no rules"],
  ["policyRuleShadowed", "never applies"],
  ["policyRuleUnmatched", "matches no existing config"],
  ["policyFreezesUnused", "the freezes have no effect"],
  ["policyNeedsEnforce", "only in the auth mode enforce"],
] as const;

function explainWarning(text: string): string {
  const [key = ""] = WARNINGS.find(([, words]) => text.includes(words)) ?? [];
  const [n = 0, earlier = 0] = [...text.matchAll(/rules\[(\d+)\]/g)].map(([, index]) => Number(index) + 1);
  return translateServerText(text, key, { n, earlier });
}

export function explainPolicyError({ field, message, line }: NonNullable<PolicyCheck["error"]>): string {
  return line ? explainSyntaxError(message) : translateServerText(message, `policyField_${field.split(".").at(-1)}`);
}

export function CheckResult({ error, warnings }: Pick<PolicyCheck, "error" | "warnings">): JSX.Element {
  const place = error?.line ? t("conflictLine", { n: error.line }) : error?.field;
  return (
    <>
      {error !== null && (
        <Alert tone="bad" title={t("policyInvalidDraft")}>
          {place && <code>{place}: </code>}
          {explainPolicyError(error)}
        </Alert>
      )}
      {warnings.map((it) => (
        <Alert key={it} tone="warn">
          {explainWarning(it)}
        </Alert>
      ))}
    </>
  );
}
