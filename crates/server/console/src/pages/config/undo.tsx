// The toast that offers to undo a change, and the list of configs in a confirmation.

import type { JSX } from "preact";

import type { ConfigKey } from "../../api/configs.ts";
import { showToast } from "../../components/toast.tsx";
import { configDraftKey } from "../../drafts.ts";
import { t } from "../../i18n.ts";
import { href, navigate } from "../../router.ts";
import { openRollout, type Outcome } from "./publish_plan.ts";

/** Shows a toast whose Undo button opens the confirmation for the revision, or opens the rollout that was created. */
export function showOutcome(text: string, outcome: Outcome): void {
  if (outcome.rollout !== undefined) return openRollout(outcome.rollout);
  const { revision } = outcome;
  showToast(text, { text: t("undo"), act: () => navigate(href("changes", { undo: String(revision) })) });
}

interface ConfigNamesProps<T> {
  configs: T[];
  /** Renders more information after a name. */
  named?: (config: T) => string;
  detail?: (config: T) => JSX.Element;
}

/** Lists the configs that a confirmation applies to. */
export function ConfigNames<T extends ConfigKey>({ configs, named, detail }: ConfigNamesProps<T>): JSX.Element {
  return (
    // oxlint-disable-next-line jsx-a11y/no-noninteractive-tabindex -- The list scrolls.
    <ul class="config-names" tabIndex={0}>
      {configs.map((it) => (
        <li key={configDraftKey(it)}>
          <span class="mono">{named?.(it) ?? it.id}</span> <span class="muted">{it.group}</span> {detail?.(it)}
        </li>
      ))}
    </ul>
  );
}
