// The keys that a change touched, and the end of a config's retained history.

import type { JSX } from "preact";

import type { Change, OldestChange } from "../../api/history.ts";
import { formatDateTime, t } from "../../i18n.ts";

const SIGNS = { added: "+", removed: "−", changed: "", notCompared: "" } as const;

interface TouchedKeysProps {
  change: Change;
  max?: number;
  /** Makes each key a button. */
  onSelect?: (key: string) => void;
}

/** Explains why the keys of a change are unknown. */
export const describeUnknownKeys = ({ touched, isBusy }: Change): string =>
  t(isBusy ? "touched_busy" : `touched_${touched?.unknown ?? "unavailable"}`);

export function TouchedKeys({ change: entry, max, onSelect }: TouchedKeysProps): JSX.Element | null {
  const { touched, operation } = entry;
  if (touched === undefined || operation === "earlier") return null;
  const { keys, total, unknown } = touched;
  if (unknown !== null) return <span class="touched-keys">{describeUnknownKeys(entry)}</span>;
  if (total === 0) return <span class="touched-keys">{t("touched_none")}</span>;
  const shown = keys.slice(0, max);
  return (
    <span class="touched-keys">
      {shown.map(({ key, change }, index) => (
        // Masked key names can be equal.
        <span key={`${index + 1}`} title={t(`keyChange_${change}`)}>
          {onSelect ? (
            <button type="button" class="link mono" onClick={() => onSelect(key)}>
              {SIGNS[change] + key}
            </button>
          ) : (
            <span class="mono">{SIGNS[change] + key}</span>
          )}
          {change === "notCompared" && ` ${t("keyChange_notCompared")}`}
        </span>
      ))}
      {total > shown.length && <span>{t("touchedMore", { n: total - shown.length })}</span>}
    </span>
  );
}

export const describeHistoryEnd = ({ isCreation, revision, time }: OldestChange): string =>
  t(isCreation ? "historyFromCreation" : "historyTrimmed", { revision: String(revision), time: formatDateTime(time) });
