// The endpoints of an MCP server version, and the configuration for its clients.

import type { JSX } from "preact";

import type { McpServer } from "../../api/mcp.ts";
import { Badge, Status } from "../../components/badge.tsx";
import { Snippet } from "../../components/copy.tsx";
import { Card } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { t } from "../../i18n.ts";
import { asObject, asText, formatJson } from "../../json.ts";
import { can } from "../../permissions.ts";
import { href } from "../../router.ts";
import { clientConfig, endpointHeaders, endpointUrl } from "./client_config.ts";
import { Revealable } from "./revealable.tsx";

interface EndpointRow {
  role: "frontend" | "backend";
  url: string;
  isChecked: boolean;
  headers: Record<string, string>;
}

function EndpointTable({ rows }: { rows: EndpointRow[] }): JSX.Element {
  if (rows.length === 0) return <EmptyState title={t("aiNoEndpoints")} text={t("mcpNoEndpointsHint")} />;
  const hasHeaders = rows.some((it) => Object.keys(it.headers).length > 0);
  return (
    <table class="wrapping">
      <thead>
        <tr>
          <th>URL</th>
          <th>{t("mcpType")}</th>
          <th>{t("state")}</th>
          {hasHeaders && <th>{t("mcpHeaders")}</th>}
        </tr>
      </thead>
      <tbody>
        {rows.map(({ role, url, isChecked, headers }, at) => (
          // oxlint-disable-next-line react/no-array-index-key -- stateless, and no field is unique
          <tr key={at}>
            <td class="grow mono">{url}</td>
            <td>
              <Badge>{t(`mcpRole_${role}`)}</Badge>
            </td>
            <td class="nowrap">
              {isChecked ? (
                <Status tone="good">{t("healthy")}</Status>
              ) : (
                <Status title={t("aiNotCheckedHint")}>{t("instanceNotChecked")}</Status>
              )}
            </td>
            {hasHeaders && (
              <td>
                {Object.entries(headers).map(([name, value]) => (
                  <span key={name} class="tag">{`${name}: ${value}`}</span>
                ))}
              </td>
            )}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

/** Names the service that provides the backend endpoints, with a link if the user can read services. */
function ServiceReference({ server }: { server: McpServer }): JSX.Element | null {
  const reference = asObject(asObject(server.specification.server["remoteServerConfig"])["serviceRef"]);
  const [group, name] = [asText(reference["groupName"]), asText(reference["serviceName"])];
  if (name === "") return null;
  const label = `${group}@@${name}`;
  return (
    <>
      {t("service")}{" "}
      {can("r", { namespace: server.namespace, kind: "services" }) ? (
        <a class="link mono" href={href("service", { group, name })}>
          {label}
        </a>
      ) : (
        <code>{label}</code>
      )}
    </>
  );
}

export function Connection({ server }: { server: McpServer }): JSX.Element {
  const rows = (["frontend", "backend"] as const).flatMap((role) =>
    server[`${role}s`].map((it) => ({
      role,
      url: endpointUrl(it),
      isChecked: it.isChecked,
      headers: endpointHeaders(it),
    })),
  );
  const isLocal = server.specification.server["protocol"] === "stdio";
  return (
    <Revealable value={{ rows, config: clientConfig(server) }}>
      {(shown) => (
        <>
          {(!isLocal || rows.length > 0) && (
            <Card title={t("endpoints")} description={<ServiceReference server={server} />} isFlush>
              <EndpointTable rows={shown.rows} />
            </Card>
          )}
          <Card
            title={t("mcpClientConfig")}
            description={t(isLocal ? "mcpClientConfigLocal" : "mcpClientConfigRemote")}
          >
            {typeof shown.config === "string" ? (
              <p class="muted">{t(`mcpNoConfig_${shown.config}`)}</p>
            ) : (
              <Snippet label="mcp.json" text={formatJson(shown.config)} />
            )}
          </Card>
        </>
      )}
    </Revealable>
  );
}
