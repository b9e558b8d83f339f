// One configuration: its content with a draft over it, its history and its clients.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { change as write, type Config, FORMATS, type Key, listeners, read } from "../../api/configs.ts";
import { compared, type Draft, draftKey, draftOf, drafts, over, setDraft } from "../../drafts.ts";
import { isOf, useAnswer, useNews } from "../../hooks/query.ts";
import { Edited } from "../../components/code.tsx";
import { Asked } from "../../components/dialog.tsx";
import { Choice, Field, Told } from "../../components/field.tsx";
import { Heading } from "../../components/heading.tsx";
import { Shown, tell } from "../../components/load_state.tsx";
import { author } from "../../display_name.ts";
import { asked, back, go, href, page, refine } from "../../router.ts";
import { ago, date, say } from "../../i18n.ts";
import { Clients, WillTell } from "./clients.tsx";
import { Discard } from "./discard.tsx";
import { Release } from "./gray.tsx";
import { History } from "./history.tsx";
import { Review } from "./publish_review.tsx";
import { useRights } from "../access/permissions.tsx";

interface ContentProps {
  of: Key;
  /** `undefined` where it was deleted under a draft. */
  live: Config | undefined;
  mayWrite: boolean;
}

function Content({ of, live, mayWrite }: ContentProps): JSX.Element | null {
  const key = draftKey(of.namespace, of.group, of.id);
  const now = () => {
    const draft = drafts.value[key] ?? (live && draftOf(live));
    return draft && over(live, draft);
  };
  const shown = now();
  if (shown === undefined) return null;
  const change = (part: Partial<Draft>) => {
    const draft = compared({ ...(now() ?? shown), ...part }, live);
    setDraft(key, draft.changed?.length === 0 ? undefined : draft);
  };
  return (
    <>
      {live === undefined && (
        <p class="warning" role="alert">
          {say("conflictRemoved")}
        </p>
      )}
      {mayWrite ? (
        <div class="facts">
          <Choice label={say("format")} value={shown.type} values={FORMATS} onChange={(type) => change({ type })} />
          <Field
            label={say("description")}
            value={shown.description}
            onInput={(description) => change({ description })}
          />
          <Field label={say("tags")} value={shown.tags} onInput={(tags) => change({ tags })} />
        </div>
      ) : (
        <p class="warning">{say("mayOnlyRead")}</p>
      )}
      <Edited
        text={shown.content}
        now={() => (now() ?? shown).content}
        line={Number(asked("line")) || 1}
        format={shown.type}
        label={say("editorLabel", { name: of.id })}
        onChange={mayWrite ? (content) => change({ content }) : undefined}
      />
    </>
  );
}

interface RemoveProps {
  of: Key;
  live: Config;
  onOutdated: () => void;
  onClose: () => void;
}

function Remove({ of, live, onOutdated, onClose }: RemoveProps): JSX.Element {
  // What was seen when it was asked, not what comes while one thinks.
  const [seen] = useState(live.md5);
  const told = useAnswer((signal) => listeners(of, signal), []);
  const act = async () => {
    try {
      await write([{ key: of, live: { md5: seen }, wanted: undefined }]);
    } catch (why) {
      if (!isConflict(why)) throw why;
      onOutdated();
      throw new Error(say("notRemoved"), { cause: why });
    }
    setDraft(draftKey(of.namespace, of.group, of.id), undefined);
    go(back("configs"));
    const history = href("config", { group: of.group, id: of.id, tab: "history" });
    tell(say("removed", { name: of.id }), { text: say("seeHistory"), act: () => go(history) });
  };
  return (
    <Asked title={say("removeQuestion", { name: of.id })} action={say("remove")} isDangerous onDone={act} onClose={onClose}>
      {told.data !== undefined && <WillTell of={told.data} />}
      <p>{say("removeTells")}</p>
    </Asked>
  );
}

/** Begins a new one with all that this one has, beside those that are begun already. */
function duplicate({ namespace, group }: Key, live: Config): void {
  const draft = String(Date.now());
  setDraft(draftKey(namespace, "", draft), { ...draftOf(live), base: "", to: { group, id: "" } });
  go(href("new", { draft }));
}

