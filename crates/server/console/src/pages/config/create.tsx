// The page that creates a config.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { isConflict, errorMessage } from "../../api/client.ts";
import { applyChanges as write, FORMATS } from "../../api/configs.ts";
import { missingPermissionMessage } from "../../api/forbidden.ts";
import { type Draft, draftKey, drafts, newDraftKey, setDraft } from "../../drafts.ts";
import { CodeEditor } from "../../components/code.tsx";
import { SelectField, Field } from "../../components/field.tsx";
import { showToast } from "../../components/toast.tsx";
import { queryParam, DEFAULT_GROUP, navigate, href, namespace, updateQuery } from "../../router.ts";
import { t } from "../../i18n.ts";
import { DiscardDialog } from "./discard.tsx";
import { waitForEditor } from "./publish_review.tsx";
import { usePermissions } from "../access/permissions.tsx";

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
const FORMAT_BY_EXTENSION: Record<string, string> = { yml: "yaml", txt: "text", htm: "html" };

/** Infers the format from the data ID's extension. */
function formatOf(id: string): string | undefined {
  const end = id.slice(id.lastIndexOf(".") + 1).toLowerCase();
  return FORMATS.find((candidate) => candidate === (FORMAT_BY_EXTENSION[end] ?? end));
}

/**
 * Returns the draft key named in the URL if that draft exists, or otherwise the key for the URL's group and data ID.
 */
function draftKeyFromUrl(): string {
  const named = draftKey(namespace.value, "", queryParam("draft"));
  const exists = queryParam("draft") !== "" && named in drafts.peek();
  return exists ? named : newDraftKey(namespace.value, queryParam("group") || DEFAULT_GROUP, queryParam("id"));
}

export function CreateConfigPage(): JSX.Element {
  const id = queryParam("id");
  const [draft] = useState(draftKeyFromUrl);
  const begun = drafts.peek()[draft]?.to;
  const [group, setGroup] = useState(begun?.group ?? (queryParam("group") || DEFAULT_GROUP));
  useEffect(() => {
    if (begun !== undefined) updateQuery(begun);
  }, []);
  const [error, setError] = useState("");
  const [exists, setExists] = useState(false);
  const [isBusy, setBusy] = useState(false);
  const [isDiscarding, setDiscarding] = useState(false);
  const permissions = usePermissions();
  const mayWrite =
    permissions.data === undefined || permissions.data.namespaces[namespace.value]?.includes("w") !== false;
  const shown = drafts.value[draft] ?? EMPTY;
  const change = (part: Partial<Draft>) =>
    setDraft(draft, { ...(drafts.peek()[draft] ?? EMPTY), to: { group: group.trim(), id }, ...part });
  const changeDataId = (typed: string) => {
    const to = { group: group.trim(), id: typed.trim() };
    updateQuery(to);
    const type = formatOf(to.id);
    change(type === undefined ? { to } : { to, type });
  };
  const changeGroup = (typed: string) => {
    const to = { group: typed.trim(), id };
    setGroup(typed);
    updateQuery(to);
    change({ to });
  };
  const key = { namespace: namespace.value, group: group.trim(), id };
  useEffect(() => {
    // Suppress the browser's Save Page. Ctrl+S must not publish, because this page has no review step.
    const save = (event: KeyboardEvent) => {
      if (event.key.toLowerCase() === "s" && (event.ctrlKey || event.metaKey)) event.preventDefault();
    };
    addEventListener("keydown", save);
    return () => removeEventListener("keydown", save);
  }, []);
  const leave = () => {
    setDraft(draft, undefined);
    navigate(href("configs"));
  };
  const cancel = () => {
    const { content, description, tags } = drafts.peek()[draft] ?? EMPTY;
    if (content + description + tags === "") leave();
    else setDiscarding(true);
  };
  const submit = async (event: Event) => {
    event.preventDefault();
    // Pressing Enter in a text field must not publish.
    if (document.activeElement instanceof HTMLInputElement) return;
    setBusy(true);
    setError("");
    setExists(false);
    try {
      await waitForEditor();
      const sent = drafts.peek()[draft];
      await write([{ key, live: undefined, wanted: sent ?? EMPTY }]);
      // Keep the draft if the user edited it during the request.
      if (drafts.peek()[draft] === sent) setDraft(draft, undefined);
      navigate(href("config", { group: key.group, id }));
      showToast(t("published"));
    } catch (cause) {
      setExists(isConflict(cause));
      setError(isConflict(cause) ? t("exists") : errorMessage(cause));
      setBusy(false);
    }
  };
  return (
    <>
      <form class="detail" onSubmit={submit}>
        <header class="heading">
          <div class="title">
            <h1>{t("newConfiguration")}</h1>
          </div>
          <div class="actions">
            <button type="button" class="button" onClick={cancel}>
              {t("cancel")}
            </button>
            <button type="submit" class="button primary" disabled={isBusy || !mayWrite}>
              {t("publish")}
            </button>
          </div>
        </header>
        {!mayWrite && <p class="alert warn">{missingPermissionMessage("w", `${namespace.value}:*:*`)}</p>}
        {error !== "" && (
          <p class="alert warn" role="alert">
            {error} {exists && <a href={href("config", { group: key.group, id })}>{t("openIt")}</a>}
          </p>
        )}
        <div class="meta-fields">
          <Field label={t("dataId")} value={id} onInput={changeDataId} isRequired isFirst />
          <Field label={t("group")} value={group} onInput={changeGroup} isRequired />
          <SelectField label={t("format")} value={shown.type} values={FORMATS} onChange={(type) => change({ type })} />
          <Field
            label={t("description")}
            value={shown.description}
            onInput={(description) => change({ description })}
          />
          <Field label={t("tags")} value={shown.tags} onInput={(tags) => change({ tags })} hint={t("tagsHint")} />
        </div>
        <CodeEditor
          text={shown.content}
          now={() => (drafts.peek()[draft] ?? EMPTY).content}
          format={shown.type}
          label={t("content")}
          onChange={(content) => change({ content })}
        />
      </form>
      {isDiscarding && <DiscardDialog onDone={leave} onClose={() => setDiscarding(false)} />}
    </>
  );
}
