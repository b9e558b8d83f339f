// The page that creates a config.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { errorMessage, isConflict } from "../../api/client.ts";
import { applyChanges, type ConfigWrite } from "../../api/configs.ts";
import { missingPermissionMessage } from "../../api/forbidden.ts";
import { planChanges, refusalError } from "../../api/plan.ts";
import { Alert } from "../../components/alert.tsx";
import { CodeEditor, waitForEditor } from "../../components/code.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { configFacts, Facts, namespaceFact } from "../../components/facts.tsx";
import { Field } from "../../components/field.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { showToast } from "../../components/toast.tsx";
import { nameError, publishError } from "../../config_fields.ts";
import { type Draft, draftKey, drafts, EMPTY_VERSION, newDraftKey, setDraft } from "../../drafts.ts";
import { useSyntaxCheck } from "../../editor/validate.ts";
import { extensionFormat } from "../../formats.ts";
import { t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { DEFAULT_GROUP, href, listHref, namespace, navigate, queryParam, updateQuery } from "../../router.ts";
import { hasQuorum } from "../../status.ts";
import { MetadataFields } from "./content_tab.tsx";
import { DiscardDialog } from "./discard.tsx";
import { configHref } from "./links.ts";
import { findOwnRevision } from "./retry.ts";
import { hasMistake } from "./findings.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { PublishOptions } from "./publish_options.tsx";
import { openRollout, type Outcome, usePublishPlan } from "./publish_plan.ts";
import { ContentError } from "./text_fields.tsx";

const EMPTY: Draft = { ...EMPTY_VERSION, type: "yaml" };

/**
 * Returns the draft key named in the URL if that draft exists, or otherwise the key for the URL's group and data ID.
 */
function draftKeyFromUrl(): string {
  const named = draftKey(namespace.value, "", queryParam("draft"));
  const exists = queryParam("draft") !== "" && named in drafts.peek();
  return exists ? named : newDraftKey(namespace.value, queryParam("group") || DEFAULT_GROUP, queryParam("id"));
}

interface PlanDialogProps {
  write: ConfigWrite;
  note: string;
  onPublished: (outcome: Outcome) => void;
  onConflict: () => void;
  onClose: () => void;
}

/** Confirms a new config whose plan has findings, or which a policy protects. */
function PlanDialog({ write, note, onPublished, onConflict, onClose }: PlanDialogProps): JSX.Element {
  const { key } = write;
  const plan = usePublishPlan([key], { writes: () => [write] });
  const fail = (cause: unknown) => {
    if (!isConflict(cause)) throw cause;
    onConflict();
  };
  return (
    <ConfirmDialog
      title={t("publishTitle", { name: key.id, namespace: namespaceName(key.namespace) })}
      action={plan.action ?? t("publish")}
      facts={configFacts(key)}
      size="medium"
      isDangerous={plan.isEmergency || plan.server.shown?.changes.some(hasMistake) === true}
      isReady={plan.isReady}
      onDone={() => plan.submit([write], note).then(onPublished, fail)}
      onClose={onClose}
    >
      <PublishOptions plan={plan} />
    </ConfirmDialog>
  );
}

export function CreateConfigPage(): JSX.Element {
  const id = queryParam("id");
  const [draft] = useState(draftKeyFromUrl);
  const savedTarget = drafts.peek()[draft]?.to;
  const [group, setGroup] = useState(savedTarget?.group ?? (queryParam("group") || DEFAULT_GROUP));
  useEffect(() => {
    if (savedTarget !== undefined) updateQuery(savedTarget);
  }, []);
  const [error, setError] = useState("");
  const [exists, setExists] = useState(false);
  // An empty field is no error until the user tries to publish.
  const [isSubmitted, setSubmitted] = useState(false);
  const [rejection, setRejection] = useState<unknown>();
  const [isBusy, setBusy] = useState(false);
  const [isDiscarding, setDiscarding] = useState(false);
  const [asked, setAsked] = useState<ConfigWrite>();
  const [attempted, setAttempted] = useState<Draft>();
  const [note, setNote] = useState("");
  const mayWrite = can("w", { namespace: namespace.value, kind: "configs" });
  const shown = drafts.value[draft] ?? EMPTY;
  const problem = useSyntaxCheck(shown);
  const change = (part: Partial<Draft>) =>
    setDraft(draft, { ...(drafts.peek()[draft] ?? EMPTY), to: { group: group.trim(), id }, ...part });
  const changeDataId = (typed: string) => {
    const to = { group: group.trim(), id: typed.trim() };
    updateQuery(to);
    setError("");
    setRejection(undefined);
    const type = extensionFormat(to.id);
    change(type === undefined ? { to } : { to, type });
  };
  const changeGroup = (typed: string) => {
    const to = { group: typed.trim(), id };
    setGroup(typed);
    updateQuery(to);
    setError("");
    setRejection(undefined);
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
  const names = { name: id, namespace: namespaceName(key.namespace) };
  const finish = (sent: ConfigWrite, outcome: Outcome) => {
    // Keep the draft if the user edited it during the request.
    if (drafts.peek()[draft] === sent.desired) setDraft(draft, undefined);
    if (outcome.rollout !== undefined) return openRollout(outcome.rollout);
    navigate(configHref(key));
    showToast(t("publishedOne", names));
  };
  const reportExisting = () => {
    setExists(true);
    setError(t("configExists", { ...names, group: key.group }));
  };
  const submit = async (event: Event) => {
    event.preventDefault();
    // Pressing Enter in a text field must not publish.
    if (document.activeElement instanceof HTMLInputElement) return;
    setBusy(true);
    setError("");
    setExists(false);
    setSubmitted(true);
    try {
      await waitForEditor();
      const write = { key, live: undefined, desired: drafts.peek()[draft] ?? EMPTY };
      // The response to an earlier attempt may have been lost.
      const revision = attempted === write.desired ? await findOwnRevision([write], undefined) : undefined;
      if (revision !== undefined) return finish(write, { revision });
      const { changes, refusals, policy, expected } = await planChanges([write], {});
      if (refusals[0] !== undefined) throw refusalError(refusals[0]);
      setAttempted(write.desired);
      if (policy || changes.some((it) => it.findings.length + it.rollouts.length > 0)) setAsked(write);
      else finish(write, { revision: await applyChanges([write], { note, expected }) });
    } catch (cause) {
      const original = cause instanceof Error && cause.cause;
      setRejection(original);
      if (isConflict(cause)) reportExisting();
      // An invalid field shows its own error.
      else if (!publishError(key, drafts.peek()[draft] ?? EMPTY, original)) setError(errorMessage(cause));
    }
    setBusy(false);
  };
  const errorOf = (part: "dataId" | "group", name: string) =>
    name === "" && !isSubmitted ? undefined : nameError(part, name, rejection);
  const actions = (
    <>
      <button type="button" class="button" onClick={cancel}>
        {t("cancel")}
      </button>
      <button
        type="submit"
        form="new-config"
        class="button primary"
        disabled={isBusy || !mayWrite || !isValidNote(note) || !hasQuorum.value}
      >
        {t("publish")}
      </button>
    </>
  );
  return (
    <Page
      title={t("newConfiguration")}
      breadcrumb={[{ label: t("navConfigs"), to: listHref("configs") }]}
      description={<Facts facts={[namespaceFact(key.namespace)]} isInline />}
      actions={actions}
      isFilled
      class="config-page"
    >
      {!mayWrite && <Alert tone="warn">{missingPermissionMessage("w", `${key.namespace}:*:*`)}</Alert>}
      {error !== "" && (
        <Alert
          tone="bad"
          actions={
            exists && (
              <a class="button small" href={configHref(key)}>
                {t("openExisting")}
              </a>
            )
          }
        >
          {error}
        </Alert>
      )}
      {isDiscarding && <DiscardDialog draftKey={draft} onDiscarded={leave} onClose={() => setDiscarding(false)} />}
      {asked && (
        <PlanDialog
          write={asked}
          note={note}
          onPublished={(outcome) => finish(asked, outcome)}
          onConflict={reportExisting}
          onClose={() => setAsked(undefined)}
        />
      )}
      <form id="new-config" class="panel" noValidate onSubmit={submit}>
        <div class="config-fields">
          <Field
            label={t("dataId")}
            value={id}
            placeholder="application.yaml"
            error={errorOf("dataId", id)}
            onInput={changeDataId}
            isRequired
            isFirst
          />
          <Field
            label={t("group")}
            value={group}
            error={errorOf("group", key.group)}
            onInput={changeGroup}
            isRequired
          />
          <NoteField note={note} onInput={setNote} />
        </div>
        <div class="config-fields">
          <MetadataFields version={shown} onChange={change} />
        </div>
        <CodeEditor
          text={shown.content}
          now={() => (drafts.peek()[draft] ?? EMPTY).content}
          format={shown.type}
          problem={problem}
          label={t("content")}
          onChange={(content) => change({ content })}
        />
        {isSubmitted && <ContentError content={shown.content} />}
      </form>
    </Page>
  );
}
