// A config's history tab: compares versions and rolls back to one.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { type ConfigKey, getConfig } from "../../api/configs.ts";
import { type Change, listHistory, type OldestChange } from "../../api/history.ts";
import { Badge } from "../../components/badge.tsx";
import { Facts } from "../../components/facts.tsx";
import { lazy } from "../../components/lazy.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { EmptyState, Loading } from "../../components/states.tsx";
import { showError } from "../../components/toast.tsx";
import { author, displayName } from "../../display_name.ts";
import { configDraftKey, draftOf, drafts, ifEdited, setDraft, versionOf } from "../../drafts.ts";
import { usePagedQuery, useQuery } from "../../hooks/query.ts";
import { formatDateTime, formatList, formatRelativeTime, t } from "../../i18n.ts";
import { navigate, queryParam, updateQuery } from "../../router.ts";
import { rolloutHref, rolloutName } from "../rollouts/labels.tsx";
import { configHref } from "./links.ts";
import { type ShownConfig, useConfigEvents } from "./live_config.ts";
import { NO_METADATA, ServerDiff } from "./masked_diff.tsx";
import { VersionDiff } from "./metadata_diff.tsx";
import { reveal } from "./reveal.tsx";
import { type EarlierVersion, RollBackToDialog, UndoDialog } from "./rollback.tsx";
import { describeHistoryEnd, TouchedKeys } from "./touched_keys.tsx";
import { nextChange, versionAt, versionNamesAt, withEarliest } from "./versions.ts";

const KeyHistoryDialog = lazy(async () => (await import("./key_history.tsx")).KeyHistoryDialog);

export function OperationBadges({ change }: { change: Change }): JSX.Element {
  const { operation, isGray, cause } = change;
  if (isGray) return <Badge tone="info">{t(`grayOperation_${operation === "earlier" ? "updated" : operation}`)}</Badge>;
  const tone = operation === "created" ? "good" : operation === "deleted" ? "bad" : "neutral";
  return (
    <>
      <Badge tone={tone}>{t(`operation_${operation}`)}</Badge>{" "}
      {cause !== "" && <Badge tone="neutral">{t(`cause_${cause}`)}</Badge>}
    </>
  );
}

/** Names the rollout that published a change, and its approvers. */
export function ChangeRollout({ change, isPlain }: { change: Change; isPlain?: true }): JSX.Element | null {
  if (change.rollout === undefined) return null;
  const { id, approvers } = change.rollout;
  return (
    <span>
      {isPlain ? (
        rolloutName(id)
      ) : (
        <a class="link" href={rolloutHref({ namespace: change.namespace, id })}>
          {rolloutName(id)}
        </a>
      )}
      {approvers.length > 0 && ` · ${t("approvedBy", { list: formatList(approvers.map(displayName)) })}`}
    </span>
  );
}

const versionName = ({ operation, revision }: Change): string =>
  operation === "earlier" ? t("operation_earlier") : t("revisionNumber", { revision: String(revision) });

/** Value of the `as` parameter that compares with the current version. Other values are record numbers. */
const LIVE = "live";

/** Returns the index of the entry named by a URL parameter, or -1 if it is absent or not loaded. */
const indexFromUrl = (all: Change[], name: "v" | "as"): number =>
  all.findIndex((it) => String(it.number) === queryParam(name));

/** Loads history pages until they include the versions named in the URL. */
function useChanges(configKey: ConfigKey) {
  const [oldest, setOldest] = useState<OldestChange>();
  const list = usePagedQuery(
    async (after, signal) => {
      const page = await listHistory({ ...configKey, keys: true }, after, signal);
      setOldest(page.oldest);
      return page;
    },
    (it) => it.number,
    [configKey.namespace, configKey.group, configKey.id],
  );
  useConfigEvents(configKey, list.refetch);
  const all = withEarliest(list.data ?? [], list.more !== undefined);
  const isMissing = (["v", "as"] as const).some(
    (name) => /^\d+$/.test(queryParam(name)) && indexFromUrl(all, name) < 0,
  );
  const isSearching = isMissing && list.more !== undefined && list.error === undefined;
  useEffect(() => {
    if (isSearching && !list.isLoading) list.more?.();
  }, [isSearching, list.isLoading]);
  return { list, all, isSearching, oldest };
}

