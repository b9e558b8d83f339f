// Loads and refreshes the clients that match a query, and reports gaps in the result.

import type { ComponentChildren, JSX } from "preact";

import { type ClientList, type ClientQuery, findClients, type HoldingGap } from "../../api/clients.ts";
import type { Exact } from "../../api/exact.ts";
import { Alert } from "../../components/alert.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { describeGaps } from "../config/reach_notes.tsx";

export const POLL_INTERVAL_MS = 5000;
/** The most clients that the server returns with their items. */
export const PAGE_SIZE = 100;

interface GapWarningProps {
  gaps: HoldingGap[] | undefined;
  /** The nodes that `IncompleteResults` already reports. */
  silentNodes?: number | undefined;
}

export function GapWarning({ gaps, silentNodes = 0 }: GapWarningProps): JSX.Element | null {
  const reason = describeGaps((gaps ?? []).filter((it) => it !== "noResponse" || silentNodes === 0));
  return reason === "" ? null : <Alert tone="warn">{t("receivedIncomplete", { reason })}</Alert>;
}

interface ClientResultsProps<Params> {
  params: Exact<Params, ClientQuery>;
  children: (list: ClientList) => ComponentChildren;
}

export function ClientResults<Params extends ClientQuery>({
  params,
  children,
}: ClientResultsProps<Params>): JSX.Element {
  const query = useQuery((signal) => findClients<Params>(params, signal), [JSON.stringify(params)]);
  usePolling(query.data?.refreshAfterMs ?? POLL_INTERVAL_MS, query);
  return (
    <>
      <IncompleteResults unreachableNodes={query.data?.silentNodes ?? 0} />
      <GapWarning gaps={query.data?.incomplete} silentNodes={query.data?.silentNodes} />
      {query.data?.isCut && <Alert tone="warn">{t("clientsCut")}</Alert>}
      <LoadState query={query}>{(list) => (list.total === 0 && list.silentNodes > 0 ? null : children(list))}</LoadState>
    </>
  );
}

interface PagerProps {
  skip: number;
  total: number;
  onChange: (skip: number) => void;
}

export function Pager({ skip, total, onChange }: PagerProps): JSX.Element | null {
  if (skip === 0 && total <= PAGE_SIZE) return null;
  const end = Math.min(skip + PAGE_SIZE, total);
  return (
    <div class="inline">
      <button type="button" class="button" disabled={skip === 0} onClick={() => onChange(skip - PAGE_SIZE)}>
        {t("clientsPrevious")}
      </button>
      <button type="button" class="button" disabled={end === total} onClick={() => onChange(end)}>
        {t("clientsNext")}
      </button>
      {skip < end && <span class="muted">{t("showingOf", { shown: `${skip + 1}–${end}`, total })}</span>}
    </div>
  );
}
