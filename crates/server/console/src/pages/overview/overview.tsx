// The first page: cluster health, traffic, and what needs attention in all readable namespaces.

import type { JSX } from "preact";

import { getCounts } from "../../api/server.ts";
import { Alert } from "../../components/alert.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card, Page } from "../../components/page.tsx";
import { Stat } from "../../components/stat.tsx";
import { useQuery, useServerEvents } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { readsAiRegistry } from "../../navigation.ts";
import { can, canAnywhere } from "../../permissions.ts";
import { href } from "../../router.ts";
import { HealthStats } from "../cluster/health.tsx";
import { ConnectCard } from "./connect.tsx";
import { ActiveGrayReleases, NamespaceSummary, OpenRollouts, RecentChanges, UnhealthyServices } from "./lists.tsx";
import { Problems } from "./problems.tsx";
import { Traffic } from "./traffic.tsx";

/** Counting scans all configs and services. */
const MIN_COUNT_INTERVAL_MS = 5000;

function Resources(): JSX.Element {
  const counts = useQuery(getCounts, []);
  useServerEvents(
    counts.refetch,
    ({ configs, services, again }) => configs.length + services.length + again.length > 0,
    MIN_COUNT_INTERVAL_MS,
  );
  const { data } = counts;
  const [readsConfigs, readsServices] = [canAnywhere("m", "configs"), canAnywhere("r", "services")];
  const isEmpty = data?.configs === 0 && data.services === 0;
  const unhealthy = data && data.instances - data.healthyInstances;
  return (
    <>
      <div class="stats">
        <HealthStats />
        {readsConfigs && (
          <Stat
            label={t("overviewConfigs")}
            value={data?.configs}
            note={
              data &&
              t(data.namespaces.length === 1 ? "overviewOneNamespace" : "overviewNamespaceCount", {
                n: data.namespaces.length,
              })
            }
          />
        )}
        {readsServices && (
          <Stat
            label={t("overviewServices")}
            value={data?.services}
            note={
              data && t(data.instances === 1 ? "overviewOneInstance" : "overviewInstanceCount", { n: data.instances })
            }
          />
        )}
        {readsServices && (
          <Stat
            label={t("overviewUnhealthyInstances")}
            value={unhealthy}
            note={data && t("overviewHealthyCount", { n: data.healthyInstances })}
          />
        )}
      </div>
      <Problems />
      {isEmpty && <ConnectCard title={t("connectFirstTitle")} />}
      {can("r", { area: "metrics" }) && <Traffic />}
      <LoadState query={counts}>
        {({ namespaces }) =>
          !isEmpty && (
            <div class="card-grid">
              {readsServices && <UnhealthyServices />}
              {readsConfigs && <OpenRollouts />}
              {readsConfigs && <ActiveGrayReleases />}
              {readsConfigs && <RecentChanges />}
              <NamespaceSummary namespaces={namespaces} />
            </div>
          )
        }
      </LoadState>
    </>
  );
}

/** Leads a user who can read only MCP servers and agents to their pages. */
function AiRegistryLinks(): JSX.Element {
  return (
    <Card title={t("navGroupAi")}>
      <div class="inline">
        <a class="button" href={href("mcp-servers")}>
          {t("navMcpServers")}
        </a>
        <a class="button" href={href("agents")}>
          {t("navAgents")}
        </a>
      </div>
    </Card>
  );
}

export function OverviewPage(): JSX.Element {
  const readsOnlyAi = readsAiRegistry() && !canAnywhere("m", "configs") && !canAnywhere("r", "services");
  return (
    <Page title={t("navOverview")} description={t("overviewDescription")}>
      {canAnywhere("m") && !readsOnlyAi ? (
        <Resources />
      ) : (
        <>
          {readsOnlyAi ? <AiRegistryLinks /> : <Alert>{t("noRolesText")}</Alert>}
          <div class="stats">
            <HealthStats />
          </div>
          <Problems />
          {can("r", { area: "metrics" }) && <Traffic />}
        </>
      )}
    </Page>
  );
}
