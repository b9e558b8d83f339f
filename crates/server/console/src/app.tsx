// The root component: the shell with the current page, and the login form when it is required.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { errorMessage } from "./api/client.ts";
import { pollEvents, isEventFeedReady } from "./api/events.ts";
import { loadAuthState } from "./api/session.ts";
import { Account } from "./pages/access/account.tsx";
import { Login } from "./pages/access/login.tsx";
import { DiscardEditsDialog } from "./components/dialog.tsx";
import { PageGuard } from "./components/page_guard.tsx";
import { EmptyState, Loading } from "./components/states.tsx";
import { Shell } from "./components/shell.tsx";
import { navigationEntry } from "./navigation.ts";
import { arePermissionsSettled } from "./permissions.ts";
import { CurrentPage } from "./routes.tsx";
import { queryParam, navigate, href, page } from "./router.ts";
import { searchText } from "./search_text.ts";
import { stage, user } from "./session.ts";
import { isStatusSettled, pollStatus } from "./status.ts";
import { language, t } from "./i18n.ts";
import { confirmLeaving } from "./unsaved_edits.ts";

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
    if (!isAuthenticated) return;
    void pollEvents();
    void pollStatus();
  }, [isAuthenticated]);
  useEffect(() => {
    const openSearch = (event: KeyboardEvent) => {
      // In the editor, Ctrl+K and Ctrl+Shift+K can be deletion shortcuts.
      if (event.defaultPrevented || event.shiftKey) return;
      if (event.key.toLowerCase() !== "k" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      if (page.peek() === "search") document.querySelector<HTMLInputElement>("main [type=search]")?.select();
      else searchText.value = "";
      confirmLeaving(() => navigate(href("search")));
    };
    addEventListener("keydown", openSearch);
    return () => removeEventListener("keydown", openSearch);
  }, []);
  useEffect(() => {
    document.documentElement.lang = language.value === "zh" ? "zh-CN" : "en";
    const tab =
      navigationEntry(page.value)?.label ??
      (page.value === "help" || page.value === "search" ? page.value : "pageNotFound");
    document.title = `${queryParam("id") || queryParam("name") || t(tab)} · Quorate`;
  });
  if (stage.value === "unknown") {
    return error === "" ? (
      <div class="empty-state delayed" role="status" />
    ) : (
      <EmptyState icon="error" role="alert" title={t("loadFailedTitle")} text={error}>
        <button type="button" class="button" onClick={start}>
          {t("retry")}
        </button>
      </EmptyState>
    );
  }
  // When a session expires, the page stays mounted behind the login dialog and keeps its state.
  const isOpen = stage.value !== "closed" || user.value !== "";
  if (!isOpen) return <Login />;
  const isReady = isEventFeedReady.value && arePermissionsSettled.value && isStatusSettled.value;
  return (
    <>
      <a class="skip" href="#content">
        {t("skip")}
      </a>
      <Shell account={<Account key={user.value} />}>
        {isReady ? (
          <PageGuard key={user.value}>
            <CurrentPage />
          </PageGuard>
        ) : (
          <Loading />
        )}
      </Shell>
      <DiscardEditsDialog />
      {stage.value === "closed" && <Login />}
    </>
  );
}
