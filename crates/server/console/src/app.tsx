// The application shell: navigation, account menu, the current page, and the login form when it is required.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { errorMessage } from "./api/client.ts";
import { pollEvents, isEventFeedReady } from "./api/events.ts";
import { loadAuthState } from "./api/server.ts";
import { AccessPage } from "./pages/access/access.tsx";
import { Account } from "./pages/access/account.tsx";
import { ChangesPage } from "./pages/config/changes.tsx";
import { ClusterPage } from "./pages/cluster/cluster.tsx";
import { ComparePage } from "./pages/config/compare.tsx";
import { ConfigPage } from "./pages/config/detail.tsx";
import { ConfigsPage } from "./pages/config/list.tsx";
import { Login } from "./pages/access/login.tsx";
import { NamespacesPage } from "./pages/cluster/namespaces.tsx";
import { CreateConfigPage } from "./pages/config/create.tsx";
import { SearchPage } from "./pages/search.tsx";
import { ServicePage } from "./pages/naming/detail.tsx";
import { ServicesPage } from "./pages/naming/list.tsx";
import { drafts } from "./drafts.ts";
import { EmptyState } from "./components/field.tsx";
import { Icon } from "./components/icon.tsx";
import { Toasts } from "./components/toast.tsx";
import { NamespaceSwitcher } from "./components/namespace_switcher.tsx";
import { queryParam, navigate, href, namespace, page, type PageName } from "./router.ts";
import { stage, user } from "./session.ts";
import { language, t } from "./i18n.ts";

const TABS = [
  { to: "configs", name: "configurations", has: ["configs", "config", "new"] },
  { to: "services", name: "services", has: ["services", "service"] },
  { to: "changes", name: "changes", has: ["changes"] },
  { to: "namespaces", name: "namespaces", has: ["namespaces", "compare"] },
  { to: "cluster", name: "cluster", has: ["cluster"] },
  { to: "access", name: "access", has: ["access"] },
] as const satisfies { to: PageName; name: string; has: PageName[] }[];

function CurrentPage(): JSX.Element {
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
    case undefined:
      return <EmptyState text={t("pageNotFound")} />;
  }
}

function Tabs(): JSX.Element {
  const tabs = useRef<HTMLElement>(null);
  const open = page.value;
  const hasDrafts = Object.keys(drafts.value).length > 0;
  useEffect(() => {
    // On a phone, the active tab can be scrolled out of view.
    tabs.current?.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest", inline: "nearest" });
  }, [open]);
  return (
    <nav aria-label={t("menu")} ref={tabs}>
      {TABS.map(({ to, name, has }) => (
        <a key={to} href={href(to)} aria-current={has.some((it) => it === open) ? "page" : undefined}>
          {t(name)}
          {to === "changes" && hasDrafts && <span class="mark">{Object.keys(drafts.value).length}</span>}
        </a>
      ))}
    </nav>
  );
}

export function App(): JSX.Element {
  const [error, setError] = useState("");
  const start = () => {
    setError("");
    loadAuthState().catch((cause: unknown) => setError(errorMessage(cause)));
  };
  useEffect(start, []);
  // Start polling only after login: pages wait for the first event response before they render.
  const isAuthenticated = stage.value === "open" || stage.value === "in";
  useEffect(() => {
    if (isAuthenticated) void pollEvents();
  }, [isAuthenticated]);
  useEffect(() => {
    const openSearch = (event: KeyboardEvent) => {
      // In the editor, Ctrl+K and Ctrl+Shift+K can be deletion shortcuts.
      if (event.defaultPrevented || event.shiftKey) return;
      if (event.key.toLowerCase() !== "k" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      navigate(href("search"));
    };
    addEventListener("keydown", openSearch);
    return () => removeEventListener("keydown", openSearch);
  }, []);
  useEffect(() => {
    document.documentElement.lang = language.value === "zh" ? "zh-CN" : "en";
    const tab = TABS.find(({ has }) => has.some((it) => it === page.value))?.name ?? "search";
    document.title = `${queryParam("id") || queryParam("name") || t(tab)} · Quorate`;
  });
  if (stage.value === "unknown") {
    return error === "" ? (
      <div class="told waits" role="status" />
    ) : (
      <EmptyState text={error}>
        <button type="button" class="button" onClick={start}>
          {t("retry")}
        </button>
      </EmptyState>
    );
  }
  // When a session expires, the page stays mounted behind the login dialog and keeps its state.
  const isOpen = stage.value !== "closed" || user.value !== "";
  if (!isOpen) return <Login />;
  return (
    <>
      <a class="skip" href="#content">
        {t("skip")}
      </a>
      <header class="top">
        <a class="brand" href={href("configs")}>
          Quorate
        </a>
        <NamespaceSwitcher key={`of ${user.value}`} />
        <Tabs />
        <a class="quiet square" href={href("search")} aria-label={t("search")} title="Ctrl+K">
          <Icon name="search" />
        </a>
        <Account />
      </header>
      <main id="content" tabIndex={-1}>
        {isEventFeedReady.value && <CurrentPage key={user.value} />}
      </main>
      <Toasts />
      {stage.value === "closed" && <Login />}
    </>
  );
}
