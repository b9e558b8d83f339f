// The versions of a configuration: what each changed, how it differs from what is live, and the way back to it.

import type { JSX } from "preact";
import { useEffect } from "preact/hooks";

import type { Config, Key } from "../../api/configs.ts";
import { type Change, changes } from "../../api/history.ts";
import { isOf, useAnswer, useBatches, useNews } from "../../hooks/query.ts";
import { Compared } from "../../components/code.tsx";
import { Told } from "../../components/field.tsx";
import { Shown } from "../../components/load_state.tsx";
import { author } from "../../display_name.ts";
import { asked, refine } from "../../router.ts";
import { ago, date, say } from "../../i18n.ts";
import { Differences } from "./metadata_diff.tsx";
import { offer } from "./publish_review.tsx";
import { versionAt, withEarliest } from "./versions.ts";

/** Who made a version, and when. */
const made = (of: Change): string => [date(of.time), author(of)].filter((part) => part !== "").join(" · ");

const versionNamed = (of: Change): string =>
  of.operation === "earlier" ? say("earlier") : `${say(of.isGray ? "gray" : of.operation)}: ${made(of)}`;

/** What a version is compared with, beside another version's number. */
const LIVE = "live";

interface BarProps {
  /** What it is compared with; empty: the one before. */
  beside: string;
  hasLive: boolean;
  /** Those that it can be compared with. */
  others: Change[];
  /** Absent where there is nothing to restore. */
  onRestore: (() => void) | undefined;
}

function Bar({ beside, hasLive, others, onRestore }: BarProps): JSX.Element {
  return (
    <div class="bar">
      <label class="beside">
        <span class="soft">{say("comparedWith")}</span>
        <select
          aria-label={say("comparedWith")}
          value={beside}
          onChange={(event) => refine({ as: event.currentTarget.value })}
        >
          <option value="">{say("theOneBefore")}</option>
          {hasLive && <option value={LIVE}>{say("whatIsLive")}</option>}
          {others.map((it) => (
            <option key={it.number} value={String(it.number)}>
              {versionNamed(it)}
            </option>
          ))}
        </select>
      </label>
      {onRestore !== undefined && (
        <button type="button" class="button main" onClick={onRestore}>
          {say("restore")}
        </button>
      )}
    </div>
  );
}

/** Where the change is that the address names; -1 where it is not known, or none is named. */
const placeOf = (all: Change[], name: "v" | "as"): number => all.findIndex((it) => String(it.number) === asked(name));

/** All changes as far as one needs them: the address may name one that is far down. */
function useChanges(of: Key) {
  const list = useBatches(
    (after, signal) => changes(of, after, signal),
    (it) => it.number,
    [of.namespace, of.group, of.id],
  );
  useNews(list.again, ({ configs, again }) => again.includes("configs") || configs.some((it) => isOf(it, of)));
  const all = withEarliest(list.data ?? [], list.more !== undefined);
  const isMissing = (["v", "as"] as const).some((name) => /^\d+$/.test(asked(name)) && placeOf(all, name) < 0);
  const isSought = isMissing && list.more !== undefined && list.error === undefined;
  useEffect(() => {
    if (isSought && !list.isLoading) list.more?.();
  }, [isSought, list.isLoading]);
  return { list, all, isSought };
}

/** In the place of a version that has not come yet, or that is not kept any more. */
function Missing({ isSought }: { isSought: boolean }): JSX.Element {
  if (!isSought) return <Told text={say("nothingThere")} />;
  return (
    <div class="told waits" role="status">
      {say("loading")}
    </div>
  );
}

export function History({ of, live }: { of: Key; live: Config | undefined }): JSX.Element {
  const { list, all, isSought } = useChanges(of);
  const newest = all.findIndex((it) => !it.isGray);
  const at = asked("v") === "" ? Math.max(0, newest) : placeOf(all, "v");
  const chosen = all[at];
  const isLive = chosen !== undefined && at === newest && live !== undefined;
  const named = placeOf(all, "as");
  const other = named === at ? -1 : named;
  const find = async (signal: AbortSignal) => {
    const [version, { after }] = await Promise.all([
      versionAt(of, all, at, live, signal),
      versionAt(of, all, other, live, signal),
    ]);
    return { before: other < 0 ? version.before : after, after: version.after };
  };
  const answer = useAnswer(find, [chosen?.number, at, all[other]?.number, live?.md5, live?.modified]);
  const besideLive = asked("as") === LIVE && !isLive ? live : undefined;
  const after = answer.data?.after;
  const canRestore = !isLive && after !== undefined && chosen?.operation !== "deleted";
  const restore = () => {
    if (after === undefined) return;
    const draft = { ...after, base: live?.md5 ?? "" };
    // A gray release has a content alone.
    offer(of, chosen?.isGray === true ? { ...draft, changed: ["content"] } : draft);
  };
  const shown = (version: Awaited<ReturnType<typeof find>>) => {
    const before = besideLive ?? version.before;
    const otherName = say(other < 0 ? "before" : "otherVersion");
    return (
      <>
        <Differences before={before} after={version.after} />
        <Compared
          names={[besideLive === undefined ? otherName : say("live"), say(isLive ? "live" : "thisVersion")]}
          before={before?.content ?? ""}
          after={version.after?.content ?? ""}
          format={(version.after ?? before)?.type ?? "text"}
          label={say("editorLabel", { name: of.id })}
        />
      </>
    );
  };
  return (
    <Shown of={list}>
      {() =>
        all.length === 0 ? (
          <Told text={say("noHistory")} />
        ) : (
          <div class="history">
            <ol>
              {all.map((it, index) => (
                <li key={it.number}>
                  <button type="button" aria-pressed={index === at} onClick={() => refine({ v: String(it.number) })}>
                    <b>{say(it.operation)}</b>
                    {index === newest && live !== undefined && <span class="mark">{say("now")}</span>}
                    {it.isGray && <span class="mark">{say("gray")}</span>}
                    {it.operation !== "earlier" && (
                      <span class="soft" title={date(it.time)}>
                        {[ago(it.time), author(it)].filter((part) => part !== "").join(" · ")}
                      </span>
                    )}
                  </button>
                </li>
              ))}
              {list.more !== undefined && (
                <li>
                  <button type="button" class="more" disabled={list.isLoading} onClick={list.more}>
                    {say("older")}
                  </button>
                </li>
              )}
            </ol>
            <div class="version">
              <Bar
                beside={besideLive === undefined && other < 0 ? "" : asked("as")}
                hasLive={!isLive && live !== undefined}
                others={all.filter((it) => it !== chosen && it.operation !== "deleted")}
                onRestore={canRestore ? restore : undefined}
              />
              {isSought || chosen === undefined ? <Missing isSought={isSought} /> : <Shown of={answer}>{shown}</Shown>}
            </div>
          </div>
        )
      }
    </Shown>
  );
}
