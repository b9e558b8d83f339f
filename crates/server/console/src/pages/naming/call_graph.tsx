// A small graph of a service between its callers and its dependencies.

import type { JSX } from "preact";

import type { CallersReport, Dependency } from "../../api/usage.ts";
import { applicationHref } from "../../components/application.tsx";
import { t } from "../../i18n.ts";
import { href } from "../../router.ts";
import { STATUS_TONES } from "./status.tsx";

/** Maximum number of nodes on each side. The tables list the rest. */
const MAX_NODES = 6;
/** An edge is dashed if its last lookup is older than this. */
const ACTIVE_MS = 5 * 60_000;

interface GraphNode {
  label: string;
  lastSeen: number;
  to?: string;
  isFailing?: boolean;
}

export const dependencyHref = ({ namespace, group, name }: Dependency): string =>
  href("service", { ns: namespace, group, name, tab: "subscribers" });
export const dependencyTone = ({ status }: Dependency) => (status === null ? "bad" : STATUS_TONES[status]);

const isPast = (node: GraphNode): boolean => Date.now() - node.lastSeen > ACTIVE_MS;
const activeFirst = (a: GraphNode, b: GraphNode): number => Number(isPast(a)) - Number(isPast(b));

function limited(nodes: GraphNode[]): GraphNode[] {
  if (nodes.length <= MAX_NODES) return nodes;
  const rest = nodes.slice(MAX_NODES - 1);
  const lastSeen = Math.max(...rest.map((it) => it.lastSeen));
  return [...nodes.slice(0, MAX_NODES - 1), { label: t("usageMore", { n: rest.length }), lastSeen }];
}

/** One column of nodes, and their edges to the service. */
function Side({ nodes, isOutgoing }: { nodes: GraphNode[]; isOutgoing: boolean }): JSX.Element {
  const edge = (node: GraphNode, index: number) => {
    const own = (100 * (index + 0.5)) / nodes.length;
    const [from, to] = isOutgoing ? [50, own] : [own, 50];
    const dashes = isPast(node) ? "4" : undefined;
    return <path key={index} d={`M0 ${from}C50 ${from} 50 ${to} 100 ${to}`} stroke-dasharray={dashes} />;
  };
  return (
    <div class={isOutgoing ? "side outgoing" : "side"}>
      {nodes.length === 0 && <span class="muted">{t("usageNotRecorded")}</span>}
      {nodes.map(({ label, to, isFailing }) => (
        <span key={to ?? label} class={isFailing ? "vertex error" : "vertex"} title={label}>
          {to === undefined ? label : <a href={to}>{label}</a>}
        </span>
      ))}
      <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
        {nodes.map(edge)}
      </svg>
    </div>
  );
}

export function CallGraph({ name, report }: { name: string; report: CallersReport }): JSX.Element {
  const callers = report.applications
    .map((it) => ({ label: it.name || t("usageUnnamed"), lastSeen: it.lastSeen, to: applicationHref(it.name) }))
    .toSorted((a, b) => activeFirst(a, b) || a.label.localeCompare(b.label));
  const dependencies = report.dependencies
    .map((it) => ({ ...it, label: it.name, to: dependencyHref(it), isFailing: dependencyTone(it) === "bad" }))
    .toSorted((a, b) => activeFirst(a, b) || Number(b.isFailing) - Number(a.isFailing));
  return (
    <figure class="call-graph" aria-label={t("usageGraph")}>
      <small class="muted">{t("usageCalledBy")} →</small>
      <span />
      <small class="muted">→ {t("usageDependsOn")}</small>
      <Side nodes={limited(callers)} isOutgoing={false} />
      <strong class="vertex" title={name}>
        {name}
      </strong>
      <Side nodes={limited(dependencies)} isOutgoing />
    </figure>
  );
}
