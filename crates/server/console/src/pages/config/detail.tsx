// The config detail page, with content, history and clients tabs.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import {
  applyChanges as write,
  type Config,
  FORMATS,
  type ConfigKey,
  getListeners,
  getConfig,
} from "../../api/configs.ts";
import { withChangedFields, type Draft, draftKey, draftOf, drafts, rebaseDraft, setDraft } from "../../drafts.ts";
import { isEventFor, useQuery, useServerEvents } from "../../hooks/query.ts";
import { CodeEditor } from "../../components/code.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { SelectField, Field } from "../../components/field.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Heading } from "../../components/heading.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { showToast } from "../../components/toast.tsx";
import { author } from "../../display_name.ts";
import { queryParam, listHref, navigate, href, page, updateQuery } from "../../router.ts";
import { formatRelativeTime, formatDateTime, t } from "../../i18n.ts";
import { Clients, AffectedClients } from "./clients.tsx";
import { DiscardDialog } from "./discard.tsx";
import { GrayReleaseBanner } from "./gray.tsx";
import { History } from "./history.tsx";
import { Review } from "./publish_review.tsx";
import { usePermissions } from "../access/permissions.tsx";

interface ContentProps {
  configKey: ConfigKey;
  /** `undefined` if the config was deleted while a draft exists. */
  live: Config | undefined;
  mayWrite: boolean;
}

function Content({ configKey, live, mayWrite }: ContentProps): JSX.Element | null {
  const key = draftKey(configKey.namespace, configKey.group, configKey.id);
  const now = () => {
    const draft = drafts.value[key] ?? (live && draftOf(live));
    return draft && rebaseDraft(live, draft);
  };
  const shown = now();
  if (shown === undefined) return null;
  const change = (part: Partial<Draft>) => {
    const draft = withChangedFields({ ...(now() ?? shown), ...part }, live);
    setDraft(key, draft.changed?.length === 0 ? undefined : draft);
  };
  return (
    <>
      {live === undefined && (
        <p class="alert warn" role="alert">
          {t("conflictRemoved")}
        </p>
      )}
      {mayWrite ? (
        <div class="meta-fields">
          <SelectField label={t("format")} value={shown.type} values={FORMATS} onChange={(type) => change({ type })} />
          <Field
            label={t("description")}
            value={shown.description}
            onInput={(description) => change({ description })}
          />
          <Field label={t("tags")} value={shown.tags} onInput={(tags) => change({ tags })} />
        </div>
      ) : (
        <p class="alert warn">{t("mayOnlyRead")}</p>
      )}
      <CodeEditor
        text={shown.content}
        now={() => (now() ?? shown).content}
        line={Number(queryParam("line")) || 1}
        format={shown.type}
        label={t("editorLabel", { name: configKey.id })}
        onChange={mayWrite ? (content) => change({ content }) : undefined}
      />
    </>
  );
}

interface RemoveProps {
  configKey: ConfigKey;
  live: Config;
  onOutdated: () => void;
  onClose: () => void;
}

function Remove({ configKey, live, onOutdated, onClose }: RemoveProps): JSX.Element {
  // Delete only the version that was live when the dialog opened.
  const [expectedMd5] = useState(live.md5);
  const listenersQuery = useQuery((signal) => getListeners(configKey, signal), []);
  const act = async () => {
    try {
      await write([{ key: configKey, live: { md5: expectedMd5 }, wanted: undefined }]);
    } catch (cause) {
      if (!isConflict(cause)) throw cause;
      onOutdated();
      throw new Error(t("notRemoved"), { cause });
    }
    setDraft(draftKey(configKey.namespace, configKey.group, configKey.id), undefined);
    navigate(listHref("configs"));
    const history = href("config", { group: configKey.group, id: configKey.id, tab: "history" });
    showToast(t("removed", { name: configKey.id }), { text: t("seeHistory"), act: () => navigate(history) });
  };
  return (
    <FormDialog
      title={t("removeQuestion", { name: configKey.id })}
      action={t("remove")}
      isDangerous
      onDone={act}
      onClose={onClose}
    >
      {listenersQuery.data !== undefined && <AffectedClients listeners={listenersQuery.data} />}
      <p>{t("removeDetail")}</p>
    </FormDialog>
  );
}

/** Opens a copy of the config as a new draft, without replacing other drafts of new configs. */
function duplicate({ namespace, group }: ConfigKey, live: Config): void {
  const draft = String(Date.now());
  setDraft(draftKey(namespace, "", draft), { ...draftOf(live), base: "", to: { group, id: "" } });
  navigate(href("new", { draft }));
}

