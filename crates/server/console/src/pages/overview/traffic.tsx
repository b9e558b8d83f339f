// Charts of requests, publishes and connections over the last hour.

import type { JSX } from "preact";

import { getSeries, type Series } from "../../api/overview.ts";
import { Chart, type ChartPoint } from "../../components/chart.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";

const POLL_INTERVAL_MS = 10_000;
const MINUTE_MS = 60_000;

/** Returns, for each point, the total of the minute that ends there. */
function perMinute({ points, intervalMs }: Series, field: "httpRequests" | "publishes"): ChartPoint[] {
  const size = Math.max(1, Math.round(MINUTE_MS / intervalMs));
  const totals = points.map(({ time }, index) => ({
    time,
    value: points.slice(Math.max(0, index + 1 - size), index + 1).reduce((sum, it) => sum + it[field], 0),
  }));
  // The first totals cover less than a minute and would look like a rise in traffic.
  return totals.length > 2 * size ? totals.slice(size - 1) : totals;
}

export function Traffic(): JSX.Element {
  const query = useQuery(getSeries, []);
  usePolling(POLL_INTERVAL_MS, query);
  return (
    <LoadState query={query}>
      {(series) => (
        <div class="charts">
          <Chart label={t("chartRequests")} scope={t("thisNode")} points={perMinute(series, "httpRequests")} />
          <Chart label={t("chartPublishes")} scope={t("allNodes")} points={perMinute(series, "publishes")} />
          <Chart
            label={t("chartConnections")}
            scope={t("thisNode")}
            points={series.points.map(({ time, connections }) => ({ time, value: connections }))}
          />
        </div>
      )}
    </LoadState>
  );
}
