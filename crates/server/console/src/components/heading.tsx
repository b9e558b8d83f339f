// The head of a page about one thing: the way back, its name, what can be done, and its parts.

import type { ComponentChildren, JSX } from "preact";

import { asked, back, href, type PageName, page } from "../router.ts";
import { say, type Word } from "../i18n.ts";
import { Icon } from "./icon.tsx";

interface HeadingProps {
  /** The list that it is in. */
  list: PageName;
  title: string;
  about: ComponentChildren;
  tabs: readonly Word[];
  tab: Word;
  children?: ComponentChildren;
}

export function Heading({ list, title, about, tabs, tab, children }: HeadingProps): JSX.Element {
  const same = { group: asked("group"), id: asked("id"), name: asked("name") };
  const here = page.value ?? list;
  return (
    <header class="heading">
      <div class="title">
        <a class="quiet square" href={back(list)} aria-label={say(list === "configs" ? "configurations" : "services")}>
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
            {say(it)}
          </a>
        ))}
      </nav>
      <div class="acts">{children}</div>
    </header>
  );
}
