// Describes the configs that a namespace's freezes block, as the server reports them.

import type { JSX } from "preact";

import type { FreezeScope, PolicyStatus } from "../../api/policy.ts";
import { Alert } from "../../components/alert.tsx";
import { formatDateTime, formatList, t } from "../../i18n.ts";

type FrozenConfigs = FreezeScope["frozen"][number];

function patternText(patterns: FrozenConfigs["matching"]): string {
  const limited = (["group", "dataId"] as const).filter((it) => patterns[it] !== "*");
  return limited.map((it) => `${t(it)} ${patterns[it]}`).join(" · ") || t("freezeAllConfigs");
}

function frozenText({ matching, except }: FrozenConfigs): string {
  const name = patternText(matching);
  return except.length === 0 ? name : t("freezeExcept", { name, list: formatList(except.map(patternText)) });
}

export const scopeText = ({ frozen, exemptsDubbo }: FreezeScope): string =>
  [
    frozen.length === 0 ? t("freezeAppliesToNone") : t("freezeAppliesTo", { list: frozen.map(frozenText).join("; ") }),
    ...(exemptsDubbo ? [t("freezeExemptsDubbo")] : []),
  ].join(" ");

const coversAll = ({ matching, except }: FrozenConfigs): boolean =>
  matching.group === "*" && matching.dataId === "*" && except.length === 0;

export function FreezeBanner({ status: { freeze, freezeScope } }: { status: PolicyStatus }): JSX.Element | null {
  if (freeze === null) return null;
  const title = freezeScope?.frozen.some(coversAll) === false ? "partlyFrozenUntil" : "frozenUntil";
  return (
    <Alert tone="warn" title={t(title, { time: formatDateTime(freeze.until) })}>
      {freeze.reason}
      {freezeScope && <div>{scopeText(freezeScope)}</div>}
    </Alert>
  );
}
