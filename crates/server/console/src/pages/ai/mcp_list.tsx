// The MCP servers of a namespace.

import type { JSX } from "preact";

import { findMcpServers, MCP_INDEX_GROUP, type McpSummary } from "../../api/mcp.ts";
import { Status } from "../../components/badge.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { formatNumber, t } from "../../i18n.ts";
import { href, namespace } from "../../router.ts";
import { McpFormDialog } from "./mcp_form.tsx";
import { RegistryList } from "./registry_list.tsx";

function cells(row: McpSummary): JSX.Element[] {
  return [
    <a key="name" href={href("mcp-server", { name: row.name })}>
      {row.name}
    </a>,
    <span key="description" class="muted">
      {row.description}
    </span>,
    <span key="version">{row.version}</span>,
    <span key="versions">{formatNumber(row.versionCount)}</span>,
    <span key="protocol">{row.protocol}</span>,
    <Status key="status" tone={row.isEnabled ? "good" : "neutral"}>
      {t(row.isEnabled ? "mcpEnabled" : "mcpDisabled")}
    </Status>,
  ];
}

export function McpServersPage(): JSX.Element {
  return (
    <RegistryList
      title={t("navMcpServers")}
      description={t("mcpIntro")}
      icon="tool"
      indexGroup={MCP_INDEX_GROUP}
      columns={[t("name"), t("description"), t("aiLatestVersion"), t("aiVersionCount"), t("aiProtocol"), t("state")]}
      find={findMcpServers}
      row={cells}
      countLabel={(n) => t(n === 1 ? "mcpOneServer" : "mcpServerCount", { n })}
      empty={{ title: t("mcpNone", { namespace: namespaceName(namespace.value) }), text: t("mcpNoneHint") }}
      createLabel={t("mcpCreate")}
      CreateDialog={McpFormDialog}
    />
  );
}
