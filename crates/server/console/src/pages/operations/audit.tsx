// The audit log page, with filters and paging.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type AuditFilter, type AuditRecord, OUTCOMES, queryAuditLog } from "../../api/audit.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge, Status } from "../../components/badge.tsx";
import { FilterSelect } from "../../components/filter_select.tsx";
import { Filters } from "../../components/filters.tsx";
import { Icon } from "../../components/icon.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Page } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { displayName } from "../../display_name.ts";
import { useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { queryParam } from "../../router.ts";
import { actionFilter, actionName } from "./audit_actions.ts";
import { VerifyAuditDialog } from "./verify_audit.tsx";

const RANGES = ["1h", "24h", "7d", "30d", "365d"] as const;
const DEFAULT_RANGE = "24h";
const COLUMNS = ["changeTime", "user", "auditAction", "resource", "auditOutcome", "auditSource"] as const;
const TONES = { done: "good", refused: "bad", observed: "warn", failed: "bad", unfinished: "warn" } as const;

function renderRow(record: AuditRecord, index: number): JSX.Element {
  const { timeMs, user, credential, address, client } = record;
  const { action, route, resource, details, grayName, outcome, count } = record;
  return (
    <tr key={index}>
      <td class="nowrap muted">{formatDateTime(timeMs)}</td>
      <td title={credential && t("auditCredential", { id: credential })}>
        <div class={user === "" ? "audit-user muted" : "audit-user"}>
          {user === "" ? t("anonymousCaller") : displayName(user)}
        </div>
      </td>
      <td class="audit-action" title={route ?? action}>
        {actionName(action)} {grayName !== undefined && <Badge tone="info">{t("gray")}</Badge>}
      </td>
      <td class="grow mono">
        {resource}
        {details !== undefined && <small class="cell-note">{details}</small>}
      </td>
      <td class="nowrap">
        <Status tone={TONES[outcome]}>{t(`auditOutcome_${outcome}`)}</Status>{" "}
        {count > 1 && <span class="muted">{t("auditRepeated", { n: count })}</span>}
      </td>
      <td class="mono" title={client}>
        {address}
      </td>
    </tr>
  );
}

function AuditRecords({ filter }: { filter: AuditFilter }): JSX.Element {
  /** The cursors of the pages after the first, up to the current page. */
  const [cursors, setCursors] = useState<string[]>([]);
  const query = useQuery((signal) => queryAuditLog(filter, cursors.at(-1), signal), [cursors]);
  // The previous page's data remains for one render after the cursor changes.
  const next = query.data?.next === cursors.at(-1) ? undefined : query.data?.next;
  return (
    <>
      <LoadState query={query}>
        {({ records, isTruncated, unreachableNodes }) => (
          <>
            <IncompleteResults unreachableNodes={unreachableNodes} />
            {records.length === 0 ? (
              <EmptyState icon="audit" title={t("auditEmpty")} text={t("auditEmptyHint")} />
            ) : (
              <table class="audit">
                <thead>
                  <tr>
                    {COLUMNS.map((it) => (
                      <th key={it}>{t(it)}</th>
                    ))}
                  </tr>
                </thead>
                <tbody>{records.map(renderRow)}</tbody>
              </table>
            )}
            {isTruncated && <Alert tone="warn">{t("auditTruncated")}</Alert>}
          </>
        )}
      </LoadState>
      {(cursors.length > 0 || next !== undefined) && (
        <nav class="inline audit-pages" aria-label={t("auditPages")}>
          <button
            type="button"
            class="button"
            disabled={cursors.length === 0}
            onClick={() => setCursors(cursors.slice(0, -1))}
          >
            {t("auditNewer")}
          </button>
          <span class="muted">{t("auditPage", { n: cursors.length + 1 })}</span>
          <button
            type="button"
            class="button"
            disabled={next === undefined}
            onClick={() => next && setCursors([...cursors, next])}
          >
            {t("auditOlder")}
          </button>
        </nav>
      )}
    </>
  );
}

export function AuditPage(): JSX.Element {
  const [generation, setGeneration] = useState(0);
  const [isVerifying, setVerifying] = useState(false);
  const filter: AuditFilter = {
    since: queryParam("since") || DEFAULT_RANGE,
    user: queryParam("user"),
    action: actionFilter(queryParam("action")),
    resource: queryParam("resource"),
    outcome: OUTCOMES.find((it) => it === queryParam("outcome")) ?? "",
  };
  const ranges = RANGES.map((it) => ({ value: it === DEFAULT_RANGE ? "" : it, label: t(`auditRange_${it}`) }));
  const outcomes = OUTCOMES.map((value) => ({ value, label: t(`auditOutcome_${value}`) }));
  return (
    <Page
      title={t("navAudit")}
      description={t("auditIntro")}
      actions={
        <>
          <button type="button" class="button" onClick={() => setGeneration(generation + 1)}>
            <Icon name="refresh" />
            {t("refresh")}
          </button>
          <button type="button" class="button" onClick={() => setVerifying(true)}>
            <Icon name="audit" />
            {t("auditVerify")}
          </button>
        </>
      }
      toolbar={
        <>
          <Filters
            fields={[
              { name: "resource", label: t("resource") },
              { name: "user", label: t("auditUserFilter") },
              { name: "action", label: t("auditAction") },
            ]}
          />
          <FilterSelect
            name="outcome"
            label={t("auditOutcome")}
            options={[{ value: "", label: t("auditAllOutcomes") }, ...outcomes]}
          />
          <FilterSelect name="since" label={t("auditRange")} options={ranges} />
        </>
      }
    >
      <AuditRecords key={JSON.stringify([filter, generation])} filter={filter} />
      {isVerifying && <VerifyAuditDialog onClose={() => setVerifying(false)} />}
    </Page>
  );
}
