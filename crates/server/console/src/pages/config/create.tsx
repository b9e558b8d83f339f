// A configuration that is not there yet.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { isConflict, textOf } from "../../api/client.ts";
import { change as write, FORMATS } from "../../api/configs.ts";
import { lacks } from "../../api/forbidden.ts";
import { type Draft, draftKey, drafts, newDraftKey, setDraft } from "../../drafts.ts";
import { Edited } from "../../components/code.tsx";
import { Choice, Field } from "../../components/field.tsx";
import { tell } from "../../components/load_state.tsx";
import { asked, DEFAULT_GROUP, go, href, namespace, refine } from "../../router.ts";
import { say } from "../../i18n.ts";
import { Discard } from "./discard.tsx";
import { heard } from "./publish_review.tsx";
import { useRights } from "../access/permissions.tsx";

const EMPTY: Draft = {
  content: "",
  type: "yaml",
  description: "",
  tags: "",
  application: "",
  encryptedDataKey: "",
  others: { use: "", effect: "", schema: "" },
  base: "",
};
const ENDS: Record<string, string> = { yml: "yaml", txt: "text", htm: "html" };

/** The format that a name ends with. */
function formatOf(id: string): string | undefined {
  const end = id.slice(id.lastIndexOf(".") + 1).toLowerCase();
  return FORMATS.find((known) => known === (ENDS[end] ?? end));
}

/** The draft that the address names, where it is still there; else that of a new one of this name. */
function draftAsked(): string {
  const named = draftKey(namespace.value, "", asked("draft"));
  const isThere = asked("draft") !== "" && named in drafts.peek();
  return isThere ? named : newDraftKey(namespace.value, asked("group") || DEFAULT_GROUP, asked("id"));
}

export function NewPage(): JSX.Element {
  const id = asked("id");
  const [draft] = useState(draftAsked);
  const begun = drafts.peek()[draft]?.to;
  const [group, setGroup] = useState(begun?.group ?? (asked("group") || DEFAULT_GROUP));
  useEffect(() => {
    if (begun !== undefined) refine(begun);
  }, []);
  const [error, setError] = useState("");
  const [isThere, setThere] = useState(false);
  const [isBusy, setBusy] = useState(false);
  const [isDiscarding, setDiscarding] = useState(false);
  const rights = useRights();
  const mayWrite = rights.data === undefined || rights.data.namespaces[namespace.value]?.includes("w") !== false;
  const shown = drafts.value[draft] ?? EMPTY;
  const change = (part: Partial<Draft>) =>
    setDraft(draft, { ...(drafts.peek()[draft] ?? EMPTY), to: { group: group.trim(), id }, ...part });
  const name = (typed: string) => {
    const to = { group: group.trim(), id: typed.trim() };
    refine(to);
    const type = formatOf(to.id);
    change(type === undefined ? { to } : { to, type });
  };
  const place = (typed: string) => {
    const to = { group: typed.trim(), id };
    setGroup(typed);
    refine(to);
    change({ to });
  };
  const key = { namespace: namespace.value, group: group.trim(), id };
  useEffect(() => {
    // The browser would save the page. It is no publish either, of what nobody has looked at.
    const save = (event: KeyboardEvent) => {
      if (event.key.toLowerCase() === "s" && (event.ctrlKey || event.metaKey)) event.preventDefault();
    };
    addEventListener("keydown", save);
    return () => removeEventListener("keydown", save);
  }, []);
  const leave = () => {
    setDraft(draft, undefined);
    go(href("configs"));
  };
  const cancel = () => {
    const { content, description, tags } = drafts.peek()[draft] ?? EMPTY;
    if (content + description + tags === "") leave();
    else setDiscarding(true);
  };
  const submit = async (event: Event) => {
    event.preventDefault();
    // Enter in a field is no publish either.
    if (document.activeElement instanceof HTMLInputElement) return;
    setBusy(true);
    setError("");
    setThere(false);
    try {
      await heard();
      const sent = drafts.peek()[draft];
      await write([{ key, live: undefined, wanted: sent ?? EMPTY }]);
      // What was typed since stays.
      if (drafts.peek()[draft] === sent) setDraft(draft, undefined);
      go(href("config", { group: key.group, id }));
      tell(say("published"));
    } catch (why) {
      setThere(isConflict(why));
      setError(isConflict(why) ? say("exists") : textOf(why));
      setBusy(false);
    }
  };
  return (
    <>
      <form class="one" onSubmit={submit}>
        <header class="heading">
          <div class="title">
            <h1>{say("newConfiguration")}</h1>
          </div>
          <div class="acts">
            <button type="button" class="button" onClick={cancel}>
              {say("cancel")}
            </button>
            <button type="submit" class="button main" disabled={isBusy || !mayWrite}>
              {say("publish")}
            </button>
          </div>
        </header>
        {!mayWrite && <p class="warning">{lacks("w", `${namespace.value}:*:*`)}</p>}
        {error !== "" && (
          <p class="warning" role="alert">
            {error} {isThere && <a href={href("config", { group: key.group, id })}>{say("openIt")}</a>}
          </p>
        )}
        <div class="facts">
          <Field label={say("dataId")} value={id} onInput={name} isRequired isFirst />
          <Field label={say("group")} value={group} onInput={place} isRequired />
          <Choice label={say("format")} value={shown.type} values={FORMATS} onChange={(type) => change({ type })} />
          <Field label={say("description")} value={shown.description} onInput={(description) => change({ description })} />
          <Field label={say("tags")} value={shown.tags} onInput={(tags) => change({ tags })} hint={say("tagsHint")} />
        </div>
        <Edited
          text={shown.content}
          now={() => (drafts.peek()[draft] ?? EMPTY).content}
          format={shown.type}
          label={say("content")}
          onChange={(content) => change({ content })}
        />
      </form>
      {isDiscarding && <Discard onDone={leave} onClose={() => setDiscarding(false)} />}
    </>
  );
}