function Entry({
  change,
  isCurrent,
  isSelected,
}: {
  change: Change;
  isCurrent: boolean;
  isSelected: boolean;
}): JSX.Element {
  const isRecorded = change.operation !== "earlier";
  return (
    <li>
      <button type="button" aria-pressed={isSelected} onClick={() => updateQuery({ v: String(change.number) })}>
        <span class="inline">
          <strong>{versionName(change)}</strong>
          {isRecorded && <OperationBadges change={change} />}
          {isCurrent && <Badge tone="good">{t("currentBadge")}</Badge>}
        </span>
        {isRecorded && change.note !== "" && <span class="change-note">{change.note}</span>}
        <TouchedKeys change={change} max={3} />
        {isRecorded && (
          <span class="muted" title={formatDateTime(change.time)}>
            {[formatRelativeTime(change.time), displayName(change.user), change.address]
              .filter((part) => part !== "")
              .join(" · ")}
          </span>
        )}
        {isRecorded && change.rollout && (
          // A button cannot contain a link. The selected version's facts have it.
          <span class="muted">
            <ChangeRollout change={change} isPlain />
          </span>
        )}
      </button>
    </li>
  );
}

function ChangeFacts({ change }: { change: Change }): JSX.Element | null {
  if (change.operation === "earlier") return null;
  const facts = [
    { label: t("changeRevision"), value: String(change.revision) },
    { label: t("changeTime"), value: formatDateTime(change.time) },
    { label: t("changeAuthor"), value: displayName(change.user) },
    { label: t("changeSource"), value: change.address, isCode: true },
    { label: t("changeOrigin"), value: change.rollout ? <ChangeRollout change={change} /> : "" },
    { label: t("changeNote"), value: change.note },
  ];
  return <Facts facts={facts.filter((it) => it.value !== "")} isInline />;
}

interface HistoryProps {
  configKey: ConfigKey;
  shown: ShownConfig;
  mayWrite: boolean;
}

