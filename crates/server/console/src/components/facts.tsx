// A list of labeled values.

import type { ComponentChildren, JSX } from "preact";

import { t } from "../i18n.ts";
import { NamespaceLabel } from "./namespace.tsx";
import { TargetNamespace } from "./policy_mark.tsx";

export interface Fact {
  label: string;
  value: ComponentChildren;
  isCode?: boolean;
}

export const namespaceFact = (id: string): Fact => ({ label: t("namespace"), value: <NamespaceLabel id={id} hasId /> });

/** Returns the facts that identify a config. */
export const configFacts = (key: { namespace: string; group: string; id: string }): Fact[] => [
  { label: t("namespace"), value: <TargetNamespace id={key.namespace} /> },
  { label: t("group"), value: key.group, isCode: true },
  { label: t("dataId"), value: key.id, isCode: true },
];

export function Facts({ facts, isInline = false }: { facts: readonly Fact[]; isInline?: boolean }): JSX.Element {
  return (
    <dl class={isInline ? "facts in-row" : "facts"}>
      {facts.map(({ label, value, isCode }) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd class={isCode === true ? "mono" : undefined}>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
