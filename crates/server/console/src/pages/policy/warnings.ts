// Translates the warnings about the parts of a policy that have no effect.

import { translateServerText } from "../../i18n.ts";

/** Warnings have no codes, so their wording identifies them. */
const WARNINGS = [
  ["noRules", "the policy has no rules"],
  ["policyRuleShadowed", "never applies"],
  ["policyRuleUnmatched", "matches no existing config"],
  ["policyFreezesUnused", "the freezes have no effect"],
  ["policyNeedsEnforce", "only in the auth mode enforce"],
] as const;

export function explainPolicyWarning(text: string): string {
  const [key = ""] = WARNINGS.find(([, words]) => text.includes(words)) ?? [];
  const [n = 0, earlier = 0] = [...text.matchAll(/rules\[(\d+)\]/g)].map(([, index]) => Number(index) + 1);
  return translateServerText(text, key, { n, earlier });
}
