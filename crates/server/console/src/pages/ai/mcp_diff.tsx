// Compares the tools of two versions of an MCP server, and marks the breaking changes.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import {
  diffMcpTools,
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
import { EmptyState } from "../../components/states.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { href, queryParam, updateQuery } from "../../router.ts";
import { hideInText } from "./credentials.ts";
import { useIndexEvents } from "./registry_list.tsx";
import { VersionSelect } from "./versions.tsx";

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
  const values = (
    <div class="changed-values user-text">
      {before !== null && <del>{hideInText(before)}</del>}
      {after !== null && <ins>{hideInText(after)}</ins>}
    </div>
  );
  return part === "tool" && HIDDEN_KEYWORDS.test(keyword) ? <Hidden>{values}</Hidden> : values;
}

function Hidden({ children }: { children: JSX.Element }): JSX.Element {
  const [isRevealed, setRevealed] = useState(false);
  return (
    <details class="disclosure" onToggle={(event) => setRevealed(event.currentTarget.open)}>
      <summary class="link">{t("reveal")}</summary>
      {isRevealed && children}
    </details>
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

interface DiffProps {
  server: McpServer;
  from: string;
  to: string;
}

function useDiff({ server, from, to }: DiffProps) {
  const query = useQuery((signal) => diffMcpTools(server, from, to, signal), [from, to]);
  useIndexEvents(MCP_INDEX_GROUP, query.refetch);
  return query;
}

function Diff(props: DiffProps): JSX.Element {
  const { from, to } = props;
  return (
    <LoadState query={useDiff(props)}>
      {({ impact, tools }) => {
        if (tools.length === 0) {
          return <EmptyState icon="success" title={t("noDifferences")} text={t("mcpSameTools", { from, to })} />;
        }
        const count = (status: ToolDiff["status"]) => tools.filter((it) => it.status === status).length;
        const counts = { added: count("added"), removed: count("removed"), changed: count("changed") };
        return (
          <>
            <Alert tone={TONES[impact]} title={t(`mcpVerdict_${impact}`, { from, to })}>
              {t("mcpDiffCounts", counts)}
            </Alert>
            {ORDER.flatMap((level) => tools.filter((it) => it.impact === level)).map((tool) => (
              <ToolChanges key={tool.name} tool={tool} />
            ))}
          </>
        );
      }}
    </LoadState>
  );
}

/** Returns the version released before `version`, if there is one. */
export const previousVersion = ({ versions }: McpServer, version: string): string | undefined =>
  versions[versions.findIndex((it) => it.version === version) + 1]?.version;

export const compareHref = (name: string, from: string, to: string): string =>
  href("mcp-server", { name, version: queryParam("version"), tab: "compare", from, to });

export function Compare({ server }: { server: McpServer }): JSX.Element {
  const { versions } = server;
  const selected = (name: string) => versions.find((it) => it.version === queryParam(name))?.version;
  const [newer = server.version] = previousVersion(server, server.version) ? [] : [versions.at(-2)?.version];
  const to = selected("to") ?? newer;
  const from = selected("from") ?? previousVersion(server, to) ?? to;
  if (versions.length < 2)
    return <EmptyState icon="compare" title={t("mcpOneVersion")} text={t("mcpOneVersionHint")} />;
  return (
    <>
      <div class="toolbar">
        <VersionSelect
          label={t("mcpFrom")}
          versions={versions}
          value={from}
          onChange={(it) => updateQuery({ from: it, to })}
        />
        <VersionSelect
          label={t("mcpTo")}
          versions={versions}
          value={to}
          onChange={(it) => updateQuery({ from, to: it })}
        />
        <button type="button" class="button" onClick={() => updateQuery({ from: to, to: from })}>
          {t("compareSwap")}
        </button>
      </div>
      <Diff server={server} from={from} to={to} />
    </>
  );
}

/** Warns if replacing one version with another can break clients. */
export function ImpactWarning(props: DiffProps): JSX.Element {
  const { server, from, to } = props;
  return (
    <LoadState query={useDiff(props)}>
      {({ impact }) => (
        <Alert tone={TONES[impact]}>
          {t(`mcpVerdict_${impact}`, { from, to })} {/* A new tab keeps the dialog open. */}
          <a href={compareHref(server.name, from, to)} target="_blank" rel="noopener">
            {t("mcpViewChanges")}
          </a>
        </Alert>
      )}
    </LoadState>
  );
}
