// The rules, freezes and strategies of a policy. Rules and freezes can be edited in place.

import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";

import type { FreezeWindow, PolicyDocument } from "../../api/policy.ts";
import type { Strategy } from "../../api/rollouts.ts";
import { Badge } from "../../components/badge.tsx";
import { AddButton } from "../../components/list_fields.tsx";
import { Card } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { formatNumber, t } from "../../i18n.ts";
import { isFuture } from "../../local_time.ts";
import { errorIn, type InvalidField } from "../config/invalid_field.ts";
import { gateName, StepChain } from "../rollouts/labels.tsx";
import { describeFreeze, FreezeForm } from "./freeze_form.tsx";

type Rule = NonNullable<PolicyDocument["rules"]>[number];

const RULE_COLUMNS = ["group", "dataId", "rolloutApprovals", "rolloutStrategy", "ruleFreeze"] as const;

function RuleRow({ rule }: { rule: Rule }): JSX.Element {
  const { group = "*", dataId = "*", approvals = 0, strategy, freeze } = rule;
  return (
    <tr>
      <td class="mono" data-label={t("group")}>
        {group}
      </td>
      <td class="mono" data-label={t("dataId")}>
        {dataId}
      </td>
      <td data-label={t("rolloutApprovals")}>{approvals === 0 ? "–" : formatNumber(approvals)}</td>
      <td data-label={t("rolloutStrategy")}>{strategy ?? "–"}</td>
      <td data-label={t("ruleFreeze")}>{freeze === true ? t("ruleFreezeApplies") : "–"}</td>
    </tr>
  );
}

interface RuleEditorProps {
  rules: Rule[];
  index: number;
  strategies: string[];
  invalid: InvalidField | undefined;
  onChange: (rules: Rule[]) => void;
}

/** Returns whether the table of rules shows this error at its field. */
export const isRuleField = ({ field }: InvalidField): boolean =>
  /^rules\[\d+\]\.(group|dataId|approvals|strategy)$/.test(field);

function RuleEditor({ rules, index, strategies, invalid, onChange }: RuleEditorProps): JSX.Element {
  const errorId = useId();
  const error = errorIn(invalid, `rules[${index}]`);
  const marks = (field: string) => error?.name === field && { "aria-invalid": true, "aria-describedby": errorId };
  const note = (field: string) =>
    error?.name === field && (
      <small id={errorId} class="error" role="alert">
        {error.text}
      </small>
    );
  const rule = rules[index] ?? {};
  const name = t("ruleNumber", { n: index + 1 });
  const set = (part: Rule) => onChange(rules.with(index, { ...rule, ...part }));
  const move = (to: number) => onChange(rules.toSpliced(index, 1).toSpliced(to, 0, rule));
  const pattern = (field: "group" | "dataId") => (
    <td data-label={t(field)}>
      <input
        class="mono"
        aria-label={t(field)}
        {...marks(field)}
        placeholder="*"
        spellcheck={false}
        value={rule[field] ?? ""}
        onInput={(event) => set({ [field]: event.currentTarget.value || undefined })}
      />
      {note(field)}
    </td>
  );
  const actions = [
    { label: t("moveUp"), onSelect: () => move(index - 1), isHidden: index === 0 },
    { label: t("moveDown"), onSelect: () => move(index + 1), isHidden: index === rules.length - 1 },
    { label: t("remove"), onSelect: () => onChange(rules.toSpliced(index, 1)), isDanger: true },
  ];
  return (
    <tr aria-label={name}>
      {pattern("group")}
      {pattern("dataId")}
      <td data-label={t("rolloutApprovals")}>
        <input
          type="number"
          min="0"
          aria-label={t("rolloutApprovals")}
          {...marks("approvals")}
          placeholder="0"
          value={rule.approvals ?? ""}
          onInput={({ currentTarget: { value } }) => set({ approvals: value === "" ? undefined : Number(value) })}
        />
        {note("approvals")}
      </td>
      <td data-label={t("rolloutStrategy")}>
        <select
          aria-label={t("rolloutStrategy")}
          {...marks("strategy")}
          value={rule.strategy ?? ""}
          onChange={(event) => set({ strategy: event.currentTarget.value || undefined })}
        >
          {[...new Set(["", ...strategies, rule.strategy ?? ""])].map((it) => (
            <option key={it} value={it}>
              {it || t("noStrategy")}
            </option>
          ))}
        </select>
        {note("strategy")}
      </td>
      <td data-label={t("ruleFreeze")}>
        <input
          type="checkbox"
          aria-label={t("ruleFreeze")}
          checked={rule.freeze === true}
          onChange={(event) => set({ freeze: event.currentTarget.checked || undefined })}
        />
      </td>
      <td class="actions">
        <RowActions name={name} actions={actions} inline={0} />
      </td>
    </tr>
  );
}

