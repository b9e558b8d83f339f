// The first page: cluster health, traffic, and what needs attention in one namespace or all.

import type { JSX } from "preact";

import { getCounts, listedConfigs } from "../../api/server.ts";
import { findServices } from "../../api/services.ts";
import { Alert } from "../../components/alert.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { Card, Page } from "../../components/page.tsx";
import { Stat } from "../../components/stat.tsx";
import { useQuery, useServerEvents } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { readsAiRegistry } from "../../navigation.ts";
import { can, canAnywhere } from "../../permissions.ts";
import { href, scope } from "../../router.ts";
import { HealthStats } from "../cluster/health.tsx";
import { ScopeCheckbox } from "../config/query_checkbox.tsx";
import { ConnectCard } from "./connect.tsx";
import {
  ActiveGrayReleases,
  NamespaceSummary,
  OpenRollouts,
  RecentChanges,
  UnhealthyServices,
  useLiveQuery,
} from "./lists.tsx";
import { Problems } from "./problems.tsx";
import { Traffic } from "./traffic.tsx";

/** Counting scans all configs and services. */
const MIN_COUNT_INTERVAL_MS = 5000;

function ServicesDown(): JSX.Element {
  const query = useLiveQuery(
    (namespace, signal) => findServices({ namespace, status: "down" }, 0, 1, signal),
    "services",
  );
  const total = query.data?.total;
  const note = query.data && t(total ? "overviewSomeDown" : "overviewNoneDown");
  return <Stat label={t("overviewServicesDown")} value={total} note={note} tone={total ? "bad" : undefined} />;
}

function Resources(): JSX.Element {
  const counts = useQuery(getCounts, []);
  useServerEvents(
    counts.refetch,
    (events) => events.configs.length + events.services.length + events.again.length > 0,
    MIN_COUNT_INTERVAL_MS,
  );
  const { data } = counts;
  const [readsConfigs, readsServices] = [canAnywhere("m", "configs"), canAnywhere("r", "services")];
  const isEmpty = data?.configs === 0 && data.services === 0;
  const ns = scope.value;
  const counted = data?.namespaces.filter((it) => !ns || it.id === ns);
  const configs = counted?.reduce((sum, it) => sum + listedConfigs(it), 0);
  const services = counted?.reduce((sum, it) => sum + it.services, 0);
  const n = data?.namespaces.length ?? 0;
  const place = ns ? namespaceName(ns) : data && t(n === 1 ? "overviewOneNamespace" : "overviewNamespaceCount", { n });
  const instances = ns ? undefined : data && t("overviewInstances", { n: data.healthyInstances, all: data.instances });
  return (
    <>
      <div class="stats">
        <HealthStats />
        {readsConfigs && <Stat label={t("overviewConfigs")} value={configs} note={place} />}
        {readsServices && <Stat label={t("overviewServices")} value={services} note={instances ?? place} />}
        {readsServices && <ServicesDown />}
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
              {ns === undefined && <NamespaceSummary namespaces={namespaces} />}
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
  const description = scope.value
    ? t("overviewScoped", { name: namespaceName(scope.value) })
    : t("overviewDescription");
  return (
    <Page title={t("navOverview")} description={description} actions={<ScopeCheckbox />}>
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
