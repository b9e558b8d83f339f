// The summary of a config's listeners before a change.

import type { JSX } from "preact";

import type { Listener } from "../../api/listeners.ts";
import type { Plan } from "../../api/plan.ts";
import { t } from "../../i18n.ts";

const MAX_NAMED_CLIENTS = 3;

export interface Notified {
  total: number;
  silentNodes: number;
  items?: Listener[];
}

/** Returns the listeners that a planned change notifies, or `undefined` if the user may not count them. */
export function notifiedBy(plan: Plan | undefined, index = 0): Notified | undefined {
  const listeners = plan?.changes[index]?.listeners;
  return listeners ? { total: listeners.total - listeners.heldBack, silentNodes: plan.silentNodes } : undefined;
}

/** Summarizes the listeners that a change notifies. */
export function Recipients({ listeners }: { listeners: Notified | undefined }): JSX.Element {
  if (listeners === undefined) return <p class="recipients" />;
  const { total, items = [], silentNodes } = listeners;
  const names = [...new Set(items.map((it) => (it.application ? `${it.address} (${it.application})` : it.address)))];
  const shown = names.length > MAX_NAMED_CLIENTS ? [...names.slice(0, MAX_NAMED_CLIENTS), "…"] : names;
  return (
    <p class="recipients muted" title={names.join("\n")}>
      {t(total === 0 ? "notifiesNone" : total === 1 ? "notifiesOne" : "notifiesMany", { n: total })}
      {total > 0 && shown.length > 0 && ` · ${shown.join(", ")}`}
      {silentNodes > 0 && ` · ${t("listenersIncomplete", { n: silentNodes })}`}
    </p>
  );
}
