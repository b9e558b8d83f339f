// The Keys tab of an application: the versions that its clients hold, and the keys in them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { getReceivedKeys, type KeysSelection, type ReceivedKeys, type ReceiverGroup } from "../../api/reach.ts";
import { Alert } from "../../components/alert.tsx";
import { Status } from "../../components/badge.tsx";
import { SelectField } from "../../components/field.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card, Tabs } from "../../components/page.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Table } from "../../components/table.tsx";
import { showError } from "../../components/toast.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t, translateCode } from "../../i18n.ts";
import { queryParam } from "../../router.ts";
import { countClients, describeRead } from "../config/reach_notes.tsx";
import { MaskingNotice } from "../config/reveal.tsx";
import { HOLDING_TONES, holdingText, needsAttention } from "./holding.ts";
import { ConfigLink, KeysCard } from "./key_table.tsx";
import { GapWarning } from "./results.tsx";

const MAX_ADDRESSES = 3;
const COLLAPSED_ROWS = 6;

type HeldConfig = ReceiverGroup["configs"][number];

export const isKeysTab = (): boolean => queryParam("tab") === "keys";

export function ClientTabs(): JSX.Element {
  const tabs = [
    { id: "overview", label: t("navOverview") },
    { id: "keys", label: t("receivedKeys") },
  ];
  const keep = Object.fromEntries(["id", "address", "name", "here"].map((it) => [it, queryParam(it)]));
  return <Tabs tabs={tabs} current={isKeysTab() ? "keys" : "overview"} keep={keep} />;
}

function describeGroup({ application, addresses }: ReceiverGroup): string {
  const shown = addresses.length > MAX_ADDRESSES ? [...addresses.slice(0, MAX_ADDRESSES), "…"] : addresses;
  return `${application} · ${countClients(addresses.length)} · ${shown.join(", ")}`;
}

function HeldRow({ config }: { config: HeldConfig }): JSX.Element {
  const { revision, state, isListening, lastReadMs, content, hidden } = config;
  const facts = [holdingText(config), t(isListening ? "itemUse_listens" : "notListening")];
  return (
    <tr>
      <td>
        <ConfigLink {...config} />
      </td>
      <td data-label={t("changeRevision")}>{revision ?? (content === "absent" ? "–" : t("holding_unknown"))}</td>
      <td class="grow">
        <Status tone={state ? HOLDING_TONES[state] : "neutral"}>{facts.filter(Boolean).join(" · ")}</Status>
        {lastReadMs !== null && content !== "absent" && (
          <small class="cell-note">{describeRead(revision, lastReadMs)}</small>
        )}
        {content !== "listed" && (
          <small class="cell-note">
            {/* The general reasons speak of masking, but two of them also apply to a config that is not masked. */}
            {t(`receivedContent_${content}`)}{" "}
            {hidden && translateCode(`receivedHidden_${hidden}`, t(`hidden_${hidden}`))}
          </small>
        )}
      </td>
    </tr>
  );
}

function HeldCard({ group, refresh }: { group: ReceiverGroup; refresh: JSX.Element }): JSX.Element {
  const [isExpanded, setExpanded] = useState(false);
  // A config that may be outdated, or whose keys are missing from the list, always stays in view.
  const collapsed = group.configs.filter(
    (it, at) => at < COLLAPSED_ROWS || it.content !== "listed" || needsAttention(it),
  );
  const actions = (
    <>
      {collapsed.length < group.configs.length && (
        <button type="button" class="button small" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
          {isExpanded ? t("reachShowLess") : t("problemsShowAll", { n: group.configs.length })}
        </button>
      )}
      {refresh}
    </>
  );
  const description = <span class="client-name">{describeGroup(group)}</span>;
  return (
    <Card title={t("receivedConfigs")} description={description} actions={actions} isFlush>
      <Table class="received" label={t("receivedConfigs")} columns={["dataId", "changeRevision", "state"]}>
        {(isExpanded ? group.configs : collapsed).map((it) => (
          <HeldRow key={`${it.namespace}/${it.group}/${it.dataId}`} config={it} />
        ))}
      </Table>
    </Card>
  );
}

function Groups({ groups, refresh }: { groups: ReceiverGroup[]; refresh: JSX.Element }): JSX.Element {
  const [selected, setSelected] = useState(0);
  const group = groups[selected] ?? groups[0];
  if (group === undefined) {
    return (
      <EmptyState icon="search" title={t("receivedNone")} text={t("receivedNoneText")}>
        {refresh}
      </EmptyState>
    );
  }
  // The number tells apart the groups of processes on one host.
  const names = groups.map((it, at) => {
    const doubts = new Set(it.configs.filter(needsAttention).map(holdingText));
    return [`${at + 1}. ${describeGroup(it)}`, ...doubts].join(" · ");
  });
  return (
    <>
      {groups.length > 1 && (
        <div class="received-groups">
          <SelectField
            label={t("receivedGroups", { n: groups.length })}
            value={names[groups.indexOf(group)] ?? ""}
            values={names}
            onChange={(name) => setSelected(names.indexOf(name))}
          />
        </div>
      )}
      <HeldCard group={group} refresh={refresh} />
      <KeysCard keys={group.keys} />
    </>
  );
}

/** Lists the keys. It does not poll, because the server parses every held config for a request. */
export function KeysTab(selection: KeysSelection): JSX.Element {
  const query = useQuery((signal) => getReceivedKeys(selection, { signal }), [selection.isApplication]);
  // A reveal is not a query, so that only a click sends the audited request. It ends with the result that it covers.
  const [reveal, setReveal] = useState<{ masked: ReceivedKeys; keys: ReceivedKeys }>();
  const [isRevealing, setRevealing] = useState(false);
  const refresh = (
    <button type="button" class="button small" aria-busy={query.isLoading} onClick={query.refetch}>
      {t("refresh")}
    </button>
  );
  const render = (masked: ReceivedKeys) => {
    const isRevealed = reveal?.masked === masked;
    const { groups, incomplete, isFiltered } = isRevealed ? reveal.keys : masked;
    const toggle = () => {
      if (isRevealed) return setReveal(undefined);
      if (isRevealing) return;
      setRevealing(true);
      getReceivedKeys(selection, { reveal: true })
        .then((keys) => setReveal({ masked, keys }), showError)
        .finally(() => setRevealing(false));
    };
    const isMasked = masked.groups.some(({ configs }) => configs.some((it) => it.isMasked));
    return (
      <>
        <GapWarning gaps={incomplete} />
        {isFiltered && <Alert tone="neutral">{t("receivedFiltered")}</Alert>}
        {isMasked && <MaskingNotice isRevealed={isRevealed} mayReveal onToggle={toggle} />}
        <Groups groups={groups} refresh={refresh} />
      </>
    );
  };
  return <LoadState query={query}>{render}</LoadState>;
}
