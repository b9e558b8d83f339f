// The configs, services and dependencies of an application, with the state of each in its clients.

import type { JSX } from "preact";

import { type Client, type ClientItem, type Finding, isRevocation } from "../../api/clients.ts";
import { AddressLink } from "../../components/application.tsx";
import { Status, type Tone } from "../../components/badge.tsx";
import { NamespaceLabel } from "../../components/namespace.tsx";
import { Card } from "../../components/page.tsx";
import { Table } from "../../components/table.tsx";
import { formatRelativeTime, t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { href } from "../../router.ts";
import { itemHref, SuggestionLink } from "./closest_match.tsx";
import { findingCause, findingNextStep, fullName } from "./findings.ts";
import { HOLDING_TONES, holdingText, needsAttention } from "./holding.ts";

const SECTIONS = ["navConfigs", "clientRegistrations", "clientDependencies", "clientOtherItems"] as const;
const MAX_ADDRESSES = 3;

type Use = ClientItem & { client: Client };

function sectionOf({ kind, relation, isRoutine, status }: ClientItem): (typeof SECTIONS)[number] {
  if ((isRoutine && status === "absent") || kind === "lock" || kind === "ai") return "clientOtherItems";
  if (kind === "config") return "navConfigs";
  return relation === "registers" || relation === "writes" ? "clientRegistrations" : "clientDependencies";
}

export function FindingText({ finding }: { finding: Finding }): JSX.Element {
  return (
    <div>
      <Status tone={finding.kind === "down" || isRevocation(finding) ? "bad" : "warn"}>{findingCause(finding)}</Status>
      <p class="cell-note">
        {findingNextStep(finding)}{" "}
        {finding.kind === "missing" && finding.suggestion && (
          <a class="link" href={itemHref(finding.suggestion.item)}>
            {t("goTo", { name: finding.suggestion.item.name })}
          </a>
        )}
        {finding.kind === "denied" && !finding.rejection && finding.user !== "" && can("r", { area: "access" }) && (
          <a class="link" href={href("access", { tab: "mode", q: finding.resource })}>
            {t("clientViewDenial")}
          </a>
        )}
      </p>
    </div>
  );
}

/** Returns whether the client lost the item with its credential. Another of its processes may still be connected. */
const isRevoked = ({ client, status }: Use): boolean =>
  isRevocation(client.end) || (status === "denied" && client.findings.some(isRevocation));

function relationText(use: Use): string {
  if (isRevoked(use)) return t("clientRevoked");
  if (use.client.end) return t("itemEnded");
  return t(use.kind === "config" && use.relation === "reads" ? "notListening" : `itemUse_${use.relation}`);
}

/** Describes what a client holds and how it uses the item. */
function factsOf(use: Use): string {
  const { status, state, revision, currentRevision, isDeleted, isRoutine, finding } = use;
  const revisions = { revision: String(revision), current: String(currentRevision) };
  const isStatusOutdated = status === "outdated" || status === "updating";
  const hasSuccessor = state === "outdated" && currentRevision !== undefined;
  const facts = [
    status !== "ok" && !finding && t(isDeleted ? "operation_deleted" : `itemStatus_${status}`),
    !isStatusOutdated && holdingText(use),
    revision !== undefined && t(hasSuccessor ? "itemBehind" : "serviceEventRevision", revisions),
    isRoutine && t("itemRoutine"),
    relationText(use),
  ];
  return facts.filter(Boolean).join(" · ");
}

function toneOf(use: Use): Tone {
  const { client, status, state, revision } = use;
  if (isRevoked(use)) return "bad";
  if (state === "outdated") return HOLDING_TONES[state];
  if (client.end || status !== "ok") return "neutral";
  if (state !== undefined) return HOLDING_TONES[state];
  // Only the server can tell that a revision is current.
  return revision === undefined ? "good" : "neutral";
}

/** One state of an item, and the clients that are in it. `total` counts the running clients. */
function Row({ uses, total }: { uses: Use[]; total: number }): JSX.Element | null {
  const [use] = uses;
  if (use === undefined) return null;
  const { kind, name, status, finding, suggestion, isDeleted } = use;
  const hasPage = (kind === "config" || kind === "service") && (isDeleted || !["missing", "absent"].includes(status));
  const lastReadMs = Math.max(...uses.map((it) => it.lastReadMs ?? 0));
  const past = kind === "config" ? "history" : "events";
  return (
    <tr>
      <td class="mono">
        {hasPage ? (
          <a class="link" href={itemHref(use, { tab: finding || isDeleted ? past : "" })}>
            {name}
          </a>
        ) : (
          name
        )}
      </td>
      <td class="muted">
        <NamespaceLabel id={use.namespace} /> · {kind === "lock" || kind === "ai" ? t(`itemKind_${kind}`) : use.group}
      </td>
      <td class="grow">
        {finding ? <FindingText finding={finding} /> : <Status tone={toneOf(use)}>{factsOf(use)}</Status>}
        <small class="cell-note">
          {finding ? use.revision && factsOf(use) : suggestion && <SuggestionLink suggestion={suggestion} />}
        </small>
        {lastReadMs > 0 && (
          <small class="cell-note">{t("usageReadAt", { time: formatRelativeTime(lastReadMs) })}</small>
        )}
      </td>
      <td data-label={t("navClients")}>
        {use.client.end ? uses.length : t("countOf", { n: uses.length, all: total })}
        {(use.client.end || uses.length < total) &&
          uses.length <= MAX_ADDRESSES &&
          uses.map(({ client }) => (
            <small key={client.id} class="cell-note">
              <AddressLink {...client} />
            </small>
          ))}
      </td>
    </tr>
  );
}

/** Returns whether a use is a registration without a problem, which the Services card covers. */
const isPlainRegistration = ({ relation, status, finding }: Use): boolean =>
  relation === "registers" && status === "ok" && !finding;

const rank = (use: Use): number => (use.finding ? 0 : needsAttention(use) ? 1 : 2);

export function ItemCards({ clients }: { clients: Client[] }): JSX.Element {
  const uses = clients.flatMap((client) => (client.items ?? []).map((item): Use => Object.assign({ client }, item)));
  uses.sort((a, b) => rank(a) - rank(b) || fullName(a).localeCompare(fullName(b)));
  // An ended process matters only where it differs from the running ones.
  const version = (it: Use) => JSON.stringify([sectionOf(it), fullName(it), it.revision]);
  const running = new Set(uses.filter((it) => !it.client.end).map(version));
  const shown = uses.filter((it) => !it.client.end || it.finding || !running.has(version(it)));
  const sections = Map.groupBy(
    shown.filter((it) => !isPlainRegistration(it)),
    sectionOf,
  );
  const total = clients.filter((it) => !it.end).length;
  const rows = (all: Use[] = []) =>
    [...Map.groupBy(all, (it) => JSON.stringify([it.kind, fullName(it), factsOf(it), it.finding]))].map(
      ([key, alike]) => <Row key={key} uses={alike} total={total} />,
    );
  return (
    <>
      {SECTIONS.filter((it) => sections.has(it)).map((it) => (
        <Card key={it} title={t(it)} isFlush>
          <Table class="clients client-items" label={t(it)} columns={["name", "namespace", "state", "navClients"]}>
            {rows(sections.get(it))}
          </Table>
        </Card>
      ))}
    </>
  );
}
