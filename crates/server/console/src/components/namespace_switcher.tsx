// The namespace that one is in, with a colour of its own, and the way to another.

import { signal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { type Namespace, namespaces } from "../api/server.ts";
import { draftKey, drafts, newDraftKey } from "../drafts.ts";
import { asked, DEFAULT_GROUP, go, href, namespace, page } from "../router.ts";
import { say } from "../i18n.ts";
import { useNews } from "../hooks/query.ts";
import { Asked } from "./dialog.tsx";

export const known = signal<Namespace[]>([]);

/** Asks for them anew, when one has come or gone. */
export function refreshNamespaces(): void {
  // Who may not read them sees the one that is open.
  namespaces().then(
    (all) => (known.value = all),
    () => undefined,
  );
}

/** The same for the same id, everywhere and always. */
export function hue(id: string): number {
  let sum = 7;
  for (const letter of id) sum = (sum * 31 + (letter.codePointAt(0) ?? 0)) % 3600;
  return sum / 10;
}

export const titleOf = ({ id, name }: Pick<Namespace, "id" | "name">): string => (name === id ? id : `${name} (${id})`);

/** What the draft is for that is on the page. */
function openDraft(): string | undefined {
  const [ns, group, id] = [namespace.value, asked("group"), asked("id")];
  if (page.value === "config" && draftKey(ns, group, id) in drafts.value) return id;
  if (page.value !== "new" || !(newDraftKey(ns, group || DEFAULT_GROUP, id) in drafts.value)) return undefined;
  return id || say("newConfiguration");
}

export function Switcher(): JSX.Element {
  const [wanted, want] = useState<Pick<Namespace, "id" | "name"> | undefined>(undefined);
  useEffect(refreshNamespaces, []);
  useNews(refreshNamespaces, ({ again }) => again.includes("namespaces"));
  const id = namespace.value;
  const all = known.value.some((it) => it.id === id) ? known.value : [{ id, name: id }, ...known.value];
  const change = (to: string) => {
    const isOfServices = page.value === "services" || page.value === "service";
    go(href(isOfServices ? "services" : "configs", { ns: to }));
  };
  const draft = openDraft();
  // Who went elsewhere without an answer is not asked about the next draft.
  useEffect(() => want(undefined), [draft, id]);
  const choose = (select: HTMLSelectElement) => {
    const to = all.find((it) => it.id === select.value);
    if (draft === undefined || to === undefined) return change(select.value);
    // It stays where it is until that is answered.
    select.value = id;
    want(to);
  };
  const switcher = (
    <label class="switcher" style={{ "--hue": hue(id) }}>
      <span class="swatch" />
      <span class="hidden">{say("namespace")}</span>
      <select value={id} onChange={(event) => choose(event.currentTarget)}>
        {all.map((it) => (
          <option key={it.id} value={it.id}>
            {titleOf(it)}
          </option>
        ))}
      </select>
    </label>
  );
  return (
    <>
      {switcher}
      {wanted !== undefined && draft !== undefined && (
        <Asked
          title={say("leaveDraft", { name: draft })}
          action={say("goTo", { name: titleOf(wanted) })}
          onDone={() => Promise.resolve(change(wanted.id))}
          onClose={() => want(undefined)}
        >
          <p>{say("leaveTells")}</p>
        </Asked>
      )}
    </>
  );
}
