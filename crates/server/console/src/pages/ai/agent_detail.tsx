// The detail page of an agent.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import {
  type Agent,
  AGENT_INDEX_GROUP,
  deleteAgent,
  getAgent,
  listAgentEndpoints,
  setLatestAgentVersion,
} from "../../api/agents.ts";
import type { AiKey } from "../../api/ai_registry.ts";
import { Badge } from "../../components/badge.tsx";
import { Snippet } from "../../components/copy.tsx";
import { type Fact, Facts } from "../../components/facts.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card } from "../../components/page.tsx";
import { Menu } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { writeAction, WriteButton } from "../../components/write_controls.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { asArray, asObject, asObjects, asText, formatJson, type JsonObject, omit } from "../../json.ts";
import { useCan } from "../../permissions.ts";
import { queryParam } from "../../router.ts";
import { AgentFormDialog } from "./agent_form.tsx";
import { Compare, compareActions, diffFields, FieldChanges, NoDifferences, type VersionPair } from "./compare.tsx";
import { linkFacts } from "./external_link.tsx";
import { RegistryDetail } from "./registry_detail.tsx";
import { ENDPOINT_POLL_INTERVAL_MS, REGISTRY_POLL_INTERVAL_MS, useIndexEvents } from "./registry_list.tsx";
import { Revealable } from "./revealable.tsx";
import { DeleteDialog, SetLatestDialog, VersionTable } from "./versions.tsx";

const TABS = ["skills", "endpoints", "versions", "compare", "card"] as const;

type OpenDialog =
  { kind: "release" } | { kind: "latest"; version: string } | { kind: "delete"; version: string | undefined };

/** Returns one fact with each value as a tag, or none if there are no values. */
function tagFacts(label: string, values: unknown): Fact[] {
  const tags = [...new Set(asArray(values).map(asText))].map((it) => (
    <span key={it} class="tag">
      {it}
    </span>
  ));
  return tags.length === 0 ? [] : [{ label, value: tags }];
}

function Skill({ skill, card }: { skill: JsonObject; card: JsonObject }): JSX.Element {
  const examples = [...new Set(asArray(skill["examples"]).map(asText))].map((it) => <p key={it}>{it}</p>);
  const facts = [
    { label: "ID", value: asText(skill["id"]), isCode: true },
    ...tagFacts(t("tags"), skill["tags"]),
    ...tagFacts(t("agentInputModes"), skill["inputModes"] ?? card["defaultInputModes"]),
    ...tagFacts(t("agentOutputModes"), skill["outputModes"] ?? card["defaultOutputModes"]),
    ...(examples.length === 0 ? [] : [{ label: t("agentExamples"), value: examples }]),
  ];
  return (
    <Card
      title={asText(skill["name"] ?? skill["id"])}
      description={<span class="user-text">{asText(skill["description"])}</span>}
    >
      <Facts facts={facts} />
    </Card>
  );
}

function Skills({ card }: { card: JsonObject }): JSX.Element {
  const skills = asObjects(card["skills"]);
  if (skills.length === 0) return <EmptyState icon="agent" title={t("agentNoSkills")} text={t("agentNoSkillsHint")} />;
  return (
    <div class="card-grid">
      {skills.map((skill, at) => (
        // oxlint-disable-next-line react/no-array-index-key -- stateless, and no field is unique
        <Skill key={at} skill={skill} card={card} />
      ))}
    </div>
  );
}