interface SectionProps {
  policy: PolicyDocument;
  /** Makes the section editable. */
  onChange?: (policy: PolicyDocument) => void;
}

export function RulesCard({ policy, invalid, onChange }: SectionProps & { invalid?: InvalidField | undefined }): JSX.Element {
  const { rules = [] } = policy;
  const change = onChange && ((edited: Rule[]) => onChange({ ...policy, rules: edited }));
  const strategies = ["standard", ...Object.keys(policy.strategies ?? {})];
  // The first match applies, and the last rule is usually the broadest.
  const add = change && (
    <AddButton
      label={t("ruleAdd")}
      onClick={() => change([{ group: "DEFAULT_GROUP", approvals: 1, freeze: true }, ...rules])}
    />
  );
  return (
    <Card title={t("policyRules")} description={t("policyRulesText")} actions={add} isFlush>
      {rules.length === 0 ? (
        <EmptyState text={t("noRules")} />
      ) : (
        <table class={change && "rule-editor"}>
          <thead>
            <tr>
              {RULE_COLUMNS.map((it) => (
                <th key={it}>{t(it)}</th>
              ))}
              {change && (
                <th>
                  <span class="sr-only">{t("actions")}</span>
                </th>
              )}
            </tr>
          </thead>
          <tbody>
            {rules.map((rule, index) =>
              change ? (
                <RuleEditor
                  key={`${index + 1}`}
                  rules={rules}
                  index={index}
                  strategies={strategies}
                  invalid={invalid}
                  onChange={change}
                />
              ) : (
                <RuleRow key={`${index + 1}`} rule={rule} />
              ),
            )}
          </tbody>
        </table>
      )}
    </Card>
  );
}

export function FreezesCard({ policy, onChange }: SectionProps): JSX.Element {
  const { freezes = [] } = policy;
  const [edited, setEdited] = useState<number>();
  const replace = (index: number, ...by: FreezeWindow[]) =>
    onChange?.({ ...policy, freezes: freezes.toSpliced(index, 1, ...by) });
  const add = onChange && <AddButton label={t("freezeAdd")} onClick={() => setEdited(freezes.length)} />;
  return (
    <Card title={t("policyFreezes")} description={t("policyFreezesText")} actions={add} isFlush>
      {freezes.length === 0 ? (
        <EmptyState text={t("noFreezes")} />
      ) : (
        <ul class="item-list">
          {freezes.map((it, index) => (
            <li key={`${index + 1}`}>
              <div>
                {describeFreeze(it)}
                <span class="cell-note">{it.reason}</span>
              </div>
              {it.until !== undefined && !isFuture(Date.parse(it.until)) && <Badge>{t("freezeOver")}</Badge>}
              {onChange && (
                <RowActions
                  name={describeFreeze(it)}
                  inline={2}
                  actions={[
                    { label: t("edit"), onSelect: () => setEdited(index) },
                    { label: t("remove"), onSelect: () => replace(index), isDanger: true },
                  ]}
                />
              )}
            </li>
          ))}
        </ul>
      )}
      {edited !== undefined && (
        <FreezeForm
          title={t(edited < freezes.length ? "freezeEdit" : "freezeAdd")}
          action={t("policyApply")}
          base={freezes[edited]}
          onDone={async (it) => replace(edited, it)}
          onClose={() => setEdited(undefined)}
        />
      )}
    </Card>
  );
}

export function StrategiesCard({ strategies }: { strategies: Record<string, Strategy> }): JSX.Element {
  return (
    <Card title={t("policyStrategies")} description={t("policyStrategiesText")} isFlush>
      <ul class="item-list">
        {Object.entries(strategies).map(([name, { steps, gates }]) => (
          <li key={name}>
            <div class="stack">
              <span class="inline">
                <strong class="mono">{name}</strong>
                {gates.map((gate, index) => (
                  <Badge key={`${index + 1}`}>{gateName(gate)}</Badge>
                ))}
              </span>
              <StepChain steps={steps} />
            </div>
          </li>
        ))}
      </ul>
    </Card>
  );
}
