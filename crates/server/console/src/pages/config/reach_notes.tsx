// Notes on the applications that a change does not reach. They never block or delay an action.

import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";

import { ApiError, errorMessage, isUnreachable } from "../../api/client.ts";
import { getReach, type ReachReport, type ReachSubject } from "../../api/reach.ts";
import type { Schemas } from "../../api/schema.ts";
import { namespaceName } from "../../components/namespace.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatDateTime, formatList, t, translateCode } from "../../i18n.ts";
import { DEFAULT_GROUP, href, namespace } from "../../router.ts";

/** Every request surveys the clients of all nodes, so both intervals are long. */
const POLL_INTERVAL_MS = 30_000;
const DEBOUNCE_MS = 1000;
/** Matches an IP address, which the server reports instead of the name of an unnamed application. */
const ADDRESS = /^[\d.]+$|:.*:/;

export const describeGaps = (gaps: ReachReport["incomplete"]): string =>
  gaps.map((it) => translateCode(`holdingGap_${it}`, it)).join(t("reachSeparator"));

export const countClients = (n: number): string => t(n === 1 ? "reachOneClient" : "reachClients", { n });

/** Describes the revision that clients have read without listening. */
export function describeRead(revision: number | null, lastReadMs: number | null): string {
  const version = revision === null ? t("reachUnknownRevision") : t("reachRevision", { revision: String(revision) });
  if (lastReadMs === null) return t("reachHolds", { version });
  return t("reachLastRead", { version, time: formatDateTime(lastReadMs) });
}

/** Returns a config's name without the selected namespace and the default group. */
export function shortName(config: Required<Schemas["RequestedConfig"]>): string {
  const { group, dataId } = config;
  if (config.namespace !== namespace.value) return `${namespaceName(config.namespace)}/${group}/${dataId}`;
  return group === DEFAULT_GROUP ? dataId : `${group}/${dataId}`;
}

function describeUnheard(note: Schemas["UnheardConfig"]): string {
  const state = note.isAbsent ? t("reachAbsent") : describeRead(note.revision, note.lastReadMs);
  return t("reachUnheard", { config: shortName(note), clients: countClients(note.clients), state });
}

function describeDefinition(note: Schemas["OtherDefinition"]): string {
  const { key, name } = note;
  const spelling = name === key ? "" : t("reachSpelling", { name });
  const profile = note.profile && t("reachProfile", { name: note.profile });
  return t("reachAlsoGets", { key, config: shortName(note) }) + spelling + profile;
}

interface NoteListProps {
  title: string;
  lines: { application: string; notes: string[]; total: number }[];
  linkTarget: "_blank" | undefined;
}

/** The notes of one kind. They take one line until they are expanded, which leaves the space to a diff. */
function NoteList({ title, linkTarget, ...props }: NoteListProps): JSX.Element | null {
  const lines = props.lines.filter((it) => it.total > 0);
  if (lines.length === 0) return null;
  return (
    <details>
      <summary>
        <strong>{t("reachTitle", { title, n: lines.length })}</strong> {formatList(lines.map((it) => it.application))}
      </summary>
      <ul aria-label={title}>
        {lines.map(({ application, notes, total }) => {
          const more = total > notes.length ? [t("usageMore", { n: total - notes.length })] : [];
          const selection = ADDRESS.test(application) ? { id: application } : { name: application };
          return (
            <li key={application}>
              <a href={href("client", { ...selection, tab: "keys" })} target={linkTarget}>
                {application}
              </a>{" "}
              {[...notes, ...more].join(t("reachSeparator"))}
            </li>
          );
        })}
      </ul>
    </details>
  );
}

function describeFailure(error: unknown): string {
  // The user may see no clients.
  if (error instanceof ApiError && error.status === 403) return "";
  // The usual message for a POST says that a write may have been applied.
  return isUnreachable(error) ? describeGaps(["noResponse"]) : errorMessage(error);
}

interface ReachNotesProps {
  subject: (signal: AbortSignal) => ReachSubject | Promise<ReachSubject>;
  /** The inputs of `subject`. The notes are fetched again once these stop changing. */
  deps?: readonly unknown[];
  /** A page refreshes its notes. A dialog does not, and opens links in a new tab to keep its input. */
  isOnPage?: boolean;
}

export function ReachNotes({ subject, deps, isOnPage = false }: ReachNotesProps): JSX.Element {
  const query = useQuery(async (signal) => getReach(await subject(signal), signal), []);
  usePolling(POLL_INTERVAL_MS, query, isOnPage);
  const isMounted = useRef(false);
  useEffect(() => {
    const timer = isMounted.current ? setTimeout(query.refetch, DEBOUNCE_MS) : undefined;
    isMounted.current = true;
    return () => clearTimeout(timer);
  }, deps ?? []);
  // After a failure, the retained notes may be about an earlier draft.
  const report = query.error === undefined ? query.data : undefined;
  const reason = query.error === undefined ? describeGaps(report?.incomplete ?? []) : describeFailure(query.error);
  const applications = report?.applications ?? [];
  const unheard = applications.map((it) => ({
    application: it.application,
    notes: it.notListening.map(describeUnheard),
    total: it.totalNotListening,
  }));
  const defined = applications.map((it) => ({
    application: it.application,
    notes: it.otherDefinitions.map(describeDefinition),
    total: it.totalOtherDefinitions,
  }));
  const linkTarget = isOnPage ? undefined : "_blank";
  return (
    <div class="reach-notes" aria-live="polite" aria-busy={query.isLoading}>
      <NoteList title={t("reachNotListening")} lines={unheard} linkTarget={linkTarget} />
      <NoteList title={t("reachOtherDefinitions")} lines={defined} linkTarget={linkTarget} />
      {reason !== "" && <p class="muted">{t("reachIncomplete", { reason })}</p>}
    </div>
  );
}
