// The namespace selector in the header, with a color for each namespace.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import type { Namespace } from "../api/server.ts";
import { draftKey, drafts, newDraftKey } from "../drafts.ts";
import { queryParam, DEFAULT_GROUP, navigate, href, namespace, page } from "../router.ts";
import { navigationEntry } from "../navigation.ts";
import { t } from "../i18n.ts";
import { useServerEvents } from "../hooks/query.ts";
import { confirmLeaving } from "../unsaved_edits.ts";
import { FormDialog } from "./dialog.tsx";
import { cachedNamespaces, hue, isUncreated, refreshNamespaces, titleOf } from "./namespace.tsx";
import { useHasPolicy } from "./policy_mark.tsx";

/** Returns the name of the draft being edited on the current page, if any. */
function openDraft(): string | undefined {
  const [ns, group, id] = [namespace.value, queryParam("group"), queryParam("id")];
  if (page.value === "config" && draftKey(ns, group, id) in drafts.value) return id;
  if (page.value !== "new" || !(newDraftKey(ns, group || DEFAULT_GROUP, id) in drafts.value)) return undefined;
  return id || t("newConfiguration");
}

export function NamespaceSwitcher(): JSX.Element {
  const [target, setTarget] = useState<Pick<Namespace, "id" | "name"> | undefined>(undefined);
  useEffect(refreshNamespaces, []);
  useServerEvents(refreshNamespaces, ({ again }) => again.includes("namespaces"));
  const id = namespace.value;
  const hasPolicy = useHasPolicy(id);
  const all = cachedNamespaces.value.some((it) => it.id === id)
    ? cachedNamespaces.value
    : [{ id, name: id }, ...cachedNamespaces.value];
  const change = (to: string) => {
    // An item does not exist in the other namespace, so a detail page gives way to its list.
    const list = navigationEntry(page.value)?.page ?? page.value ?? "overview";
    navigate(href(list, { ns: to, here: list === "overview" || list === "clients" ? "1" : "" }));
  };
  const draft = openDraft();
  // Drop a pending confirmation after navigation, so that it does not appear for the next draft.
  useEffect(() => setTarget(undefined), [draft, id]);
  const choose = (select: HTMLSelectElement) => {
    const to = all.find((it) => it.id === select.value);
    // Keep the current namespace selected until the user confirms.
    select.value = id;
    if (draft === undefined && to !== undefined) confirmLeaving(() => change(to.id));
    else setTarget(to);
  };
  const switcher = (
    <label class={hasPolicy(id) ? "switcher has-policy" : "switcher"} style={{ "--hue": hue(id) }}>
      <span class="switcher-label">{t("namespace")}</span>
      <span class="swatch" />
      <select value={id} onChange={(event) => choose(event.currentTarget)}>
        {all.map((it) => (
          <option key={it.id} value={it.id}>
            {isUncreated(it.id) ? t("namespaceUncreated", { id: it.id }) : titleOf(it)}
            {hasPolicy(it.id) && ` · ${t("hasPolicy")}`}
          </option>
        ))}
      </select>
    </label>
  );
  return (
    <>
      {switcher}
      {target !== undefined && draft !== undefined && (
        <FormDialog
          title={t("leaveDraft", { name: draft })}
          action={t("goTo", { name: titleOf(target) })}
          onDone={() => Promise.resolve(change(target.id))}
          onClose={() => setTarget(undefined)}
        >
          <p>{t("leaveDetail")}</p>
        </FormDialog>
      )}
    </>
  );
}