function Published({ live }: { live: Config }): JSX.Element {
  const when = ago(live.modified);
  const who = author(live);
  return (
    <span title={date(live.modified)}>
      {who === "" ? say("publishedAt", { when }) : say("publishedBy", { when, who })}
    </span>
  );
}

/** Says that a draft waits for its author, who goes elsewhere. */
function useReminder({ namespace, group, id }: Key, key: string): void {
  const remind = () => {
    // There it is in sight.
    if (!(key in drafts.peek()) || page.peek() === "changes") return;
    const place = href("config", { ns: namespace, group, id });
    tell(say("draftKept", { name: id }), { text: say("openIt"), act: () => go(place) });
  };
  useEffect(() => remind, [key]);
}

const TABS = ["content", "history", "clients"] as const;

export function ConfigPage({ of }: { of: Key }): JSX.Element {
  const answer = useAnswer(async (signal) => ({ live: await read(of, signal) }), []);
  const [isRemoving, setRemoving] = useState(false);
  const [isDiscarding, setDiscarding] = useState(false);
  const key = draftKey(of.namespace, of.group, of.id);
  const draft = drafts.value[key];
  const hasDraft = draft !== undefined;
  const tab = TABS.find((it) => it === asked("tab")) ?? "content";
  const review = () => refine({ do: "review" });
  useEffect(() => {
    const save = (event: KeyboardEvent) => {
      if (event.key.toLowerCase() !== "s" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      if (key in drafts.peek()) review();
    };
    addEventListener("keydown", save);
    return () => removeEventListener("keydown", save);
  }, [key]);
  useReminder(of, key);
  const live = answer.data?.live;
  const isThere = live !== undefined;
  useNews(answer.again, ({ configs, again }) => again.includes("configs") || configs.some((it) => isOf(it, of)));
  const rights = useRights(of);
  const mayWrite = rights.data?.key?.includes("w") !== false;
  const absent = (
    <Told text={say("notThere")}>
      <a class="button" href={href("config", { group: of.group, id: of.id, tab: "history" })}>
        {say("seeHistory")}
      </a>
      {!hasDraft && (
        <a class="button" href={href("new", { group: of.group, id: of.id })}>
          {say("create")}
        </a>
      )}
    </Told>
  );
  return (
    <section class="one">
      <Heading
        list="configs"
        title={of.id}
        about={
          <>
            <span>{of.group}</span>
            {isThere && <Published live={live} />}
            {isThere && hasDraft && draft.base !== live.md5 && <b class="late">{say("changedSince")}</b>}
          </>
        }
        tabs={TABS}
        tab={tab}
      >
        {isThere && !hasDraft && mayWrite && (
          <>
            <button type="button" class="button" onClick={() => duplicate(of, live)}>
              {say("duplicate")}
            </button>
            <button type="button" class="button" onClick={() => setRemoving(true)}>
              {say("remove")}
            </button>
          </>
        )}
        {hasDraft && (
          <>
            <button type="button" class="button" onClick={() => setDiscarding(true)}>
              {say("discard")}
            </button>
            <button type="button" class="button main" title="Ctrl+S" onClick={review}>
              {say("review")}
            </button>
          </>
        )}
      </Heading>
      {isThere && <Release of={of} live={live} onChanged={answer.again} />}
      <Shown of={answer}>
        {() => {
          if (tab === "history") return <History of={of} live={live} />;
          if (tab === "content" && (isThere || hasDraft)) return <Content of={of} live={live} mayWrite={mayWrite} />;
          return isThere ? <Clients of={of} live={live} /> : absent;
        }}
      </Shown>
      {isRemoving && isThere && (
        <Remove of={of} live={live} onOutdated={answer.again} onClose={() => setRemoving(false)} />
      )}
      {isDiscarding && hasDraft && (
        <Discard onDone={() => setDraft(key, undefined)} onClose={() => setDiscarding(false)} />
      )}
      {asked("do") === "review" && <Review of={of} onPublished={answer.again} />}
    </section>
  );
}
