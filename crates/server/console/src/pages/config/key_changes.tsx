// Shows the differences between two configs by key.

import type { JSX } from "preact";

import type { KeyChange } from "../../api/promotion.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { RowCheckbox } from "../../components/virtual_table.tsx";
import { formatList, t } from "../../i18n.ts";

const KINDS = ["changed", "removed", "added"] as const;
const TONES = { added: "good", changed: "warn", removed: "bad" } as const;

/** Returns the secrets that the target would show to users with masked read permission. */
export const unmaskedKeys = (changes: KeyChange[] = []): string[] =>
  changes.filter((it) => it.risks.includes("unmasked")).map((it) => it.key);

/** Names the secrets that the changes replace, remove, copy or expose. */
export function SecretWarning({ changes }: { changes: KeyChange[] }): JSX.Element | null {
  const lines = KINDS.flatMap((kind) => {
    const keys = changes.filter((it) => it.isSecret && it.kind === kind).map((it) => it.key);
    return keys.length === 0 ? [] : [<div key={kind}>{t(`secretKeys_${kind}`, { list: formatList(keys) })}</div>];
  });
  const unmasked = unmaskedKeys(changes);
  if (unmasked.length > 0) {
    lines.push(<div key="unmasked">{t("secretKeysUnmasked", { list: formatList(unmasked) })}</div>);
  }
  return lines.length === 0 ? null : <Alert tone="warn">{lines}</Alert>;
}

/** The number of equal characters that are shown on each side of a difference. */
const CONTEXT_LENGTH = 32;

/** Shows a value. A long one is shortened to the part that differs from `other`, which is highlighted. */
function Value({ text, other }: { text: string | null; other: string | null }): JSX.Element {
  if (text === null || other === null || text === other || Math.max(text.length, other.length) <= CONTEXT_LENGTH) {
    return <span>{text ?? "—"}</span>;
  }
  const [own, others] = [Array.from(text), Array.from(other)];
  const shorter = Math.min(own.length, others.length);
  let [start, suffix] = [0, 0];
  while (start < shorter && own[start] === others[start]) start += 1;
  while (start + suffix < shorter && own.at(-1 - suffix) === others.at(-1 - suffix)) suffix += 1;
  const end = own.length - suffix;
  const part = (from: number, to: number) => own.slice(Math.max(0, from), to).join("");
  return (
    <span title={text}>
      {start > CONTEXT_LENGTH && "…"}
      {part(start - CONTEXT_LENGTH, start)}
      <mark>{part(start, end)}</mark>
      {part(end, end + CONTEXT_LENGTH)}
      {suffix > CONTEXT_LENGTH && "…"}
    </span>
  );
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
              <Value text={source} other={target} />
            </td>
            <td class="mono" data-label={t("compareTarget")}>
              <Value text={target} other={source} />
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
