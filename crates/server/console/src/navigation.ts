// The entries of the sidebar, and the permission that each one requires.

import type { IconName } from "./components/icon.tsx";
import type { MessageKey } from "./i18n.ts";
import { type Action, type Area, can, canAnywhere, hasAiRegistry, me, type ResourceKind } from "./permissions.ts";
import type { PageName } from "./router.ts";

export interface NavigationEntry {
  page: PageName;
  label: MessageKey;
  icon: IconName;
  /** Detail pages that belong to this entry. */
  subpages?: readonly PageName[];
  /** The kind of resource that the page shows from the current namespace. */
  kind?: ResourceKind;
  /** The action that the page needs on that kind, if listing it is not enough. */
  action?: Action;
  isAllowed: () => boolean;
}

interface NavigationGroup {
  label?: MessageKey;
  entries: readonly NavigationEntry[];
}

const always = (): boolean => true;
const readsConfigs = (): boolean => canAnywhere("r", "configs");
const listsConfigs = (): boolean => canAnywhere("m", "configs");
export const readsAiRegistry = (): boolean => hasAiRegistry() && canAnywhere("r", "ai");
const readsArea = (area: Area) => (): boolean => can("r", { area });

export const NAVIGATION: readonly NavigationGroup[] = [
  {
    entries: [
      { page: "overview", label: "navOverview", icon: "overview", isAllowed: always },
      {
        page: "clients",
        label: "navClients",
        icon: "listeners",
        subpages: ["client"],
        isAllowed: () => readsConfigs() || canAnywhere("r", "services"),
      },
    ],
  },
  {
    label: "navGroupConfig",
    entries: [
      {
        page: "configs",
        label: "navConfigs",
        icon: "config",
        subpages: ["config", "new"],
        kind: "configs",
        isAllowed: listsConfigs,
      },
      {
        page: "rollouts",
        label: "navRollouts",
        icon: "rollout",
        subpages: ["rollout"],
        kind: "configs",
        isAllowed: () => listsConfigs() || readsAiRegistry(),
      },
      { page: "gray", label: "navGray", icon: "gray", kind: "configs", isAllowed: listsConfigs },
      { page: "changes", label: "navChanges", icon: "history", kind: "configs", isAllowed: listsConfigs },
      { page: "compare", label: "navCompare", icon: "compare", kind: "configs", action: "r", isAllowed: readsConfigs },
    ],
  },
  {
    label: "navGroupDiscovery",
    entries: [
      {
        page: "services",
        label: "navServices",
        icon: "service",
        subpages: ["service"],
        kind: "services",
        isAllowed: () => canAnywhere("r", "services"),
      },
      { page: "locks", label: "navLocks", icon: "lock", isAllowed: () => me.value?.locks.includes("r") ?? true },
    ],
  },
  {
    label: "navGroupAi",
    entries: [
      {
        page: "mcp-servers",
        label: "navMcpServers",
        icon: "tool",
        subpages: ["mcp-server"],
        kind: "ai",
        isAllowed: readsAiRegistry,
      },
      {
        page: "agents",
        label: "navAgents",
        icon: "agent",
        subpages: ["agent"],
        kind: "ai",
        isAllowed: readsAiRegistry,
      },
    ],
  },
  {
    label: "navGroupOperations",
    entries: [
      {
        page: "namespaces",
        label: "navNamespaces",
        icon: "namespace",
        subpages: ["policy", "restore"],
        isAllowed: () => canAnywhere("m") || can("w", { area: "namespaces" }),
      },
      { page: "cluster", label: "navCluster", icon: "cluster", isAllowed: readsArea("members") },
      { page: "backup", label: "navBackup", icon: "backup", isAllowed: readsArea("backup") },
      { page: "integrations", label: "navIntegrations", icon: "webhook", isAllowed: readsArea("integrations") },
    ],
  },
  {
    label: "navGroupSecurity",
    entries: [
      { page: "access", label: "navAccess", icon: "users", isAllowed: readsArea("access") },
      { page: "tokens", label: "navTokens", icon: "key", isAllowed: readsArea("access") },
      { page: "audit", label: "navAudit", icon: "audit", isAllowed: readsArea("audit") },
    ],
  },
];

/** Returns the sidebar entry that a page belongs to. The pages of a disabled feature have none. */
export function navigationEntry(page: PageName | undefined): NavigationEntry | undefined {
  if (page === undefined) return undefined;
  const entries = NAVIGATION.flatMap((it) => it.entries).filter((it) => it.kind !== "ai" || hasAiRegistry());
  return entries.find((it) => it.page === page || it.subpages?.includes(page));
}
