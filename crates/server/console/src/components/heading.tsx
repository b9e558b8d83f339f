// The header of a detail page: back link, title, tabs and actions.

import type { ComponentChildren, JSX } from "preact";

import { queryParam, listHref, href, type PageName, page } from "../router.ts";
import { t, type MessageKey } from "../i18n.ts";
import { Icon } from "./icon.tsx";

interface HeadingProps {
  /** The list page that the back link opens. */
  list: PageName;
  title: string;
  about: ComponentChildren;
  tabs: readonly MessageKey[];
  tab: MessageKey;
  children?: ComponentChildren;
}

export function Heading({ list, title, about, tabs, tab, children }: HeadingProps): JSX.Element {
  const same = { group: queryParam("group"), id: queryParam("id"), name: queryParam("name") };
  const here = page.value ?? list;
  return (
    <header class="heading">
      <div class="title">
        <a
          class="quiet square"
          href={listHref(list)}
          aria-label={t(list === "configs" ? "configurations" : "services")}
        >
          <Icon name="back" />
        </a>
        <div>
          <h1>{title}</h1>
          <p>{about}</p>
        </div>
      </div>
      <nav class="tabs">
        {tabs.map((it) => (
          <a key={it} href={href(here, { ...same, tab: it })} aria-current={it === tab ? "page" : undefined}>
            {t(it)}
          </a>
        ))}
      </nav>
      <div class="actions">{children}</div>
    </header>
  );
}
