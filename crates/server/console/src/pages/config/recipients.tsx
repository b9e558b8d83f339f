// The summary of a config's listeners before a change.

import type { JSX } from "preact";

import type { Listeners } from "../../api/listeners.ts";
import { t } from "../../i18n.ts";

const MAX_NAMED_CLIENTS = 3;

/** Summarizes the listeners that a change notifies. */
export function Recipients({ listeners }: { listeners: Listeners | undefined }): JSX.Element {
  if (listeners === undefined) return <p class="recipients" />;
  const { total, items, silentNodes } = listeners;
  const names = [...new Set(items.map((it) => (it.application ? `${it.address} (${it.application})` : it.address)))];
  const shown = names.length > MAX_NAMED_CLIENTS ? [...names.slice(0, MAX_NAMED_CLIENTS), "…"] : names;
  return (
    <p class="recipients muted" title={names.join("\n")}>
      {total === 0
        ? t("notifiesNone")
        : t(total === 1 ? "notifiesOne" : "notifiesMany", { n: total, list: shown.join(", ") })}
      {silentNodes > 0 && ` ${t("listenersIncomplete", { n: silentNodes })}`}
    </p>
  );
}