function InterfaceTable({ rows }: { rows: JsonObject[] }): JSX.Element {
  return (
    <table class="interfaces">
      <thead>
        <tr>
          <th>URL</th>
          <th>{t("agentTransport")}</th>
          <th>{t("agentProtocolVersion")}</th>
        </tr>
      </thead>
      <tbody>
        {rows.map(({ url, protocolBinding, protocolVersion }, at) => (
          // oxlint-disable-next-line react/no-array-index-key -- stateless, and no field is unique
          <tr key={at}>
            <td class="mono">{asText(url)}</td>
            <td>{asText(protocolBinding)}</td>
            <td class="muted">{asText(protocolVersion)}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function Endpoints({ agent }: { agent: Agent }): JSX.Element {
  const query = useQuery((signal) => listAgentEndpoints(agent, agent.version, signal), [agent.version]);
  usePolling(ENDPOINT_POLL_INTERVAL_MS, query);
  const stored = asObjects(agent.card["supportedInterfaces"]);
  return (
    <LoadState query={query}>
      {(live) => (
        <Revealable value={{ live, stored }}>
          {(shown) => {
            const isLive = agent.registrationType === "SERVICE" && live.length > 0;
            return (
              <>
                <Card
                  title={t("aiLiveEndpoints")}
                  description={live.length > 0 && t(isLive ? "agentInUse" : "agentNotInUse")}
                  isFlush
                >
                  {live.length === 0 ? (
                    <EmptyState title={t("aiNoEndpoints")} text={t("agentNoEndpointsHint")} />
                  ) : (
                    <InterfaceTable rows={shown.live} />
                  )}
                </Card>
                <Card
                  title={t("agentStoredAddresses")}
                  actions={<Badge title={t("aiNotCheckedHint")}>{t("instanceNotChecked")}</Badge>}
                  description={t(isLive ? "agentFallback" : "agentInUse")}
                  isFlush
                >
                  <InterfaceTable rows={shown.stored} />
                </Card>
              </>
            );
          }}
        </Revealable>
      )}
    </LoadState>
  );
}

function AgentDiff({ agent, from, to }: VersionPair & { agent: Agent }): JSX.Element {
  const query = useQuery(
    async (signal) => {
      const read = async (version: string) => {
        const { card, registrationType } = await getAgent(agent, version, { signal });
        return { registrationType, ...omit(card, ["version"]) };
      };
      return diffFields(...(await Promise.all([read(from), read(to)])));
    },
    [from, to],
  );
  useIndexEvents(AGENT_INDEX_GROUP, query.refetch);
  return (
    <LoadState query={query}>
      {(changes) => (changes.length === 0 ? <NoDifferences /> : <FieldChanges changes={changes} />)}
    </LoadState>
  );
}

function cardFacts({ card, registrationType }: Agent): Fact[] {
  const provider = asObject(card["provider"]);
  const organization = asText(provider["organization"]);
  const capabilities = Object.entries(asObject(card["capabilities"])).filter(([, value]) => value === true);
  return [
    { label: t("agentType"), value: t(`agentType_${registrationType}`) },
    ...tagFacts(
      t("agentCapabilities"),
      capabilities.map(([name]) => name),
    ),
    ...(organization === "" ? [] : [{ label: t("agentProvider"), value: organization }]),
    ...linkFacts(t("mcpWebsite"), provider["url"]),
    ...linkFacts(t("agentDocumentation"), card["documentationUrl"]),
  ];
}

function Actions({ agent, open }: { agent: Agent; open: (dialog: OpenDialog) => void }): JSX.Element {
  const { version } = agent;
  const more = [
    { label: t("aiSetLatest"), isHidden: agent.isLatest, onSelect: () => open({ kind: "latest", version }) },
    { label: t("aiDeleteVersion"), isDanger: true, onSelect: () => open({ kind: "delete", version }) },
    { label: t("aiDeleteAll"), isDanger: true, onSelect: () => open({ kind: "delete", version: undefined }) },
  ];
  return (
    <>
      <WriteButton label={t("aiNewVersion")} icon="plus" variant="primary" onClick={() => open({ kind: "release" })} />
      <Menu label={t("actionsFor", { name: agent.name })} actions={more.map(writeAction)} />
    </>
  );
}

export function AgentPage({ itemKey }: { itemKey: AiKey }): JSX.Element {
  const tab = TABS.find((it) => it === queryParam("tab")) ?? "skills";
  const version = queryParam("version");
  const query = useQuery((signal) => getAgent(itemKey, version, { signal }), [version]);
  const mayWrite = useCan({ namespace: itemKey.namespace, ai: itemKey.name })("w");
  const [dialog, setDialog] = useState<OpenDialog | undefined>(undefined);
  useIndexEvents(AGENT_INDEX_GROUP, query.refetch);
  usePolling(REGISTRY_POLL_INTERVAL_MS, query);

  const header = (agent: Agent) => {
    const counts: Partial<Record<string, number>> = {
      skills: asObjects(agent.card["skills"]).length,
      versions: agent.versions.length,
    };
    return {
      description: asText(agent.card["description"]),
      facts: cardFacts(agent),
      actions: mayWrite && <Actions agent={agent} open={setDialog} />,
      tabs: TABS.map((id) => ({ id, label: t(`agentTab_${id}`), count: counts[id] })),
    };
  };
  const onClose = () => setDialog(undefined);
  const common = { onDone: query.refetch, onClose };
  return (
    <RegistryDetail
      itemKey={itemKey}
      list={{ page: "agents", label: t("navAgents") }}
      detailPage="agent"
      notFoundTitle={t("agentNotFound")}
      query={query}
      tab={tab}
      header={header}
    >
      {(agent) => (
        <>
          {tab === "skills" && <Skills card={agent.card} />}
          {tab === "endpoints" && <Endpoints key={agent.version} agent={agent} />}
          {tab === "versions" && (
            <VersionTable
              item={agent}
              detailPage="agent"
              mayWrite={mayWrite}
              moreActions={(it) => compareActions("agent", agent, it)}
              onSetLatest={(it) => setDialog({ kind: "latest", version: it })}
              onDelete={(it) => setDialog({ kind: "delete", version: it })}
            />
          )}
          {tab === "compare" && <Compare item={agent}>{(pair) => <AgentDiff agent={agent} {...pair} />}</Compare>}
          {tab === "card" && (
            <Revealable key={agent.version} value={agent.card}>
              {(card) => <Snippet label="agent-card.json" text={formatJson(card)} />}
            </Revealable>
          )}
          {dialog?.kind === "release" && (
            <AgentFormDialog namespace={agent.namespace} agent={agent} onClose={onClose} />
          )}
          {dialog?.kind === "latest" && (
            <SetLatestDialog
              item={agent}
              version={dialog.version}
              promote={(policy) => setLatestAgentVersion(itemKey, dialog.version, policy)}
              {...common}
            />
          )}
          {dialog?.kind === "delete" && (
            <DeleteDialog item={agent} version={dialog.version} listPage="agents" remove={deleteAgent} {...common} />
          )}
        </>
      )}
    </RegistryDetail>
  );
}
