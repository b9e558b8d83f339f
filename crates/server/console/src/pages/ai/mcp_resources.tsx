// The resources and resource templates of an MCP server version.

import type { JSX } from "preact";

import type { McpSpecification } from "../../api/mcp.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { EmptyState } from "../../components/states.tsx";
import { t } from "../../i18n.ts";
import { asObjects, asText, isObject, type JsonObject } from "../../json.ts";
import { Revealable } from "./revealable.tsx";

const MAX_ROWS = 1000;

export const listResources = ({ resources }: McpSpecification): JsonObject[] => [
  ...asObjects(resources?.["resources"]),
  ...asObjects(resources?.["resourceTemplates"]),
];

function ResourceTable({ rows }: { rows: JsonObject[] }): JSX.Element {
  return (
    <table class="wrapping">
      <thead>
        <tr>
          <th>{t("name")}</th>
          <th>URI</th>
          <th>{t("mcpMimeType")}</th>
          <th>{t("description")}</th>
        </tr>
      </thead>
      <tbody>
        {rows.map(({ name, uri, uriTemplate, mimeType, description }, at) => (
          // oxlint-disable-next-line react/no-array-index-key -- stateless, and no field is unique
          <tr key={at}>
            <td>
              <span class="row-name">{asText(name)}</span>
              {uriTemplate !== undefined && <Badge>{t("mcpTemplate")}</Badge>}
            </td>
            <td class="mono">{asText(uri ?? uriTemplate)}</td>
            <td class="muted">{asText(mimeType)}</td>
            <td class="grow user-text">{asText(description)}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

export function Resources({ specification }: { specification: McpSpecification }): JSX.Element {
  const all = listResources(specification);
  if (all.length === 0) {
    return isObject(specification.resources?.["encryptData"]) ? (
      <EmptyState icon="lock" text={t("mcpResourcesEncrypted")} />
    ) : (
      <EmptyState icon="config" title={t("mcpNoResources")} text={t("mcpNoResourcesHint")} />
    );
  }
  return (
    <>
      {all.length > MAX_ROWS && <Alert>{t("firstOnes", { n: MAX_ROWS })}</Alert>}
      <Revealable value={all.slice(0, MAX_ROWS)}>{(rows) => <ResourceTable rows={rows} />}</Revealable>
    </>
  );
}