function Published({ live }: { live: Config }): JSX.Element {
  const when = formatRelativeTime(live.modified);
  const who = author(live);
  return (
    <span title={formatDateTime(live.modified)}>
      {who === "" ? t("publishedAt", { when }) : t("publishedBy", { when, who })}
    </span>
  );
}

/** Reminds the user of an unpublished draft when they leave the page. */
function useReminder({ namespace, group, id }: ConfigKey, key: string): void {
  const remind = () => {
    // The Changes page already lists the draft.
    if (!(key in drafts.peek()) || page.peek() === "changes") return;
    const url = href("config", { ns: namespace, group, id });
    showToast(t("draftKept", { name: id }), { text: t("openIt"), act: () => navigate(url) });
  };
  useEffect(() => remind, [key]);
}

const TABS = ["content", "history", "clients"] as const;

export function ConfigPage({ configKey }: { configKey: ConfigKey }): JSX.Element {
  const query = useQuery(async (signal) => ({ live: await getConfig(configKey, signal) }), []);
  const [isRemoving, setRemoving] = useState(false);
  const [isDiscarding, setDiscarding] = useState(false);
  const key = draftKey(configKey.namespace, configKey.group, configKey.id);
  const draft = drafts.value[key];
  const hasDraft = draft !== undefined;
  const tab = TABS.find((it) => it === queryParam("tab")) ?? "content";
  const review = () => updateQuery({ do: "review" });
  useEffect(() => {
    const save = (event: KeyboardEvent) => {
      if (event.key.toLowerCase() !== "s" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      if (key in drafts.peek()) review();
    };
    addEventListener("keydown", save);
    return () => removeEventListener("keydown", save);
  }, [key]);
  useReminder(configKey, key);
  const live = query.data?.live;
  const exists = live !== undefined;
  useServerEvents(
    query.refetch,
    ({ configs, again }) => again.includes("configs") || configs.some((it) => isEventFor(it, configKey)),
  );
  const permissions = usePermissions(configKey);
  const mayWrite = permissions.data?.key?.includes("w") !== false;
  const absent = (
    <EmptyState text={t("notThere")}>
      <a class="button" href={href("config", { group: configKey.group, id: configKey.id, tab: "history" })}>
        {t("seeHistory")}
      </a>
      {!hasDraft && (
        <a class="button" href={href("new", { group: configKey.group, id: configKey.id })}>
          {t("create")}
        </a>
      )}
    </EmptyState>
  );
  return (
    <section class="detail">
      <Heading
        list="configs"
        title={configKey.id}
        about={
          <>
            <span>{configKey.group}</span>
            {exists && <Published live={live} />}
            {exists && hasDraft && draft.base !== live.md5 && <b class="text-warn">{t("changedSince")}</b>}
          </>
        }
        tabs={TABS}
        tab={tab}
      >
        {exists && !hasDraft && mayWrite && (
          <>
            <button type="button" class="button" onClick={() => duplicate(configKey, live)}>
              {t("duplicate")}
            </button>
            <button type="button" class="button" onClick={() => setRemoving(true)}>
              {t("remove")}
            </button>
          </>
        )}
        {hasDraft && (
          <>
            <button type="button" class="button" onClick={() => setDiscarding(true)}>
              {t("discard")}
            </button>
            <button type="button" class="button primary" title="Ctrl+S" onClick={review}>
              {t("review")}
            </button>
          </>
        )}
      </Heading>
      {exists && <GrayReleaseBanner configKey={configKey} live={live} onChanged={query.refetch} />}
      <LoadState query={query}>
        {() => {
          if (tab === "history") return <History configKey={configKey} live={live} />;
          if (tab === "content" && (exists || hasDraft))
            return <Content configKey={configKey} live={live} mayWrite={mayWrite} />;
          return exists ? <Clients configKey={configKey} live={live} /> : absent;
        }}
      </LoadState>
      {isRemoving && exists && (
        <Remove configKey={configKey} live={live} onOutdated={query.refetch} onClose={() => setRemoving(false)} />
      )}
      {isDiscarding && hasDraft && (
        <DiscardDialog onDone={() => setDraft(key, undefined)} onClose={() => setDiscarding(false)} />
      )}
      {queryParam("do") === "review" && <Review configKey={configKey} onPublished={query.refetch} />}
    </section>
  );
}