export function HistoryTab({ configKey, shown, mayWrite }: HistoryProps): JSX.Element {
  const { live, isHidden } = shown;
  const current = live ?? shown.masked;
  const { list, all, isSearching, oldest } = useChanges(configKey);
  const [tracedKey, setTracedKey] = useState<string>();
  const [restored, setRestored] = useState<EarlierVersion>();
  const [undone, setUndone] = useState<Change>();
  const newest = all.findIndex((it) => !it.isGray);
  const at = queryParam("v") === "" ? Math.max(0, newest) : indexFromUrl(all, "v");
  const chosen = all[at];
  const isLive = chosen !== undefined && at === newest && current !== undefined;
  const other = indexFromUrl(all, "as") === at ? -1 : indexFromUrl(all, "as");
  const load = async (signal: AbortSignal) => {
    if (isHidden) return undefined;
    const [version, { after }] = await Promise.all([
      versionAt(configKey, all, at, live, signal),
      versionAt(configKey, all, other, live, signal),
    ]);
    return { before: other < 0 ? version.before : after, after: version.after };
  };
  const query = useQuery(load, [chosen?.number, at, all[other]?.number, live?.md5, live?.modified, isHidden]);
  const comparedLive = queryParam("as") === LIVE && !isLive && current !== undefined;
  const replacedBy = nextChange(all, at);
  const isRestorable = chosen !== undefined && !chosen.isGray && chosen.operation !== "deleted";
  const earlier = isRestorable && replacedBy && { name: versionName(chosen), replacedBy };
  const isEditable = chosen?.operation !== "deleted" && !isLive && (!isHidden || shown.masking.mayReveal);
  const editAsDraft = async () => {
    if (isHidden) await reveal([configKey]);
    const base = isHidden ? await getConfig(configKey) : live;
    const { after } = await versionAt(configKey, all, at, base);
    if (after === undefined) throw new Error(t("versionNotRetained"));
    // A gray release holds only content, so its draft keeps the current metadata.
    const { content, encryptedDataKey } = after;
    const edits = chosen?.isGray ? { content, encryptedDataKey } : versionOf(after);
    // The draft replaces the version that the user sees. Later ones are merged at its review.
    const draft = { ...draftOf(base ?? after), ...edits };
    setDraft(configDraftKey(configKey), base === undefined ? draft : ifEdited(draft));
    navigate(configHref(configKey));
  };
  const compared = all[other];
  const beforeName = comparedLive ? t("currentVersion") : compared ? versionName(compared) : t("previousVersion");
  const options = all.filter((it) => it !== chosen && it.operation !== "deleted");
  const maskedDiff = (change: Change) => {
    const { from, to } = versionNamesAt(all, at);
    const base = comparedLive ? "current" : compared ? versionNamesAt(all, other).to : from;
    return (
      <ServerDiff
        request={{ key: configKey, from: base, to }}
        names={[beforeName, versionName(change)]}
        generation={current?.modified}
        metadata={change.isGray || compared?.isGray ? NO_METADATA : undefined}
        hasNoNotice
      />
    );
  };
  const details = (change: Change) => (
    <>
      <ChangeFacts change={change} />
      <TouchedKeys change={change} onSelect={setTracedKey} />
      {tracedKey !== undefined && (
        <KeyHistoryDialog
          configKey={configKey}
          name={tracedKey}
          oldest={oldest}
          onClose={() => setTracedKey(undefined)}
        />
      )}
      <div class="version-bar">
        <label class="inline">
          <span class="muted">{t("compareWith")}</span>
          <select
            aria-label={t("compareWith")}
            value={comparedLive || compared ? queryParam("as") : ""}
            onChange={(event) => updateQuery({ as: event.currentTarget.value })}
          >
            <option value="">{t("previousVersion")}</option>
            {!isLive && current !== undefined && <option value={LIVE}>{t("currentVersion")}</option>}
            {options.map((it) => (
              <option key={it.number} value={String(it.number)}>
                {it.operation === "earlier"
                  ? versionName(it)
                  : `${versionName(it)} · ${formatDateTime(it.time)} · ${author(it)}`}
              </option>
            ))}
          </select>
        </label>
        {mayWrite && isLive && change.operation === "updated" && (
          <button type="button" class="button" onClick={() => setUndone(change)}>
            {t("rollBackChange")}
          </button>
        )}
        {mayWrite && earlier && (
          <button type="button" class="button primary" onClick={() => setRestored(earlier)}>
            {t("rollBackToThis")}
          </button>
        )}
        {mayWrite && isEditable && !(configDraftKey(configKey) in drafts.value) && (
          <button type="button" class="button" onClick={() => void editAsDraft().catch(showError)}>
            {t("editAsDraft")}
          </button>
        )}
      </div>
      {isHidden ? (
        maskedDiff(change)
      ) : (
        <LoadState query={query}>
          {(versions) =>
            versions && (
              <VersionDiff
                id={configKey.id}
                names={[beforeName, versionName(change)]}
                before={comparedLive ? live : versions.before}
                after={versions.after}
              />
            )
          }
        </LoadState>
      )}
    </>
  );
  return (
    <LoadState query={list}>
      {() =>
        all.length === 0 ? (
          <EmptyState title={t("noHistory")} text={t("noHistoryText")} />
        ) : (
          <div class="history panel">
            <ol>
              {all.map((it, index) => (
                <Entry
                  key={it.number}
                  change={it}
                  isCurrent={index === newest && current !== undefined}
                  isSelected={index === at}
                />
              ))}
              {list.more !== undefined && (
                <li>
                  <button type="button" class="link" disabled={list.isLoading} onClick={list.more}>
                    {t("loadOlder")}
                  </button>
                </li>
              )}
              {oldest && <li class="history-end cell-note">{describeHistoryEnd(oldest)}</li>}
            </ol>
            <div class="version">
              {isSearching ? (
                <Loading />
              ) : chosen === undefined ? (
                <EmptyState text={t("versionNotRetained")} />
              ) : (
                details(chosen)
              )}
            </div>
            {undone && <UndoDialog revision={undone.revision} change={undone} onClose={() => setUndone(undefined)} />}
            {restored && (
              <RollBackToDialog
                {...restored}
                onRolledBack={() => updateQuery({ v: "", as: "" })}
                onClose={() => setRestored(undefined)}
              />
            )}
          </div>
        )
      }
    </LoadState>
  );
}
