// Lists the user's drafts and publishes them atomically.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { isConflict, errorMessage, ApiError } from "../../api/client.ts";
import { applyChanges, type Config, type ConfigKey, getConfig } from "../../api/configs.ts";
import { type Draft, drafts, rebaseDraft, draftTarget, setDraft } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { DiffView } from "../../components/code.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { href } from "../../router.ts";
import { t } from "../../i18n.ts";
import { MetadataDiff } from "./metadata_diff.tsx";
import { getAffectedListeners, AffectedClients } from "./clients.tsx";
import { DiscardDialog } from "./discard.tsx";
import { showUndoToast } from "./bulk_actions.tsx";

interface PendingDraft {
  draft: string;
  key: ConfigKey;
  live: Config | undefined;
  wanted: Draft;
}

/** Returns the drafts that have a data ID, each rebased on its live config. */
async function loadPendingDrafts(signal: AbortSignal): Promise<PendingDraft[]> {
  const found = Object.entries(drafts.peek()).map(async ([draft, desired]) => {
    const key = draftTarget(draft, desired);
    if (key === undefined) return [];
    const live = await getConfig(key, signal);
    return [{ draft, key, live, wanted: rebaseDraft(live, desired) }];
  });
  return (await Promise.all(found)).flat();
}

/** Returns whether the content was changed or deleted since editing began. */
const hasConflict = ({ live, wanted: desired }: PendingDraft): boolean => desired.base !== (live?.md5 ?? "");

function AffectedClientsBar({ configKey }: { configKey: ConfigKey }): JSX.Element {
  const listenersQuery = useQuery((signal) => getAffectedListeners(configKey, signal), []);
  return (
    <div class="bar muted">
      {listenersQuery.data === undefined ? "\u00a0" : <AffectedClients listeners={listenersQuery.data} />}
    </div>
  );
}

function BatchReview({
  all,
  onOutdated,
  onClose,
}: {
  all: PendingDraft[];
  onOutdated: () => void;
  onClose: () => void;
}): JSX.Element {
  const [shown, setShown] = useState(0);
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const open = all[shown];
  const seen = useRef(new Set<string>());
  const nameOf = ({ draft, live }: PendingDraft): string => `${draft} ${live?.md5}`;
  useEffect(() => {
    if (open !== undefined) seen.current.add(nameOf(open));
  }, [open]);
  const publish = async () => {
    // The user must view each conflicting config before overwriting it.
    const unseen = all.findIndex((it) => hasConflict(it) && !seen.current.has(nameOf(it)));
    if (unseen >= 0) {
      setShown(unseen);
      setError(t("oneChanged", { name: all[unseen]?.key.id ?? "" }));
      return;
    }
    setBusy(true);
    setError("");
    try {
      // Read again, so that fields that the user did not edit keep their latest values.
      const latest = all.map(async (it) => ({ ...it, wanted: rebaseDraft(await getConfig(it.key), it.wanted) }));
      const revision = await applyChanges(await Promise.all(latest));
      for (const { draft } of all) setDraft(draft, undefined);
      showUndoToast(t("publishedMany", { n: all.length }), revision);
      onClose();
    } catch (cause) {
      const part = cause instanceof ApiError ? cause.part : 0;
      if (part > 0) setShown(part - 1);
      setError(isConflict(cause) ? t("oneChanged", { name: all[part - 1]?.key.id ?? "" }) : errorMessage(cause));
      if (isConflict(cause)) onOutdated();
      setBusy(false);
    }
  };
  return (
    <>
      <div class="history">
        <ol>
          {all.map((it, index) => (
            <li key={it.draft}>
              <button type="button" aria-pressed={index === shown} onClick={() => setShown(index)}>
                <b>{it.key.id}</b>
                {hasConflict(it) && <span class="badge info">{t("changedSince")}</span>}
                <span class="muted">
                  {it.key.namespace} · {it.key.group}
                </span>
              </button>
            </li>
          ))}
        </ol>
        {open !== undefined && (
          <div class="version" key={open.draft}>
            <AffectedClientsBar configKey={open.key} />
            <MetadataDiff before={open.live} after={open.wanted} />
            <DiffView
              names={[t("live"), t("yours")]}
              before={open.live?.content ?? ""}
              after={open.wanted.content}
              format={open.wanted.type}
              label={t("editorLabel", { name: open.key.id })}
            />
          </div>
        )}
      </div>
      {error !== "" && (
        <p class="error" role="alert">
          {error}
        </p>
      )}
      <footer>
        <span class="muted">{t("allOrNone")}</span>
        <button type="button" class="button" onClick={onClose}>
          {t("cancel")}
        </button>
        <button type="button" class="button primary" disabled={isBusy || all.length === 0} onClick={publish}>
          {all.length === 1 ? t("publish") : t("publishMany", { n: all.length })}
        </button>
      </footer>
    </>
  );
}

function Review({ onClose }: { onClose: () => void }): JSX.Element {
  const query = useQuery(loadPendingDrafts, []);
  return (
    <Dialog title={t("whatChanges")} isWide onClose={onClose}>
      <LoadState query={query}>
        {(all) => <BatchReview all={all} onOutdated={query.refetch} onClose={onClose} />}
      </LoadState>
    </Dialog>
  );
}

export function Drafts(): JSX.Element | null {
  const [isOpen, setOpen] = useState(false);
  const [dropped, setDropped] = useState("");
  const all = Object.entries(drafts.value);
  if (all.length === 0) return null;
  const named = all.filter(([draft, content]) => draftTarget(draft, content) !== undefined).length;
  const row = ([draft, content]: [string, Draft]) => {
    const key = draftTarget(draft, content);
    const [ns, , name] = draft.split("/").map(decodeURIComponent);
    const params = { ns, group: key?.group, id: key?.id };
    return (
      <tr key={draft}>
        <td class="grow">
          <a
            class="mono"
            href={content.to === undefined ? href("config", params) : href("new", { ...params, draft: name })}
          >
            {key?.id ?? t("newConfiguration")}
          </a>{" "}
          <span class="muted">{key === undefined ? ns : `${ns} · ${key.group}`}</span>
        </td>
        <td class="actions">
          <button type="button" class="quiet" onClick={() => setDropped(draft)}>
            {t("discard")}
          </button>
        </td>
      </tr>
    );
  };
  return (
    <>
      <header>
        <h1>{t("drafts")}</h1>
        {named > 0 && (
          <button type="button" class="button primary" onClick={() => setOpen(true)}>
            {named === 1 ? t("review") : t("reviewMany", { n: named })}
          </button>
        )}
      </header>
      <table class="drafts">
        <tbody>{all.map(row)}</tbody>
      </table>
      {isOpen && <Review onClose={() => setOpen(false)} />}
      {dropped !== "" && <DiscardDialog onDone={() => setDraft(dropped, undefined)} onClose={() => setDropped("")} />}
    </>
  );
}
