// Loads and refreshes the clients that match a query, and reports gaps in the result.

import type { ComponentChildren, JSX } from "preact";

import { type Client, type ClientList, findClients } from "../../api/clients.ts";
import { Alert } from "../../components/alert.tsx";
import { IncompleteResults } from "../../components/incomplete_results.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";

const POLL_INTERVAL_MS = 5000;

export const clientName = ({ application }: Client): string => application || t("clientUnnamed");

/** Returns the origin of a name that the client did not report. */
export const nameOrigin = ({ nameSource }: Client): string | undefined =>
  nameSource === "service" || nameSource === "user" ? t(`clientNameFrom_${nameSource}`) : undefined;

interface ClientResultsProps {
  params: Record<string, string | number>;
  children: (list: ClientList) => ComponentChildren;
}

export function ClientResults({ params, children }: ClientResultsProps): JSX.Element {
  const query = useQuery((signal) => findClients(params, signal), [JSON.stringify(params)]);
  usePolling(POLL_INTERVAL_MS, query);
  return (
    <>
      <IncompleteResults unreachableNodes={query.data?.silentNodes ?? 0} />
      {query.data?.isCut && <Alert tone="warn">{t("clientsCut")}</Alert>}
      <LoadState query={query}>{children}</LoadState>
    </>
  );
}
