// The frame of the detail page that MCP servers and agents share: version selector, tabs, and load states.

import type { ComponentChildren, JSX } from "preact";
import { useRef } from "preact/hooks";

import type { AiKey } from "../../api/ai_registry.ts";
import { isNotFound, isPermissionDenied } from "../../api/client.ts";
import { Badge } from "../../components/badge.tsx";
import { type Fact, Facts, namespaceFact } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { namespaceTitle } from "../../components/namespace.tsx";
import { Page, Tabs } from "../../components/page.tsx";
import { EmptyState, ErrorState } from "../../components/states.tsx";
import type { Query } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { href, listHref, type PageName, queryParam, updateQuery } from "../../router.ts";
import { type Versioned, VersionSelect } from "./versions.tsx";

interface Header {
  description: string;
  badges?: ComponentChildren;
  facts: readonly Fact[];
  actions: ComponentChildren;
  tabs: readonly { id: string; label: string; count?: number | undefined }[];
}

interface RegistryDetailProps<T> {
  itemKey: AiKey;
  list: { page: PageName; label: string };
  detailPage: PageName;
  notFoundTitle: string;
  query: Query<T>;
  tab: string;
  header: (item: T) => Header;
  children: (item: T) => ComponentChildren;
}

export function RegistryDetail<T extends Versioned & { version: string; isLatest: boolean }>(
  props: RegistryDetailProps<T>,
): JSX.Element {
  const { itemKey, list, query } = props;
  const { namespace, name } = itemKey;
  const version = queryParam("version");
  // Keep the header, and the focus in its selector, while another version loads.
  const last = useRef<T | undefined>(undefined);
  const item = (last.current = query.data ?? last.current);
  const frame = { title: name, breadcrumb: [{ label: list.label, to: listHref(list.page) }], class: "registry-detail" };
  if (isNotFound(query.error)) {
    const values = { namespace: namespaceTitle(namespace), name, version };
    return (
      <Page {...frame}>
        <EmptyState
          icon="search"
          title={version === "" ? props.notFoundTitle : t("aiVersionNotFound")}
          text={t(version === "" ? "aiNotFoundText" : "aiVersionNotFoundText", values)}
        >
          {version !== "" && (
            <a class="button" href={href(props.detailPage, { name })}>
              {t("aiOpenLatest")}
            </a>
          )}
        </EmptyState>
      </Page>
    );
  }
  if (isPermissionDenied(query.error)) {
    return (
      <Page {...frame}>
        <ErrorState error={query.error} onRetry={query.refetch} />
      </Page>
    );
  }
  const content = <LoadState query={query}>{props.children}</LoadState>;
  if (item === undefined) return <Page {...frame}>{content}</Page>;
  const { description, badges, facts, actions, tabs } = props.header(item);
  return (
    <Page
      {...frame}
      badges={
        <>
          {item.isLatest ? <Badge tone="good">{t("aiLatest")}</Badge> : <Badge>{t("aiNotLatest")}</Badge>}
          {badges}
        </>
      }
      description={
        <>
          {description !== "" && (
            // oxlint-disable-next-line jsx-a11y/no-noninteractive-tabindex -- A long text scrolls.
            <p class="user-text" tabIndex={0}>
              {description}
            </p>
          )}
          <Facts facts={[namespaceFact(namespace), ...facts]} isInline />
        </>
      }
      actions={
        <>
          <VersionSelect
            label={t("aiVersion")}
            versions={item.versions}
            value={version || item.version}
            onChange={(other) => updateQuery({ version: other })}
          />
          {actions}
        </>
      }
      tabs={<Tabs tabs={tabs} current={props.tab} keep={{ name, version }} />}
    >
      {content}
    </Page>
  );
}
