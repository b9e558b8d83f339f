// The frame around every page: sidebar, top bar, status banner and toasts.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";

import { awaitsReview, listAllRollouts, type Rollout, rolloutActionCount } from "../api/rollouts.ts";
import { drafts } from "../drafts.ts";
import { usePolling, useQuery, useServerEvents } from "../hooks/query.ts";
import { t } from "../i18n.ts";
import { NAVIGATION, navigationEntry } from "../navigation.ts";
import { arePermissionsSettled, refreshPermissions } from "../permissions.ts";
import { href, namespace, page } from "../router.ts";
import { searchText } from "../search_text.ts";
import { user } from "../session.ts";
import { Icon } from "./icon.tsx";
import { Logo } from "./logo.tsx";
import { NamespaceSwitcher } from "./namespace_switcher.tsx";
import { StatusBanner } from "./status_banner.tsx";
import { Toasts } from "./toast.tsx";

const REVIEW_POLL_INTERVAL_MS = 10_000;

/** Returns the rollouts that await review, in all namespaces that the user can see. */
function usePendingReviews(): Rollout[] {
  const isAllowed = arePermissionsSettled.value && navigationEntry("rollouts")?.isAllowed() === true;
  const query = useQuery(
    async (signal) => (isAllowed ? listAllRollouts({ state: "pending" }, signal) : []),
    [isAllowed, user.value],
  );
  usePolling(REVIEW_POLL_INTERVAL_MS, query);
  useEffect(query.refetch, [page.value, rolloutActionCount.value]);
  return query.data?.filter(awaitsReview) ?? [];
}

function Navigation(): JSX.Element {
  const reviews = usePendingReviews();
  // The linked list must include every rollout that is counted.
  const rolloutsQuery = reviews.some((it) => it.namespace !== namespace.value) ? { all: "1" } : {};
  const current = navigationEntry(page.value);
  const draftCount = Object.keys(drafts.value).length;
  return (
    <nav aria-label={t("navMain")}>
      {arePermissionsSettled.value &&
        NAVIGATION.map(({ label, entries }) => {
          const allowed = entries.filter((it) => it.isAllowed());
          if (allowed.length === 0) return null;
          return (
            <div key={label} role="group" aria-label={label && t(label)}>
              {label !== undefined && <p aria-hidden="true">{t(label)}</p>}
              {allowed.map((it) => (
                <a
                  key={it.page}
                  href={href(it.page, it.page === "rollouts" ? rolloutsQuery : {})}
                  aria-current={it === current ? "page" : undefined}
                >
                  <Icon name={it.icon} />
                  {t(it.label)}
                  {it.page === "changes" && draftCount > 0 && <span class="count">{draftCount}</span>}
                  {it.page === "rollouts" && reviews.length > 0 && (
                    <span class="count" title={t("awaitingReview")}>
                      {reviews.length}
                    </span>
                  )}
                </a>
              ))}
            </div>
          );
        })}
    </nav>
  );
}

export function Shell({ account, children }: { account: JSX.Element; children: ComponentChildren }): JSX.Element {
  const sidebar = useRef<HTMLElement>(null);
  useEffect(() => void refreshPermissions(), [user.value]);
  useServerEvents(refreshPermissions, ({ again }) => again.includes("access") || again.includes("namespaces"));
  useEffect(() => {
    // On narrow screens the sidebar is a popover, which closes when a link in it is followed.
    const close = (event: Event) => {
      if (event.target instanceof Element && event.target.closest("a")) sidebar.current?.togglePopover(false);
    };
    sidebar.current?.addEventListener("click", close);
  }, []);
  return (
    <div class="shell">
      <aside id="sidebar" class="sidebar" popover="auto" ref={sidebar}>
        <a class="brand" href={href("overview")}>
          <Logo />
          Quorate
        </a>
        <Navigation />
      </aside>
      <div class="workspace">
        <header class="top-bar">
          <button type="button" class="quiet square drawer-button" aria-label={t("menu")} popovertarget="sidebar">
            <Icon name="menu" />
          </button>
          <NamespaceSwitcher key={`of ${user.value}`} />
          <a
            class="search-link"
            href={href("search")}
            aria-keyshortcuts="Control+K"
            onClick={() => (searchText.value = "")}
          >
            <Icon name="search" />
            <span>{t("search")}</span>
            <kbd aria-hidden="true">Ctrl K</kbd>
          </a>
          <a class="quiet square" href={href("help")} aria-label={t("help")} title={t("help")}>
            <Icon name="help" />
          </a>
          {account}
        </header>
        <StatusBanner />
        <main id="content" tabIndex={-1}>
          {children}
        </main>
        <Toasts />
      </div>
    </div>
  );
}
