// Replaces a page that the user cannot open, or whose namespace does not exist, with the reason.

import type { ComponentChildren, JSX } from "preact";
import { useEffect } from "preact/hooks";

import { getCounts } from "../api/server.ts";
import { useQuery, useServerEvents } from "../hooks/query.ts";
import { t } from "../i18n.ts";
import { type NavigationEntry, navigationEntry } from "../navigation.ts";
import { can, canAnywhere, listAction, me } from "../permissions.ts";
import { href, namespace, page, PUBLIC, queryParam, updateQuery } from "../router.ts";
import { namespaceIdHint, NamespaceLabel, namespaceName } from "./namespace.tsx";
import { Page } from "./page.tsx";
import { EmptyState, Loading, PermissionDenied } from "./states.tsx";

const MAX_SUGGESTIONS = 6;
const ITEM_PAGES = new Set(["config", "service", "mcp-server", "agent", "rollout", "policy", "restore"]);

const isReadable = (id: string, entry?: NavigationEntry): boolean =>
  can(entry?.action ?? listAction(entry?.kind), { namespace: id, kind: entry?.kind }) ||
  // A rollout can also change an MCP server or an agent.
  (entry?.page === "rollouts" && can("r", { namespace: id, kind: "ai" }));

const readableNamespaces = (entry?: NavigationEntry): string[] =>
  Object.keys(me.value?.namespaces ?? {}).filter((id) => isReadable(id, entry));

/** Links to the same page in the namespaces that the user can read. */
function Suggestions({ entry }: { entry: NavigationEntry }): JSX.Element {
  return (
    <>
      {readableNamespaces(entry)
        .slice(0, MAX_SUGGESTIONS)
        .map((id) => (
          <a key={id} class="button" href={href(entry.page, { ns: id })}>
            <NamespaceLabel id={id} />
          </a>
        ))}
    </>
  );
}

/** Handles a namespace that `me` does not list. It can be newer than that list, or contain only services. */
function UnlistedNamespace({ entry, children }: { entry: NavigationEntry; children: ComponentChildren }): JSX.Element {
  const id = namespace.value;
  const counts = useQuery(getCounts, [id]);
  const exists = counts.data?.namespaces.some((it) => it.id === id) ?? false;
  useServerEvents(counts.refetch, ({ services }) => !exists && services.some((it) => it.namespace === id));
  if (exists) return <>{children}</>;
  if (counts.data === undefined && counts.error === undefined) return <Loading />;
  const seesAll = me.value?.isAdmin === true || me.value?.mode !== "enforce";
  return (
    <Page title={t(entry.label)}>
      <EmptyState
        icon="namespace"
        role="alert"
        title={t("namespaceNotFound")}
        text={namespaceIdHint(id) ?? t(seesAll ? "namespaceNotFoundText" : "namespaceNotVisibleText", { id })}
      >
        <Suggestions entry={entry} />
      </EmptyState>
    </Page>
  );
}

export function PageGuard({ children }: { children: ComponentChildren }): JSX.Element {
  const entry = navigationEntry(page.value);
  const id = namespace.value;
  // A URL without a namespace opens a readable one, unless it names an item of the public namespace.
  const namesItem = ITEM_PAGES.has(page.value ?? "");
  const needsLanding = queryParam("ns") === "" && !namesItem && !isReadable(PUBLIC);
  const landing = needsLanding ? (readableNamespaces(entry)[0] ?? readableNamespaces()[0]) : undefined;
  useEffect(() => {
    if (landing !== undefined) updateQuery({ ns: landing });
  }, [landing]);
  if (landing !== undefined) return <Loading />;
  if (entry === undefined || me.value === undefined) return <>{children}</>;
  const { kind } = entry;
  if (kind !== undefined && id !== PUBLIC && !Object.hasOwn(me.value.namespaces, id)) {
    // History outlives a deleted namespace.
    return queryParam("tab") === "history" ? (
      <>{children}</>
    ) : (
      <UnlistedNamespace entry={entry}>{children}</UnlistedNamespace>
    );
  }
  if (entry.isAllowed() && (kind === undefined || isReadable(id, entry))) return <>{children}</>;
  const text =
    kind === undefined
      ? t("permissionDeniedText")
      : canAnywhere("m")
        ? t(`cannotRead_${kind}`, { name: namespaceName(id) })
        : t("noRolesText");
  return (
    <Page title={t(entry.label)}>
      <PermissionDenied text={text}>{kind !== undefined && <Suggestions entry={entry} />}</PermissionDenied>
    </Page>
  );
}
