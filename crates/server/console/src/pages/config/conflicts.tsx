// Explains a three-way merge, and lets the user resolve each conflict.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";

import { errorMessage } from "../../api/client.ts";
import type { Config } from "../../api/configs.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { author } from "../../display_name.ts";
import { type Draft, isSameVersion } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { formatRelativeTime, t } from "../../i18n.ts";
import { type Choice, choiceFor, type Choices, type Conflict } from "../../merge/conflict.ts";
import type { VersionMerge } from "../../merge/version.ts";
import { fieldLabel } from "./metadata_diff.tsx";

const CONFLICTS_PER_PAGE = 20;
const MAX_EXCERPT_LENGTH = 4000;

/**
 * Applies the user's choices to merges, which can take a request. The previous results stay until then.
 *
 * @param edition changes whenever the result of `choicesAt` does
 */
export function useChosenMerges(merges: VersionMerge[], edition: unknown, choicesAt: (index: number) => Choices) {
  const latest = useRef({ source: merges, merges });
  if (latest.current.source !== merges) latest.current = { source: merges, merges };
  const isChosen = (merge: VersionMerge, at: number) => merge.choices === choicesAt(at);
  const { error } = useQuery(
    async (signal) => {
      const shown = latest.current.merges;
      if (shown.every(isChosen)) return;
      const chosen = await Promise.all(shown.map((it, at) => (isChosen(it, at) ? it : it.resolve(choicesAt(at)))));
      if (!signal.aborted && latest.current.source === merges) latest.current = { source: merges, merges: chosen };
    },
    [merges, edition],
  );
  const shown = latest.current.merges;
  return { merges: shown, isCurrent: shown.every(isChosen), error: error === undefined ? "" : errorMessage(error) };
}

function Excerpt({ lines }: { lines: string[] }): JSX.Element {
  if (lines.length === 0) return <span class="muted">{t("conflictLinesDeleted")}</span>;
  const text = lines.join("\n");
  return (
    <pre>{text.length > MAX_EXCERPT_LENGTH ? `${text.slice(0, MAX_EXCERPT_LENGTH)}…` : text || t("emptyValue")}</pre>
  );
}

interface ConflictRowProps {
  conflict: Conflict;
  who: string;
  choice: Choice | undefined;
  onChoose: ((choice: Choice) => void) | undefined;
}

function ConflictRow({ conflict, who, choice, onChoose }: ConflictRowProps): JSX.Element {
  const { id, field, line, key, mine, theirs, combinations } = conflict;
  const option = (value: Choice, label: string) => (
    <label key={value} class="check">
      <input type="radio" name={id} checked={choice === value} onChange={() => onChoose?.(value)} />
      {label}
    </label>
  );
  const sideClass = (other: Choice) => (choice === undefined || choice === other ? "conflict-side" : "conflict-side kept");
  return (
    <fieldset class="conflict" disabled={onChoose === undefined}>
      <legend>{line === undefined ? key || fieldLabel(field) : t("conflictLine", { n: line })}</legend>
      <div class={sideClass("mine")}>
        {option("theirs", t("keepTheirs", { who }))}
        <Excerpt lines={theirs} />
      </div>
      <div class={sideClass("theirs")}>
        {option("mine", t("keepMine"))}
        <Excerpt lines={mine} />
      </div>
      {combinations.map((it) => option(it, t(it === "both" ? "keepBoth" : "keepBothMineFirst")))}
    </fieldset>
  );
}

interface MergeSummaryProps {
  draft: Draft;
  live: Config | undefined;
  merge: VersionMerge;
  choices: Choices;
  /** Receives the choices that change. If absent, the choices are final. */
  onChoose: ((choices: Choices) => void) | undefined;
}

/** Asks the user to check a merge by line of content with keys. */
function UncheckedNotice({ merge, choices, onChoose, title }: MergeSummaryProps & { title?: string }): JSX.Element | null {
  const id = merge.uncheckedId;
  if (id === undefined) return null;
  return (
    <>
      <Alert tone="warn" title={title}>
        {t("mergedUnchecked")}
      </Alert>
      {onChoose && merge.undecided === 0 && (
        <Checkbox
          label={t("mergeChecked")}
          isChecked={choices[id] === "both"}
          onChange={(isChecked) => onChoose({ [id]: isChecked ? "both" : undefined })}
        />
      )}
    </>
  );
}

/** Makes one choice for all conflicts that have none. */
function RemainingChoices({ merge, choices, onChoose }: MergeSummaryProps): JSX.Element {
  const remaining = merge.conflicts.filter((it) => choiceFor(it, choices) === undefined);
  return (
    <div class="inline">
      {(["theirs", "mine"] as const).map((side) => (
        <button
          key={side}
          type="button"
          class="button small"
          disabled={remaining.length === 0 || onChoose === undefined}
          onClick={() => onChoose?.(Object.fromEntries(remaining.map((it) => [it.id, side])))}
        >
          {t(`keepRemaining_${side}`)}
        </button>
      ))}
    </div>
  );
}

export function MergeSummary(props: MergeSummaryProps): JSX.Element | null {
  const { draft, live, merge, choices, onChoose } = props;
  const [limit, setLimit] = useState(CONFLICTS_PER_PAGE);
  if (live === undefined)
    return draft.origin === undefined ? null : <Alert tone="warn">{t("deletedSinceDraft")}</Alert>;
  const who = author(live) || t("anotherUser");
  const published = t("publishedSince", { who, when: formatRelativeTime(live.modified) });
  const { conflicts, lostComments } = merge;
  const comments = lostComments.length > 0 && (
    <>
      {t("commentsLost")} <Excerpt lines={lostComments} />
    </>
  );
  if (conflicts.length === 0) {
    if (comments) {
      return (
        <Alert tone="warn" title={published}>
          {comments}
        </Alert>
      );
    }
    const overwriting = draft.isOverwriting === true && <Alert tone="warn">{t("draftOverwrites")}</Alert>;
    if (overwriting || merge.uncheckedId !== undefined) {
      return (
        <>
          {overwriting}
          <UncheckedNotice {...props} title={published} />
        </>
      );
    }
    const isMerged = draft.origin !== undefined && !isSameVersion(draft.origin, live);
    return isMerged ? <Alert title={published}>{t("mergedCleanly")}</Alert> : null;
  }
  return (
    <>
      <Alert tone="warn" title={published}>
        {t("mergedWithConflicts", { n: conflicts.length })} {comments}
      </Alert>
      <div class="conflicts">
        {conflicts.slice(0, limit).map((it) => (
          <ConflictRow
            key={it.id}
            conflict={it}
            who={who}
            choice={choiceFor(it, choices)}
            onChoose={onChoose && ((choice) => onChoose({ [it.id]: choice }))}
          />
        ))}
        {conflicts.length > limit && (
          <button type="button" class="button small" onClick={() => setLimit(2 * limit)}>
            {t("moreConflicts", { n: conflicts.length - limit })}
          </button>
        )}
        {conflicts.length > 1 && <RemainingChoices {...props} />}
      </div>
      <UncheckedNotice {...props} />
    </>
  );
}
