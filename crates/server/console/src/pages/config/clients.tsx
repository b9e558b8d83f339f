// Who listens to a configuration, and whether they have what is live.

import type { JSX } from "preact";

import { type Config, type Key, type Listener, type Listeners, listeners } from "../../api/configs.ts";
import { gray } from "../../api/gray.ts";
import { isOf, useAnswer, useEvery, useNews } from "../../hooks/query.ts";
import { Told } from "../../components/field.tsx";
import { Shown } from "../../components/load_state.tsx";
import { say } from "../../i18n.ts";

const EVERY_MS = 3000;
/** Named where clients are counted; the others are in their list. */
const NAMED = 8;

/** Those that are given what is live, without those that have a gray release. */
export function without(released: string[], { items, total, current, ...found }: Listeners): Listeners {
  const others = items.filter((it) => !released.includes(it.address));
  const gone = items.filter((it) => released.includes(it.address));
  const have = gone.filter((it) => it.isCurrent).length;
  return { ...found, total: total - gone.length, current: current - have, items: others };
}

/** Who would be told of a publish for all. */
export async function addressees(of: Key, signal: AbortSignal): Promise<Listeners> {
  const [found, release] = await Promise.all([listeners(of, signal), gray(of, signal)]);
  return without(release?.clients ?? [], found);
}

/** Who is told of a publish. */
export function WillTell({ of: { total, items } }: { of: Listeners }): JSX.Element {
  const names = [...new Set(items.map(({ address, app }) => (app === "" ? address : `${address} (${app})`)))];
  const first = names.slice(0, NAMED);
  return (
    <p>
      {say("willTell", { n: total })}
      {names.length > 0 && (
        <span title={names.join("\n")}>
          {` (${first.join(", ")}`}
          {names.length > first.length && ", …"})
        </span>
      )}
    </p>
  );
}

export function Clients({ of, live }: { of: Key; live: Config }): JSX.Element {
  const answer = useAnswer((signal) => listeners(of, signal), [live.md5]);
  useEvery(EVERY_MS, answer);
  const release = useAnswer(async (signal) => (await gray(of, signal))?.clients ?? [], [live.md5]);
  useNews(release.again, ({ configs, again }) => again.includes("configs") || configs.some((it) => isOf(it, of)));
  // These have what is meant for them, and that is not live.
  const isReleased = (it: Listener) => it.isCurrent && release.data?.includes(it.address) === true;
  const stateOf = (it: Listener) => (isReleased(it) ? "gray" : it.isCurrent ? "current" : "outdated");
  return (
    <Shown of={answer}>
      {({ total, current, silentNodes, items }) => (
        <div class="sheet">
          {silentNodes > 0 && <p class="warning">{say("silentNodes", { n: silentNodes })}</p>}
          {total === 0 ? (
            <Told text={say("noListeners")} />
          ) : (
            <>
              <p class="soft">
                {say("currentOf", { n: current - items.filter(isReleased).length, all: total })}
                {total > items.length && ` ${say("firstOnes", { n: items.length })}`}
              </p>
              <table>
                <thead>
                  <tr>
                    {(["address", "state", "application", "protocol", "node"] as const).map((it) => (
                      <th key={it}>{say(it)}</th>
                    ))}
                  </tr>
                </thead>
                <tbody>
                  {[...Map.groupBy(items, (it) => JSON.stringify(it))].map(([key, [it, ...same]]) => it && (
                    <tr key={key}>
                      <td class="mono">
                        {it.address}
                        {same.length > 0 && <span class="mark">× {same.length + 1}</span>}
                      </td>
                      <td>
                        <span class={it.isCurrent ? "dot good" : "dot warn"}>{say(stateOf(it))}</span>
                      </td>
                      <td>{it.app}</td>
                      <td class="soft">{it.protocol}</td>
                      <td class="mono soft">{it.node}</td>
                    </tr>
                  ))}
                </tbody>
              </table>
            </>
          )}
        </div>
      )}
    </Shown>
  );
}
