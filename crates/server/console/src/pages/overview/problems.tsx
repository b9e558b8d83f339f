// The overview's list of problems, which `quorate doctor` also prints.

import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";

import { getProblems, type Problem, type ProblemReport } from "../../api/problems.ts";
import { Badge } from "../../components/badge.tsx";
import { CodeSpans } from "../../components/code_spans.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card } from "../../components/page.tsx";
import { RelativeTime } from "../../components/time.tsx";
import { type Query, usePolling, useQuery } from "../../hooks/query.ts";
import { formatList, t } from "../../i18n.ts";
import { scope } from "../../router.ts";
import { isNodeUnreachable } from "../../status.ts";
import { problemText } from "./problem_text.tsx";

const POLL_INTERVAL_MS = 10_000;
const COLLAPSED_ROWS = 10;

/** The problems of the same clients share a row. */
const rowKey = ({ subject, severity, summary, cause }: Problem): string =>
  JSON.stringify(subject.type === "clients" ? [severity, subject.clients, subject.examples] : [summary, cause]);

export function ProblemRow({ problems }: { problems: Problem[] }): JSX.Element | null {
  const [problem] = problems;
  if (problem === undefined) return null;
  const { title, to } = problemText(problem);
  const byStep = Map.groupBy(problems, (it) => problemText(it).nextStep);
  return (
    <li>
      <Badge tone={problem.severity === "critical" ? "bad" : "warn"}>{t(`severity_${problem.severity}`)}</Badge>
      <div>
        {to === undefined ? (
          <strong>{title}</strong>
        ) : (
          <a class="link" href={to}>
            {title}
          </a>
        )}
        {problem.time !== null && (
          <span class="muted">
            {" · "}
            <RelativeTime ms={problem.time} />
          </span>
        )}
        {[...byStep].map(([text, alike]) => (
          <div key={text}>
            {alike.map((it) => (
              <p key={it.cause}>{problemText(it).cause}</p>
            ))}
            <p class="muted">
              <CodeSpans text={t("problemNextStep", { text })} />
            </p>
          </div>
        ))}
      </div>
    </li>
  );
}

/** States what was not checked. Reports that there are no problems only if the result is complete and current. */
function Coverage({ report, isCurrent }: { report: ProblemReport; isCurrent: boolean }): JSX.Element {
  const { problems, omitted, incomplete, unresponsiveNodes, isFiltered } = report;
  const gaps = incomplete.flatMap(({ checks, reason }) =>
    reason === "not_permitted"
      ? []
      : t(`gap_${reason}`, { checks: formatList(checks.map((it) => t(`checked_${it}`))) }),
  );
  const isLimited = isFiltered || gaps.length < incomplete.length;
  if (unresponsiveNodes.length > 0) gaps.push(t("problemsNoResponse", { nodes: formatList(unresponsiveNodes) }));
  if (omitted > 0) gaps.push(t("problemsOmitted", { n: omitted }));
  if (!isCurrent) gaps.push(t("problemsOutdated"));
  if (gaps.length + problems.length === 0) {
    return (
      <li>
        <span class="dot good">{t(isLimited ? "problemsNoneVisible" : "problemsNone")}</span>
      </li>
    );
  }
  return (
    <>
      {gaps.length > 0 && (
        <li>
          <Badge>{t("problemsIncomplete")}</Badge>
          <div>
            {gaps.map((it) => (
              <p key={it}>{it}</p>
            ))}
          </div>
        </li>
      )}
      {isLimited && <li class="muted">{t("problemsFiltered")}</li>}
    </>
  );
}

/**
 * Loads and refreshes the problems of the selected namespace, or of all. The server can ask for a longer pause between
 * two diagnoses of the clients. Their last problems are then added to the current ones of the other checks.
 */
export function useProblems(hasClients = false): Query<ProblemReport> {
  const last = useMemo((): { dueMs: number; report?: ProblemReport } => ({ dueMs: 0 }), [scope.value]);
  const load = async (signal: AbortSignal) => {
    const isDue = hasClients && Date.now() >= last.dueMs;
    const report = await getProblems(scope.value, isDue, signal);
    if (isDue) {
      last.dueMs = Date.now() + (report.refreshAfterMs ?? 0);
      last.report = report;
    } else if (last.report) {
      report.problems.push(...last.report.problems.filter((it) => /^(clients|credential)$/u.test(it.subject.type)));
      report.incomplete.push(...last.report.incomplete.filter((it) => it.checks.includes("clients")));
    }
    return report;
  };
  const query = useQuery(load, [scope.value]);
  usePolling(POLL_INTERVAL_MS, query);
  return query;
}

export function Problems(): JSX.Element {
  const query = useProblems(true);
  const [limit, setLimit] = useState(COLLAPSED_ROWS);
  const rows = [...Map.groupBy(query.data?.problems ?? [], rowKey)];
  return (
    <Card
      title={t("problemsTitle")}
      isFlush
      actions={
        rows.length > limit && (
          <button type="button" class="button small" onClick={() => setLimit(Infinity)}>
            {t("problemsShowAll", { n: rows.length })}
          </button>
        )
      }
    >
      <LoadState query={query}>
        {(report) => (
          <ul class="problem-list">
            {rows.slice(0, limit).map(([key, problems]) => (
              <ProblemRow key={key} problems={problems} />
            ))}
            <Coverage report={report} isCurrent={query.error === undefined && !isNodeUnreachable.value} />
          </ul>
        )}
      </LoadState>
    </Card>
  );
}
