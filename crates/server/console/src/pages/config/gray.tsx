// A version that some clients are given before all others: looked at, extended to all, ended.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Config, Key } from "../../api/configs.ts";
import { endGray, type Gray, gray } from "../../api/gray.ts";
import { changes } from "../../api/history.ts";
import { type Draft, draftKey, draftOf, drafts } from "../../drafts.ts";
import { md5 } from "../../md5.ts";
import { isOf, useAnswer, useNews } from "../../hooks/query.ts";
import { Compared } from "../../components/code.tsx";
import { Asked, Dialog } from "../../components/dialog.tsx";
import { complain } from "../../components/load_state.tsx";
import { say } from "../../i18n.ts";
import { offer } from "./publish_review.tsx";
import { liveAfter } from "./versions.ts";

interface ReleaseProps {
  of: Key;
  live: Config;
  onChanged: () => void;
}

/** md5 of what was live when the newest release was made: it has nothing of what came since. */
async function baseOf(of: Key, live: Config): Promise<string> {
  const { signal } = new AbortController();
  const { items } = await changes(of, undefined, signal);
  const at = items.findIndex((it) => it.isGray);
  const then = at < 0 ? undefined : await liveAfter(of, items, at, live, signal);
  return then === undefined ? "" : md5(then.content);
}

/** Shows what it would change for everybody, beside what is live by now. */
async function extend(of: Key, live: Config): Promise<void> {
  const [release, base] = await Promise.all([gray(of), baseOf(of, live)]);
  if (release === undefined) throw new Error(say("writtenSince"));
  const { content, encryptedDataKey } = release;
  // Format, description and tags have waited for it in a draft.
  const waiting = drafts.peek()[draftKey(of.namespace, of.group, of.id)];
  const about = (waiting?.changed ?? []).filter((name) => name !== "content");
  const wanted = Object.fromEntries(about.map((name) => [name, waiting?.[name]])) as Partial<Draft>;
  offer(of, { ...draftOf(live), ...wanted, content, encryptedDataKey, base, changed: ["content", ...about] }, release.md5);
}

interface EndProps {
  of: Key;
  release: Gray;
  onDone: () => void;
  onClose: () => void;
}

function End({ of, release, onDone, onClose }: EndProps): JSX.Element {
  // What was seen when it was asked, not what comes while one thinks.
  const [seen] = useState(release.md5);
  const end = async () => {
    const now = await gray(of);
    if (now !== undefined && now.md5 !== seen) throw new Error(say("writtenSince"));
    await endGray(of);
    onDone();
  };
  return (
    <Asked title={say("endGray")} action={say("endGray")} isDangerous onDone={end} onClose={onClose}>
      <p>{say("endTells")}</p>
    </Asked>
  );
}

function Open({ of, live, release, onChanged }: ReleaseProps & { release: Gray }): JSX.Element {
  const [opened, open] = useState<"difference" | "end" | undefined>(undefined);
  const close = () => open(undefined);
  return (
    <div class="warning release">
      <span>
        <b>{say("gray")}</b> {say("grayFor", { n: release.clients.length, who: release.clients.join(", ") })}
      </span>
      <button type="button" class="button" onClick={() => open("difference")}>
        {say("difference")}
      </button>
      <button type="button" class="button" onClick={() => void extend(of, live).catch(complain)}>
        {say("extend")}
      </button>
      <button type="button" class="button" onClick={() => open("end")}>
        {say("endGray")}
      </button>
      {opened === "difference" && (
        <Dialog title={say("gray")} isWide onClose={close}>
          <Compared names={[say("live"), say("gray")]} before={live.content} after={release.content} format={live.type} label={say("editorLabel", { name: of.id })} />
        </Dialog>
      )}
      {opened === "end" && <End of={of} release={release} onDone={onChanged} onClose={close} />}
    </div>
  );
}

export function Release({ of, live, onChanged }: ReleaseProps): JSX.Element | null {
  const answer = useAnswer(async (signal) => ({ release: await gray(of, signal) }), []);
  useNews(answer.again, ({ configs, again }) => again.includes("configs") || configs.some((it) => isOf(it, of)));
  const release = answer.data?.release;
  const changed = () => {
    answer.again();
    onChanged();
  };
  return release === undefined ? null : <Open of={of} live={live} release={release} onChanged={changed} />;
}
