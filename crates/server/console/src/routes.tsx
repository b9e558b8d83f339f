// Maps the current route to its page.

import type { JSX } from "preact";

import { Page } from "./components/page.tsx";
import { EmptyState } from "./components/states.tsx";
import { t } from "./i18n.ts";
import { AccessPage } from "./pages/access/access.tsx";
import { ChangesPage } from "./pages/config/changes.tsx";
import { ClusterPage } from "./pages/cluster/cluster.tsx";
import { ComparePage } from "./pages/config/compare.tsx";
import { ConfigPage } from "./pages/config/detail.tsx";
import { ConfigsPage } from "./pages/config/list.tsx";
import { NamespacesPage } from "./pages/cluster/namespaces.tsx";
import { CreateConfigPage } from "./pages/config/create.tsx";
import { SearchPage } from "./pages/search.tsx";
import { ServicePage } from "./pages/naming/detail.tsx";
import { ServicesPage } from "./pages/naming/list.tsx";
import { TokensPage } from "./pages/access/tokens.tsx";
import { GrayReleasesPage } from "./pages/config/gray_releases.tsx";
import { ListenersPage } from "./pages/config/listeners.tsx";
import { AuditPage } from "./pages/operations/audit.tsx";
import { BackupPage } from "./pages/operations/backup.tsx";
import { LocksPage } from "./pages/operations/locks.tsx";
import { HelpPage } from "./pages/overview/help.tsx";
import { OverviewPage } from "./pages/overview/overview.tsx";
import { href, namespace, page, queryParam } from "./router.ts";

export function CurrentPage(): JSX.Element {
  const key = { namespace: namespace.value, group: queryParam("group"), id: queryParam("id") };
  const service = { namespace: key.namespace, group: key.group, name: queryParam("name") };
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
    case "gray":
      return <GrayReleasesPage />;
    case "listeners":
      return <ListenersPage />;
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
}
