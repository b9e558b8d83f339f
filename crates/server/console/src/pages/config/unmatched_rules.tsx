// Warns about validation and masking rules that would have no effect.

import type { JSX } from "preact";

import { type ConfigKey, findUnmatchedRules } from "../../api/configs.ts";
import { Alert } from "../../components/alert.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";

export function UnmatchedRules({ configKey, content }: { configKey: ConfigKey; content: string }): JSX.Element | null {
  const { data = [] } = useQuery((signal) => findUnmatchedRules(configKey, content, signal), [content]);
  if (data.length === 0) return null;
  return <Alert tone="warn">{data.map((rule) => t("ruleUnmatched", { rule })).join(" ")}</Alert>;
}
