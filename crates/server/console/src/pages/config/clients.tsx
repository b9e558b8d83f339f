// A config's listeners, and whether each has the live version.

import type { JSX } from "preact";

import { type Config, type ConfigKey, type Listener, type Listeners, getListeners } from "../../api/configs.ts";
import { getGrayRelease } from "../../api/gray.ts";
import { isEventFor, useQuery, usePolling, useServerEvents } from "../../hooks/query.ts";
import { EmptyState } from "../../components/states.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { t } from "../../i18n.ts";

const POLL_INTERVAL_MS = 3000;
/** Maximum number of clients named in the summary before a publish. */
const MAX_NAMED_CLIENTS = 8;

/** Removes the clients targeted by a gray release from the list and its counts. */
export function excludeGrayClients(grayClients: string[], { items, total, current, ...found }: Listeners): Listeners {
  const others = items.filter((it) => !grayClients.includes(it.address));
  const removed = items.filter((it) => grayClients.includes(it.address));
  const have = removed.filter((it) => it.isCurrent).length;
  return { ...found, total: total - removed.length, current: current - have, items: others };
}

/** Returns the listeners that a regular publish would notify. */
export async function getAffectedListeners(configKey: ConfigKey, signal: AbortSignal): Promise<Listeners> {
  const [found, release] = await Promise.all([getListeners(configKey, signal), getGrayRelease(configKey, signal)]);
  return excludeGrayClients(release?.clients ?? [], found);
}

/** A summary of the clients that a publish will notify. */
export function AffectedClients({ listeners: { total, items } }: { listeners: Listeners }): JSX.Element {
  const names = [...new Set(items.map(({ address, app }) => (app === "" ? address : `${address} (${app})`)))];
  const first = names.slice(0, MAX_NAMED_CLIENTS);
  return (
    <p>
      {t("clientsToNotify", { n: total })}
      {names.length > 0 && (
        <span title={names.join("\n")}>
          {` (${first.join(", ")}`}
          {names.length > first.length && ", …"})
        </span>
      )}
    </p>
  );
}

export function Clients({ configKey, live }: { configKey: ConfigKey; live: Config }): JSX.Element {
  const query = useQuery((signal) => getListeners(configKey, signal), [live.md5]);
  usePolling(POLL_INTERVAL_MS, query);
  const release = useQuery(async (signal) => (await getGrayRelease(configKey, signal))?.clients ?? [], [live.md5]);
  useServerEvents(
    release.refetch,
    ({ configs, again }) => again.includes("configs") || configs.some((it) => isEventFor(it, configKey)),
  );
  // These clients are up to date, but with the gray release rather than the live version.
  const hasGrayRelease = (it: Listener) => it.isCurrent && release.data?.includes(it.address) === true;
  const stateOf = (it: Listener) => (hasGrayRelease(it) ? "gray" : it.isCurrent ? "current" : "outdated");
  return (
    <LoadState query={query}>
      {({ total, current, silentNodes, items }) => (
        <div class="sheet">
          {silentNodes > 0 && <p class="alert warn">{t("silentNodes", { n: silentNodes })}</p>}
          {total === 0 ? (
            <EmptyState text={t("noListeners")} />
          ) : (
            <>
              <p class="muted">
                {t("currentOf", { n: current - items.filter(hasGrayRelease).length, all: total })}
                {total > items.length && ` ${t("firstOnes", { n: items.length })}`}
              </p>
              <table>
                <thead>
                  <tr>
                    {(["address", "state", "application", "protocol", "node"] as const).map((it) => (
                      <th key={it}>{t(it)}</th>
                    ))}
                  </tr>
                </thead>
                <tbody>
                  {[...Map.groupBy(items, (it) => JSON.stringify(it))].map(
                    ([key, [it, ...same]]) =>
                      it && (
                        <tr key={key}>
                          <td class="mono">
                            {it.address}
                            {same.length > 0 && <span class="badge info">× {same.length + 1}</span>}
                          </td>
                          <td>
                            <span class={it.isCurrent ? "dot good" : "dot warn"}>{t(stateOf(it))}</span>
                          </td>
                          <td>{it.app}</td>
                          <td class="muted">{it.protocol}</td>
                          <td class="mono muted">{it.node}</td>
                        </tr>
                      ),
                  )}
                </tbody>
              </table>
            </>
          )}
        </div>
      )}
    </LoadState>
  );
}
