// The layout of a page, and the tabs and cards inside it.

import type { ComponentChildren, JSX } from "preact";
import { useId } from "preact/hooks";

import { formatNumber, t } from "../i18n.ts";
import { href, page, type QueryParams } from "../router.ts";

interface PageProps {
  title: string;
  /** Links to the parent pages. */
  breadcrumb?: readonly { label: string; to: string }[];
  /** Shown next to the title. */
  badges?: ComponentChildren;
  description?: ComponentChildren;
  actions?: ComponentChildren;
  tabs?: ComponentChildren;
  toolbar?: ComponentChildren;
  /** Whether the content takes the remaining height and scrolls by itself, as an editor or a virtual table does. */
  isFilled?: boolean;
  class?: string;
  children?: ComponentChildren;
}

export function Page(props: PageProps): JSX.Element {
  const { title, breadcrumb, badges, description, actions, tabs, toolbar, isFilled = false, children } = props;
  return (
    <section class={`page ${isFilled ? "filled" : ""} ${props.class ?? ""}`}>
      <header class="page-header">
        {breadcrumb !== undefined && (
          <nav class="breadcrumb" aria-label={t("navBreadcrumb")}>
            {breadcrumb.map(({ label, to }) => (
              <a key={to} href={to}>
                {label}
              </a>
            ))}
            <span aria-hidden="true">{title}</span>
          </nav>
        )}
        <div class="page-title">
          <h1>{title}</h1>
          {badges}
        </div>
        {description && <div class="page-description">{description}</div>}
        {actions && <div class="page-actions">{actions}</div>}
        {tabs}
      </header>
      {toolbar && <div class="toolbar">{toolbar}</div>}
      {children}
    </section>
  );
}

interface TabsProps {
  tabs: readonly { id: string; label: string; count?: number | undefined }[];
  current: string;
  /** Query parameters that every tab keeps. */
  keep?: QueryParams;
}

/** Links that set the `tab` query parameter. */
export function Tabs({ tabs, current, keep }: TabsProps): JSX.Element {
  return (
    <nav class="tabs" aria-label={t("navTabs")}>
      {tabs.map(({ id, label, count }) => (
        <a
          key={id}
          href={href(page.value ?? "overview", { ...keep, tab: id })}
          aria-current={id === current ? "page" : undefined}
        >
          {label}
          {count !== undefined && <span class="count">{formatNumber(count)}</span>}
        </a>
      ))}
    </nav>
  );
}

interface CardProps {
  title: string;
  description?: ComponentChildren;
  actions?: ComponentChildren;
  /** Removes the padding, for a table or a list. */
  isFlush?: boolean;
  children?: ComponentChildren;
}

export function Card({ title, description, actions, isFlush = false, children }: CardProps): JSX.Element {
  const heading = useId();
  return (
    <section class="card" aria-labelledby={heading}>
      <header>
        <div>
          <h2 id={heading}>{title}</h2>
          {description && <p class="muted">{description}</p>}
        </div>
        {actions && <div class="inline">{actions}</div>}
      </header>
      <div class={isFlush ? "card-body flush" : "card-body"}>{children}</div>
    </section>
  );
}
