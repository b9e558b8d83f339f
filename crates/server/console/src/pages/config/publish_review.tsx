// What a publish would change, beside what is live at this moment. It replaces that and nothing else: when
// somebody was faster, both versions are shown and one has to look again.

import { signal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";

import { isConflict, textOf, Trouble } from "../../api/client.ts";
import { change as write, type Config, type Key, listeners, read } from "../../api/configs.ts";
import { beginGray, endGray, gray } from "../../api/gray.ts";
import { compared, type Draft, draftKey, draftOf, drafts, over, setDraft } from "../../drafts.ts";
import { md5 } from "../../md5.ts";
import { useAnswer } from "../../hooks/query.ts";
import { Compared } from "../../components/code.tsx";
import { useMistake } from "../../editor/validate.ts";
import { Dialog } from "../../components/dialog.tsx";
import { Shown, tell } from "../../components/load_state.tsx";
import { author } from "../../display_name.ts";
import { go, href, refine } from "../../router.ts";
import { ago, say } from "../../i18n.ts";
import { Differences } from "./metadata_diff.tsx";
import { addressees, WillTell, without } from "./clients.tsx";
import { Discard } from "./discard.tsx";
import { Whom } from "./gray_targets.tsx";

interface Offered {
  key: string;
  draft: Draft;
  /** md5 of the gray release that this is, and that ends with it. */
  release: string | undefined;
}

/** Another version that is to be published, an old one or a gray release. It leaves a draft alone. */
const offered = signal<Offered | undefined>(undefined);

/** Opens the review of another version. */
export function offer(of: Key, draft: Draft, release?: string): void {
  offered.value = { key: draftKey(of.namespace, of.group, of.id), draft, release };
  go(href("config", { ns: of.namespace, group: of.group, id: of.id, do: "review" }));
}

const FOLLOWED = 15;

/** The editor may tell a moment later what was typed last. */
export const heard = () => new Promise((resolve) => setTimeout(resolve, 60));

/** Counts the clients that have it, until all have, something else is told or it takes too long. */
async function follow(
  of: Key,
  told: number,
  whom: string[] | undefined,
  undo: { text: string; act: () => void } | undefined,
): Promise<void> {
  let isTold = tell(say("published"), undo);
  const released = whom === undefined ? ((await gray(of))?.clients ?? []) : [];
  for (let round = 0; round < FOLLOWED; round++) {
    const found = without(released, await listeners(of));
    const chosen = whom && found.items.filter((it) => whom.includes(it.address));
    const total = chosen?.length ?? found.total;
    const current = chosen?.filter((it) => it.isCurrent).length ?? found.current;
    // Those that poll are away for a moment, until they have read it.
    const all = Math.max(total, told);
    if (all === 0 || !isTold()) return;
    isTold = tell(`${say("published")} ${say("haveIt", { n: current, all })}`, undo);
    if (current === all) return;
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
}

/** As `over`, with the key that a content of one's own was encrypted with. */
function wantedOver(live: Config | undefined, draft: Draft): Draft {
  const wanted = over(live, draft);
  return wanted.content === live?.content ? wanted : { ...wanted, encryptedDataKey: draft.encryptedDataKey };
}

/** What of a draft is not live yet. */
function restOf(draft: Draft | undefined, live: Config): Draft | undefined {
  const rest = draft && compared(over(live, draft), live);
  return rest?.changed?.length === 0 ? undefined : rest;
}

function Conflict({ live }: { live: Config | undefined }): JSX.Element {
  if (live === undefined) return <p class="warning">{say("conflictRemoved")}</p>;
  const who = author(live) || say("somebody");
  return (
    <p class="warning" role="alert">
      {say("conflict", { who, when: ago(live.modified) })}
    </p>
  );
}

interface OpenProps {
  of: Key;
  live: Config | undefined;
  start: Draft;
  isDraft: boolean;
  release: string | undefined;
  onPublished: () => void;
  onOutdated: () => void;
  onClose: () => void;
}

function Open({ of, live, start: latest, isDraft, release, onPublished, onOutdated, onClose }: OpenProps): JSX.Element {
  const key = draftKey(of.namespace, of.group, of.id);
  // What is typed here comes back as the latest: the comparison begins once.
  const [start] = useState(latest);
  const [wanted, setWanted] = useState(start);
  const newest = useRef(start);
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const [isDiscarding, setDiscarding] = useState(false);
  const told = useAnswer((stop) => addressees(of, stop), []);
  const footer = useRef<HTMLElement>(null);
  // Not on a button: who types on after Ctrl+S would publish with Enter.
  useLayoutEffect(() => footer.current?.closest("dialog")?.querySelector("h2")?.focus(), []);
  const isOther = start.base !== (live?.md5 ?? "");
  const mistake = useMistake(wanted);
  const [whom, setWhom] = useState<string[] | undefined>(undefined);
  const change = (content: string) => {
    const changed = isDraft ? compared({ ...start, content }, live) : { ...start, content };
    newest.current = changed;
    setWanted(changed);
    if (isDraft) setDraft(key, changed);
    else offered.value = { key, draft: changed, release };
  };
  const takeTheirs = () => {
    setDraft(key, undefined);
    onClose();
    onPublished();
  };
  const undo = live && {
    text: say("undo"),
    // Of what somebody else has published since it is told.
    act: () => offer(of, { ...draftOf(live), base: md5(newest.current.content) }),
  };
  /** Gives what is left of a draft. */
  const publish = async (now: Config | undefined, sent: Draft): Promise<Draft | undefined> => {
    // Of what somebody else has changed meanwhile, only another content is refused.
    const latestWanted = wantedOver(now, sent);
    if (release !== undefined && (await gray(of))?.md5 !== release) throw new Error(say("writtenSince"));
    if (whom !== undefined && live !== undefined) {
      // Nothing else refuses a release over what nobody has seen.
      if (now?.md5 !== live.md5) throw new Trouble(409, 0, say("changedMeanwhile"));
      if ((await gray(of)) !== undefined) throw new Error(say("hasGray"));
      await beginGray(of, latestWanted, whom);
      // A release has a content alone: the rest waits until it is given to all.
      return restOf({ ...sent, content: live.content }, live);
    }
    await write([{ key: of, live, wanted: latestWanted }]);
    if (release === undefined) return undefined;
    await endGray(of);
    return now && restOf(drafts.peek()[key], { ...now, ...latestWanted });
  };
  const act = async () => {
    setBusy(true);
    setError("");
    try {
      await heard();
      const now = await read(of);
      const sent = newest.current;
      const rest = await publish(now, sent);
      // What was typed since stays.
      if (newest.current === sent && (isDraft || release !== undefined)) setDraft(key, rest);
      onClose();
      onPublished();
      // A release for some is ended where it is shown.
      const [count, back] = whom === undefined ? [told.data?.total ?? 0, undo] : [whom.length, undefined];
      follow(of, count, whom, back).catch(() => undefined);
    } catch (why) {
      if (isConflict(why)) onOutdated();
      else setError(textOf(why));
      setBusy(false);
    }
  };
  return (
    <>
      {isOther && <Conflict live={live} />}
      {mistake !== undefined && <p class="warning">{say("mistake", { n: mistake.line, why: mistake.text })}</p>}
      <Differences before={live} after={wanted} />
      <Compared
        names={[say("live"), say("yours")]}
        before={live?.content ?? ""}
        after={start.content}
        now={() => newest.current.content}
        format={wanted.type}
        label={say("editorLabel", { name: of.id })}
        onChange={change}
      />
      {error !== "" && (
        <p class="error" role="alert">
          {error}
        </p>
      )}
      <footer ref={footer}>
        <div class="soft">
          {release !== undefined && <p>{say("extendTells")}</p>}
          {told.data !== undefined &&
            release === undefined &&
            (whom === undefined ? <WillTell of={told.data} /> : <p>{say("willTell", { n: whom.length })}</p>)}
          {live !== undefined && release === undefined && told.data !== undefined && told.data.total > 0 && (
            <Whom listeners={told.data.items} chosen={whom} onChange={setWhom} />
          )}
        </div>
        {isOther && isDraft && (
          <button type="button" class="button" onClick={() => setDiscarding(true)}>
            {say("takeTheirs")}
          </button>
        )}
        <button type="button" class="button" onClick={onClose}>
          {say("cancel")}
        </button>
        <button type="button" class="button main" disabled={isBusy || whom?.length === 0} onClick={act}>
          {say("publish")}
        </button>
      </footer>
      {isDiscarding && <Discard onDone={takeTheirs} onClose={() => setDiscarding(false)} />}
    </>
  );
}

export function Review({ of, onPublished }: { of: Key; onPublished: () => void }): JSX.Element | null {
  const key = draftKey(of.namespace, of.group, of.id);
  const isDraft = offered.value?.key !== key;
  const release = isDraft ? undefined : offered.value?.release;
  const wanted = isDraft ? drafts.value[key] : offered.value?.draft;
  const answer = useAnswer(async (stop) => ({ live: await read(of, stop) }), []);
  const close = () => refine({ do: "" });
  // However it is left: an old version must not come in the place of a draft.
  useEffect(
    () => () => {
      if (offered.peek()?.key === key) offered.value = undefined;
    },
    [key],
  );
  const isNothing = wanted === undefined;
  useEffect(() => {
    if (isNothing) refine({ do: "" });
  }, [isNothing]);
  if (wanted === undefined) return null;
  return (
    <Dialog title={say("whatChanges")} isWide onClose={close}>
      <Shown of={answer}>
        {({ live }) => (
          <Open
            key={live?.md5 ?? ""}
            of={of}
            live={live}
            start={wantedOver(live, wanted)}
            isDraft={isDraft}
            release={release}
            onPublished={onPublished}
            onOutdated={answer.again}
            onClose={close}
          />
        )}
      </Shown>
    </Dialog>
  );
}
