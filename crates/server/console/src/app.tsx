// What is around every page: where one is, who one is, and a login in front of it where one is needed.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { textOf } from "./api/client.ts";
import { followServer, isFollowing } from "./api/events.ts";
import { begin } from "./api/server.ts";
import { AccessPage } from "./pages/access/access.tsx";
import { Account } from "./pages/access/account.tsx";
import { ChangesPage } from "./pages/config/changes.tsx";
import { ClusterPage } from "./pages/cluster/cluster.tsx";
import { ComparePage } from "./pages/config/compare.tsx";
import { ConfigPage } from "./pages/config/detail.tsx";
import { ConfigsPage } from "./pages/config/list.tsx";
import { Login } from "./pages/access/login.tsx";
import { NamespacesPage } from "./pages/cluster/namespaces.tsx";
import { NewPage } from "./pages/config/create.tsx";
import { SearchPage } from "./pages/search.tsx";
import { ServicePage } from "./pages/naming/detail.tsx";
import { ServicesPage } from "./pages/naming/list.tsx";
import { drafts } from "./drafts.ts";
import { Told } from "./components/field.tsx";
import { Icon } from "./components/icon.tsx";
import { Notices } from "./components/load_state.tsx";
import { Switcher } from "./components/namespace_switcher.tsx";
import { asked, go, href, namespace, page, type PageName } from "./router.ts";
import { stage, user } from "./session.ts";
import { language, say } from "./i18n.ts";

const TABS = [
  { to: "configs", name: "configurations", has: ["configs", "config", "new"] },
  { to: "services", name: "services", has: ["services", "service"] },
  { to: "changes", name: "changes", has: ["changes"] },
  { to: "namespaces", name: "namespaces", has: ["namespaces", "compare"] },
  { to: "cluster", name: "cluster", has: ["cluster"] },
  { to: "access", name: "access", has: ["access"] },
] as const satisfies { to: PageName; name: string; has: PageName[] }[];

function Open(): JSX.Element {
  const key = { namespace: namespace.value, group: asked("group"), id: asked("id") };
  const service = { namespace: key.namespace, group: key.group, name: asked("name") };
  switch (page.value) {
    case "configs":
      return <ConfigsPage />;
    case "config":
      return <ConfigPage key={JSON.stringify(key)} of={key} />;
    case "new":
      return <NewPage key={namespace.value} />;
    case "services":
      return <ServicesPage />;
    case "service":
      return <ServicePage key={JSON.stringify(service)} of={service} />;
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
      return <Told text={say("nothingThere")} />;
  }
}

function Tabs(): JSX.Element {
  const tabs = useRef<HTMLElement>(null);
  const open = page.value;
  const hasDrafts = Object.keys(drafts.value).length > 0;
  useEffect(() => {
    // On a phone some are out of sight.
    tabs.current?.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest", inline: "nearest" });
  }, [open]);
  return (
    <nav aria-label={say("menu")} ref={tabs}>
      {TABS.map(({ to, name, has }) => (
        <a key={to} href={href(to)} aria-current={has.some((it) => it === open) ? "page" : undefined}>
          {say(name)}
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
    begin().catch((why: unknown) => setError(textOf(why)));
  };
  useEffect(start, []);
  // A page that stands behind a login is not waited for.
  const isIn = stage.value === "open" || stage.value === "in";
  useEffect(() => {
    if (isIn) void followServer();
  }, [isIn]);
  useEffect(() => {
    const seek = (event: KeyboardEvent) => {
      // In the editor some of these keys delete.
      if (event.defaultPrevented || event.shiftKey) return;
      if (event.key.toLowerCase() !== "k" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      go(href("search"));
    };
    addEventListener("keydown", seek);
    return () => removeEventListener("keydown", seek);
  }, []);
  useEffect(() => {
    document.documentElement.lang = language.value === "zh" ? "zh-CN" : "en";
    const tab = TABS.find(({ has }) => has.some((it) => it === page.value))?.name ?? "search";
    document.title = `${asked("id") || asked("name") || say(tab)} · Quorate`;
  });
  if (stage.value === "unknown") {
    return error === "" ? (
      <div class="told waits" role="status" />
    ) : (
      <Told text={error}>
        <button type="button" class="button" onClick={start}>
          {say("retry")}
        </button>
      </Told>
    );
  }
  // A page that was open stays as it is behind the login.
  const isOpen = stage.value !== "closed" || user.value !== "";
  if (!isOpen) return <Login />;
  return (
    <>
      <a class="skip" href="#content">
        {say("skip")}
      </a>
      <header class="top">
        <a class="brand" href={href("configs")}>
          Quorate
        </a>
        <Switcher key={`of ${user.value}`} />
        <Tabs />
        <a class="quiet square" href={href("search")} aria-label={say("search")} title="Ctrl+K">
          <Icon name="search" />
        </a>
        <Account />
      </header>
      <main id="content" tabIndex={-1}>
        {isFollowing.value && <Open key={user.value} />}
      </main>
      <Notices />
      {stage.value === "closed" && <Login />}
    </>
  );
}
