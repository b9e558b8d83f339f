// Compares two versions of an MCP server, and marks the breaking changes of its tools.

import type { JSX } from "preact";

import {
  diffMcpTools,
  getMcpServer,
  hasOwnService,
  type Impact,
  MCP_INDEX_GROUP,
  type McpServer,
  type ToolChange,
  type ToolDiff,
} from "../../api/mcp.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card } from "../../components/page.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { asObject, type JsonObject, omit } from "../../json.ts";
import { ChangedValues, compareHref, diffFields, FieldChanges, NoDifferences, type VersionPair } from "./compare.tsx";
import { hideInText } from "./credentials.ts";
import { useIndexEvents } from "./registry_list.tsx";

const TONES = { breaking: "bad", unknown: "warn", compatible: "good" } as const;
const ORDER: readonly Impact[] = ["breaking", "unknown", "compatible"];

const KINDS = [
  "tool_disabled",
  "tool_enabled",
  "description_changed",
  "annotation_changed",
  "property_added",
  "property_removed",
  "required_added",
  "required_removed",
  "type_changed",
  "enum_changed",
  "constraint_changed",
  "variant_added",
  "variant_removed",
  "schema_added",
  "schema_removed",
  "unclassified",
  "limit_reached",
] as const;

/** Translates a change. A newer node can report a kind that this console does not know. */
function describe({ kind, keyword, message }: ToolChange): string {
  const known = KINDS.find((it) => it === kind);
  return known === undefined ? message : t(`mcpChange_${known}`, { keyword });
}

function ImpactBadge({ impact }: { impact: Impact }): JSX.Element {
  return <Badge tone={TONES[impact]}>{t(`mcpImpact_${impact}`)}</Badge>;
}

/** Gateway templates can contain credentials, and a shortened value cannot be parsed to find them. */
const HIDDEN_KEYWORDS = /templates|invokeContext|securitySchemes/;

function Values({ change: { before, after, keyword, part } }: { change: ToolChange }): JSX.Element {
  return (
    <ChangedValues
      before={before === null ? undefined : hideInText(before)}
      after={after === null ? undefined : hideInText(after)}
      isSecret={part === "tool" && HIDDEN_KEYWORDS.test(keyword)}
    />
  );
}

function ToolChanges({ tool }: { tool: ToolDiff }): JSX.Element {
  return (
    <Card title={tool.name} actions={<ImpactBadge impact={tool.impact} />} isFlush>
      {tool.changes.length === 0 ? (
        <p class="card-note">{t(`mcpToolStatus_${tool.status}`)}</p>
      ) : (
        <table class="tool-changes">
          <tbody>
            {tool.changes.map((it, at) => (
              // oxlint-disable-next-line react/no-array-index-key -- stateless, and no field is unique
              <tr key={at}>
                <td>
                  <span class="muted">{t(`mcpPart_${it.part}`)}</span> <code>{it.path}</code>
                </td>
                <td>{describe(it)}</td>
                <td>{(it.before !== null || it.after !== null) && <Values change={it} />}</td>
                <td class="actions">
                  <ImpactBadge impact={it.impact} />
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </Card>
  );
}

interface DiffProps extends VersionPair {
  server: McpServer;
}

/** Returns everything that a version stores, except its tools and the names that contain the version. */
function comparedFields(version: McpServer): JsonObject {
  const { server, resources } = version.specification;
  const remote = asObject(server["remoteServerConfig"]);
  const serviceRef = omit(asObject(remote["serviceRef"]), ["serviceName"]);
  const fixed = version.fixedAddresses.map((it) => `${it.address}:${it.port}`);
  return {
    ...server,
    ...(hasOwnService(version) && { remoteServerConfig: { ...remote, serviceRef } }),
    ...(fixed.length > 0 && { fixedAddresses: fixed }),
    resourceSpec: resources,
  };
}

async function diffVersions({ server, from, to }: DiffProps, signal: AbortSignal) {
  const read = async (version: string) => comparedFields(await getMcpServer(server, version, { signal }));
  const [diff, before, after] = await Promise.all([diffMcpTools(server, from, to, signal), read(from), read(to)]);
  return { ...diff, fields: diffFields(before, after) };
}

export function McpDiff(props: DiffProps): JSX.Element {
  const { from, to } = props;
  const query = useQuery((signal) => diffVersions(props, signal), [from, to]);
  useIndexEvents(MCP_INDEX_GROUP, query.refetch);
  return (
    <LoadState query={query}>
      {({ impact, tools, fields }) => {
        if (tools.length + fields.length === 0) return <NoDifferences />;
        const count = (status: ToolDiff["status"]) => tools.filter((it) => it.status === status).length;
        const counts = { added: count("added"), removed: count("removed"), changed: count("changed") };
        return (
          <>
            {tools.length > 0 && (
              <Alert tone={TONES[impact]} title={t(`mcpVerdict_${impact}`, { from, to })}>
                {t("mcpDiffCounts", counts)}
              </Alert>
            )}
            <FieldChanges changes={fields} />
            {ORDER.flatMap((level) => tools.filter((it) => it.impact === level)).map((tool) => (
              <ToolChanges key={tool.name} tool={tool} />
            ))}
          </>
        );
      }}
    </LoadState>
  );
}

/** Warns if replacing one version with another can break clients. */
export function ImpactWarning({ server, from, to }: DiffProps): JSX.Element {
  const query = useQuery((signal) => diffMcpTools(server, from, to, signal), [from, to]);
  useIndexEvents(MCP_INDEX_GROUP, query.refetch);
  return (
    <LoadState query={query}>
      {({ impact }) => (
        <Alert tone={TONES[impact]}>
          {t(`mcpVerdict_${impact}`, { from, to })} {/* A new tab keeps the dialog open. */}
          <a href={compareHref("mcp-server", server.name, { from, to })} target="_blank" rel="noopener">
            {t("mcpViewChanges")}
          </a>
        </Alert>
      )}
    </LoadState>
  );
}
