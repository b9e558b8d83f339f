// A config's history tab: compares versions and restores an earlier one.

import type { JSX } from "preact";
import { useEffect } from "preact/hooks";

import type { Config, ConfigKey } from "../../api/configs.ts";
import { type Change, listHistory } from "../../api/history.ts";
import { isEventFor, useQuery, usePagedQuery, useServerEvents } from "../../hooks/query.ts";
import { DiffView } from "../../components/code.tsx";
import { EmptyState } from "../../components/states.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { author } from "../../display_name.ts";
import { queryParam, updateQuery } from "../../router.ts";
import { formatRelativeTime, formatDateTime, t } from "../../i18n.ts";
import { MetadataDiff } from "./metadata_diff.tsx";
import { reviewVersion } from "./publish_review.tsx";
import { versionAt, withEarliest } from "./versions.ts";

/** Formats a version's time and author. */
const formatAuthorship = (entry: Change): string =>
  [formatDateTime(entry.time), author(entry)].filter((part) => part !== "").join(" · ");

const versionLabel = (entry: Change): string =>
  entry.operation === "earlier"
    ? t("earlier")
    : `${t(entry.isGray ? "gray" : entry.operation)}: ${formatAuthorship(entry)}`;

/** Value of the `as` parameter that compares with the live version. Other values are record numbers. */
const LIVE = "live";

interface BarProps {
  /** The selected comparison target. Empty for the previous version. */
  beside: string;
  hasLive: boolean;
  /** The versions available for comparison. */
  others: Change[];
  /** `undefined` if the version cannot be restored. */
  onRestore: (() => void) | undefined;
}

function Bar({ beside, hasLive, others, onRestore }: BarProps): JSX.Element {
  return (
    <div class="bar">
      <label class="compare-with">
        <span class="muted">{t("comparedWith")}</span>
        <select
          aria-label={t("comparedWith")}
          value={beside}
          onChange={(event) => updateQuery({ as: event.currentTarget.value })}
        >
          <option value="">{t("theOneBefore")}</option>
          {hasLive && <option value={LIVE}>{t("whatIsLive")}</option>}
          {others.map((it) => (
            <option key={it.number} value={String(it.number)}>
              {versionLabel(it)}
            </option>
          ))}
        </select>
      </label>
      {onRestore !== undefined && (
        <button type="button" class="button primary" onClick={onRestore}>
          {t("restore")}
        </button>
      )}
    </div>
  );
}

/** Returns the index of the entry named by a URL parameter, or -1 if it is absent or not loaded. */
const indexFromUrl = (all: Change[], name: "v" | "as"): number =>
  all.findIndex((it) => String(it.number) === queryParam(name));

/** Loads history pages until they include the versions named in the URL. */
function useChanges(configKey: ConfigKey) {
  const list = usePagedQuery(
    (after, signal) => listHistory(configKey, after, signal),
    (it) => it.number,
    [configKey.namespace, configKey.group, configKey.id],
  );
  useServerEvents(
    list.refetch,
    ({ configs, again }) => again.includes("configs") || configs.some((it) => isEventFor(it, configKey)),
  );
  const all = withEarliest(list.data ?? [], list.more !== undefined);
  const isMissing = (["v", "as"] as const).some(
    (name) => /^\d+$/.test(queryParam(name)) && indexFromUrl(all, name) < 0,
  );
  const isSought = isMissing && list.more !== undefined && list.error === undefined;
  useEffect(() => {
    if (isSought && !list.isLoading) list.more?.();
  }, [isSought, list.isLoading]);
  return { list, all, isSought };
}

/** Placeholder for a version that is still loading or is no longer retained. */
function Missing({ isSought }: { isSought: boolean }): JSX.Element {
  if (!isSought) return <EmptyState text={t("pageNotFound")} />;
  return (
    <div class="empty-state delayed" role="status">
      {t("loading")}
    </div>
  );
}

export function History({ configKey, live }: { configKey: ConfigKey; live: Config | undefined }): JSX.Element {
  const { list, all, isSought } = useChanges(configKey);
  const newest = all.findIndex((it) => !it.isGray);
  const at = queryParam("v") === "" ? Math.max(0, newest) : indexFromUrl(all, "v");
  const chosen = all[at];
  const isLive = chosen !== undefined && at === newest && live !== undefined;
  const named = indexFromUrl(all, "as");
  const other = named === at ? -1 : named;
  const find = async (signal: AbortSignal) => {
    const [version, { after }] = await Promise.all([
      versionAt(configKey, all, at, live, signal),
      versionAt(configKey, all, other, live, signal),
    ]);
    return { before: other < 0 ? version.before : after, after: version.after };
  };
  const query = useQuery(find, [chosen?.number, at, all[other]?.number, live?.md5, live?.modified]);
  const besideLive = queryParam("as") === LIVE && !isLive ? live : undefined;
  const after = query.data?.after;
  const canRestore = !isLive && after !== undefined && chosen?.operation !== "deleted";
  const restore = () => {
    if (after === undefined) return;
    const draft = { ...after, base: live?.md5 ?? "" };
    // A gray release holds only content, so keep the live metadata.
    reviewVersion(configKey, chosen?.isGray === true ? { ...draft, changed: ["content"] } : draft);
  };
  const shown = (version: Awaited<ReturnType<typeof find>>) => {
    const before = besideLive ?? version.before;
    const otherName = t(other < 0 ? "before" : "otherVersion");
    return (
      <>
        <MetadataDiff before={before} after={version.after} />
        <DiffView
          names={[besideLive === undefined ? otherName : t("live"), t(isLive ? "live" : "thisVersion")]}
          before={before?.content ?? ""}
          after={version.after?.content ?? ""}
          format={(version.after ?? before)?.type ?? "text"}
          label={t("editorLabel", { name: configKey.id })}
        />
      </>
    );
  };
  return (
    <LoadState query={list}>
      {() =>
        all.length === 0 ? (
          <EmptyState text={t("noHistory")} />
        ) : (
          <div class="history">
            <ol>
              {all.map((it, index) => (
                <li key={it.number}>
                  <button
                    type="button"
                    aria-pressed={index === at}
                    onClick={() => updateQuery({ v: String(it.number) })}
                  >
                    <b>{t(it.operation)}</b>
                    {index === newest && live !== undefined && <span class="badge info">{t("now")}</span>}
                    {it.isGray && <span class="badge info">{t("gray")}</span>}
                    {it.operation !== "earlier" && (
                      <span class="muted" title={formatDateTime(it.time)}>
                        {[formatRelativeTime(it.time), author(it)].filter((part) => part !== "").join(" · ")}
                      </span>
                    )}
                  </button>
                </li>
              ))}
              {list.more !== undefined && (
                <li>
                  <button type="button" class="more" disabled={list.isLoading} onClick={list.more}>
                    {t("older")}
                  </button>
                </li>
              )}
            </ol>
            <div class="version">
              <Bar
                beside={besideLive === undefined && other < 0 ? "" : queryParam("as")}
                hasLive={!isLive && live !== undefined}
                others={all.filter((it) => it !== chosen && it.operation !== "deleted")}
                onRestore={canRestore ? restore : undefined}
              />
              {isSought || chosen === undefined ? (
                <Missing isSought={isSought} />
              ) : (
                <LoadState query={query}>{shown}</LoadState>
              )}
            </div>
          </div>
        )
      }
    </LoadState>
  );
}
