// Maps the current route to its page.

import type { JSX } from "preact";

import { lazy } from "./components/lazy.tsx";
import { Page } from "./components/page.tsx";
import { EmptyState } from "./components/states.tsx";
import { t } from "./i18n.ts";
import { ChangesPage } from "./pages/config/changes.tsx";
import { ClusterPage } from "./pages/cluster/cluster.tsx";
import { ConfigPage } from "./pages/config/detail.tsx";
import { ConfigsPage } from "./pages/config/list.tsx";
import { SearchPage } from "./pages/search/search.tsx";
import { GrayReleasesPage } from "./pages/config/gray_releases.tsx";
import { HelpPage } from "./pages/overview/help.tsx";
import { OverviewPage } from "./pages/overview/overview.tsx";
import { hasAiRegistry } from "./permissions.ts";
import { href, namespace, page, queryParam, scope } from "./router.ts";

// The pages that an operator needs during an outage, such as Overview and Cluster, stay in the main script.
const administration = () => import("./pages/administration.ts");
const ai = () => import("./pages/ai.ts");
const clients = () => import("./pages/clients.ts");
const discovery = () => import("./pages/discovery.ts");
const rollouts = () => import("./pages/rollouts.ts");

const AccessPage = lazy(async () => (await administration()).AccessPage);
const AuditPage = lazy(async () => (await administration()).AuditPage);
const BackupPage = lazy(async () => (await administration()).BackupPage);
const IntegrationsPage = lazy(async () => (await administration()).IntegrationsPage);
const LocksPage = lazy(async () => (await administration()).LocksPage);
const NamespacesPage = lazy(async () => (await administration()).NamespacesPage);
const PolicyPage = lazy(async () => (await administration()).PolicyPage);
const RestorePage = lazy(async () => (await administration()).RestorePage);
const TokensPage = lazy(async () => (await administration()).TokensPage);
const AgentPage = lazy(async () => (await ai()).AgentPage);
const AgentsPage = lazy(async () => (await ai()).AgentsPage);
const McpServerPage = lazy(async () => (await ai()).McpServerPage);
const McpServersPage = lazy(async () => (await ai()).McpServersPage);
const CreateConfigPage = lazy(async () => (await import("./pages/config/create.tsx")).CreateConfigPage);
const ComparePage = lazy(async () => (await import("./pages/config/compare.tsx")).ComparePage);
const ClientPage = lazy(async () => (await clients()).ClientPage);
const ClientsPage = lazy(async () => (await clients()).ClientsPage);
const RolloutPage = lazy(async () => (await rollouts()).RolloutPage);
const RolloutsPage = lazy(async () => (await rollouts()).RolloutsPage);
const ServicePage = lazy(async () => (await discovery()).ServicePage);
const ServicesPage = lazy(async () => (await discovery()).ServicesPage);

function NotFoundPage(): JSX.Element {
  return (
    <Page title={t("pageNotFound")}>
      <EmptyState icon="search" text={location.pathname}>
        <a class="button" href={href("overview")}>
          {t("goTo", { name: t("navOverview") })}
        </a>
      </EmptyState>
    </Page>
  );
}

export function CurrentPage(): JSX.Element {
  const key = { namespace: namespace.value, group: queryParam("group"), id: queryParam("id") };
  const service = { namespace: key.namespace, group: key.group, name: queryParam("name") };
  const aiKey = { namespace: key.namespace, name: service.name };
  switch (page.value) {
    case "configs":
      return <ConfigsPage />;
    case "config":
      return <ConfigPage key={JSON.stringify(key)} configKey={key} />;
    case "new":
      return <CreateConfigPage key={namespace.value} />;
    case "services":
      return <ServicesPage />;
    case "service":
      return <ServicePage key={JSON.stringify(service)} serviceKey={service} />;
    case "mcp-servers":
      return hasAiRegistry() ? <McpServersPage key={namespace.value} /> : <NotFoundPage />;
    case "mcp-server":
      return hasAiRegistry() ? <McpServerPage key={JSON.stringify(aiKey)} itemKey={aiKey} /> : <NotFoundPage />;
    case "agents":
      return hasAiRegistry() ? <AgentsPage key={namespace.value} /> : <NotFoundPage />;
    case "agent":
      return hasAiRegistry() ? <AgentPage key={JSON.stringify(aiKey)} itemKey={aiKey} /> : <NotFoundPage />;
    case "changes":
      return <ChangesPage />;
    case "compare":
      return <ComparePage />;
    case "namespaces":
      return <NamespacesPage />;
    case "access":
      return <AccessPage />;
    case "search":
      return <SearchPage />;
    case "cluster":
      return <ClusterPage />;
    case "overview":
      return <OverviewPage />;
    case "rollouts":
      return <RolloutsPage />;
    case "rollout":
      return <RolloutPage key={queryParam("rollout")} id={Number(queryParam("rollout")) || 0} />;
    case "policy":
      return <PolicyPage key={namespace.value} />;
    case "restore":
      return <RestorePage key={namespace.value} />;
    case "integrations":
      return <IntegrationsPage />;
    case "gray":
      return <GrayReleasesPage />;
    case "clients":
      return <ClientsPage />;
    case "client": {
      const client = queryParam("id");
      const selected = client || queryParam("name");
      if (selected === "" && queryParam("unnamed") === "") return <ClientsPage />;
      return <ClientPage key={`${selected} ${scope.value}`} client={selected} isApplication={client === ""} />;
    }
    case "locks":
      return <LocksPage />;
    case "backup":
      return <BackupPage />;
    case "tokens":
      return <TokensPage />;
    case "audit":
      return <AuditPage />;
    case "help":
      return <HelpPage />;
    case undefined:
      return <NotFoundPage />;
  }
}
