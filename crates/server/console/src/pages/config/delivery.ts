// Determines which listeners a publish notifies, and reports its delivery.

import type { ConfigKey } from "../../api/configs.ts";
import { getGrayReleases, grayName, type GrayRelease, type GrayTarget, selectsClient } from "../../api/gray.ts";
import { getListeners, type Listener, type Listeners } from "../../api/listeners.ts";
import { showToast } from "../../components/toast.tsx";
import { t } from "../../i18n.ts";

interface Audience {
  listeners: Listeners;
  releases: GrayRelease[];
}

export async function getAudience(key: ConfigKey, signal?: AbortSignal): Promise<Audience> {
  const [listeners, releases] = await Promise.all([getListeners(key, signal), getGrayReleases(key, signal)]);
  return { listeners, releases };
}

/** Returns the gray release that selects a listener. Its labels are not reported, only the release that it holds. */
const releaseFor = (releases: GrayRelease[], listener: Listener): GrayRelease | undefined =>
  releases.find((it) =>
    "labels" in it.target ? listener.grayRelease === it.name : selectsClient(it.target, listener),
  );

const countCurrent = (items: Listener[]): number => items.filter((it) => it.isCurrent).length;

/** Returns the listeners that receive a gray release or, without a target, the version for all other clients. */
export function recipients({ listeners, releases }: Audience, target: GrayTarget | undefined): Listeners {
  if (target !== undefined) {
    // The release by address takes precedence over a tag.
    const preceding = releases.filter((it) => "addresses" in it.target && it.name !== grayName(target));
    const items = listeners.items.filter((it) => selectsClient(target, it) && releaseFor(preceding, it) === undefined);
    return { ...listeners, items, total: items.length, current: countCurrent(items) };
  }
  const gray = listeners.items.filter((it) => releaseFor(releases, it) !== undefined);
  const items = listeners.items.filter((it) => releaseFor(releases, it) === undefined);
  return { ...listeners, items, total: listeners.total - gray.length, current: listeners.current - countCurrent(gray) };
}

const MAX_DELIVERY_POLLS = 15;

interface Delivery {
  key: ConfigKey;
  target: GrayTarget | undefined;
  /** Number of recipients before the publish. */
  expected: number;
  message: string;
  undo: Parameters<typeof showToast>[1];
}

/** Shows the progress in a toast until all listeners are up to date, the toast is replaced, or polling ends. */
export async function trackDelivery({ key, target, expected, message, undo }: Delivery): Promise<void> {
  let isToastShown = showToast(message, undo);
  for (let attempt = 0; attempt < MAX_DELIVERY_POLLS; attempt++) {
    const { total, current } = recipients(await getAudience(key), target);
    // Long-polling clients are not listed while they fetch the new content.
    const all = Math.max(total, expected);
    if (all === 0 || !isToastShown()) return;
    isToastShown = showToast(`${message} ${t("listenersUpToDate", { n: current, all })}`, undo);
    if (current === all) return;
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
}
