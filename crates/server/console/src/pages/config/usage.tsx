// Shows who uses a config: the last read, and the list's filter for unused configs.

import type { JSX } from "preact";

import type { ConfigKey } from "../../api/configs.ts";
import type { UnusedBasis } from "../../api/observation.ts";
import { type ConfigUse, getLastReaders } from "../../api/usage.ts";
import { Alert } from "../../components/alert.tsx";
import { FilterSelect } from "../../components/filter_select.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { observationText } from "../../components/usage.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatRelativeTime, t } from "../../i18n.ts";

const UNUSED_DAYS = [1, 7, 30, 90];

export const hasUse = ({ isInternal, listeners, lastRead, lastListened }: ConfigUse): boolean =>
  isInternal || listeners > 0 || lastRead !== null || lastListened !== null;

/** Describes the last read and the listeners of a config. */
export function describeUse({ isInternal, listeners, lastRead, lastListened, readers }: ConfigUse): string {
  const parts = [];
  if (lastRead === null) {
    parts.push(t(isInternal ? "usageInternal" : "usageNeverRead"));
  } else {
    const time = formatRelativeTime(lastRead);
    const reader = readers.find((it) => it.lastSeen === lastRead);
    const name = reader?.application ? `${reader.application} (${reader.address})` : reader?.address;
    parts.push(name === undefined ? t("usageReadAt", { time }) : t("usageReadBy", { time, name }));
  }
  if (listeners > 0) parts.push(t("usageListeners", { n: listeners }));
  else if (lastListened !== null) parts.push(t("usageListenedAt", { time: formatRelativeTime(lastListened) }));
  return parts.join(" ");
}

/** The time of the last read, for the page header. */
export function LastRead({ configKey }: { configKey: ConfigKey }): JSX.Element {
  const report = useQuery((signal) => getLastReaders([configKey], signal), []).data;
  const use = report?.configs[0];
  if (report === undefined || use === undefined) return <span>–</span>;
  return (
    <span title={`${describeUse(use)} ${observationText(report)}`}>
      {use.lastRead === null ? t("usageNotRecorded") : formatRelativeTime(use.lastRead)}
      {report.silentNodes > 0 && ` ${t("usageIncomplete")}`}
    </span>
  );
}

export function UnusedSelect(): JSX.Element {
  const periods = UNUSED_DAYS.map((n) => ({ value: `${n}d`, label: t(n === 1 ? "unusedDay" : "unusedDays", { n }) }));
  return (
    <FilterSelect name="unused" label={t("usageFilter")} options={[{ value: "", label: t("usageAny") }, ...periods]} />
  );
}

/** `onForce` shows the rows of an inconclusive list, and is absent once they are shown. */
export function UnusedNotice({ basis, onForce }: { basis: UnusedBasis; onForce: (() => void) | undefined }): JSX.Element {
  return (
    <>
      <IncompleteResults unreachableNodes={basis.silentNodes} />
      <Alert tone={basis.isConclusive ? "info" : "warn"}>
        {t(basis.isConclusive ? "unusedConclusive" : "unusedInconclusive")} {observationText(basis)}
        {basis.isPartial && ` ${t("unusedPartial")}`}{" "}
        {onForce && (
          <button type="button" class="link" onClick={onForce}>
            {t("unusedShow")}
          </button>
        )}
      </Alert>
    </>
  );
}
