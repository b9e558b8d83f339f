// Shows the differences between two configs by key.

import type { JSX } from "preact";

import type { KeyChange } from "../../api/promotion.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { RowCheckbox } from "../../components/virtual_table.tsx";
import { formatList, t } from "../../i18n.ts";

const KINDS = ["changed", "removed", "added"] as const;
const TONES = { added: "good", changed: "warn", removed: "bad" } as const;

/** Names the secrets that the changes replace, remove, copy or expose. */
export function SecretWarning({ changes }: { changes: KeyChange[] }): JSX.Element | null {
  const lines = KINDS.flatMap((kind) => {
    const keys = changes.filter((it) => it.isSecret && it.kind === kind).map((it) => it.key);
    return keys.length === 0 ? [] : [<div key={kind}>{t(`secretKeys_${kind}`, { list: formatList(keys) })}</div>];
  });
  const unmasked = changes.filter((it) => it.risks.includes("unmasked")).map((it) => it.key);
  if (unmasked.length > 0) {
    lines.push(<div key="unmasked">{t("secretKeysUnmasked", { list: formatList(unmasked) })}</div>);
  }
  return lines.length === 0 ? null : <Alert tone="warn">{lines}</Alert>;
}

interface KeyChangesProps {
  changes: KeyChange[];
  selected: ReadonlySet<string>;
  onToggle: (key: string) => void;
}

export function KeyChanges({ changes, selected, onToggle }: KeyChangesProps): JSX.Element {
  return (
    <table class="key-changes wrapping">
      <thead>
        <tr>
          <th>{t("promotionKey")}</th>
          <th>{t("state")}</th>
          <th>{t("compareSource")}</th>
          <th>{t("compareTarget")}</th>
        </tr>
      </thead>
      <tbody>
        {changes.map(({ key, kind, source, target, isSecret, risks }) => (
          <tr key={key}>
            <td class="grow">
              <label class="check mono">
                <RowCheckbox name={key} isPicked={selected.has(key)} onToggle={() => onToggle(key)} />
                {key}
              </label>
              {risks.includes("overrides") && <div class="muted">{t("keyOverrides")}</div>}
            </td>
            <td class="nowrap">
              <Badge tone={TONES[kind]}>{t(`keyChange_${kind}`)}</Badge>{" "}
              {isSecret && <Badge tone="info">{t("keyIsSecret")}</Badge>}
            </td>
            <td class="mono" data-label={t("compareSource")}>
              {source ?? "—"}
            </td>
            <td class="mono" data-label={t("compareTarget")}>
              {target ?? "—"}
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
