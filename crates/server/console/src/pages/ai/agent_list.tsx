// The agents of a namespace.

import type { JSX } from "preact";

import { AGENT_INDEX_GROUP, type AgentSummary, findAgents } from "../../api/agents.ts";
import { namespaceName } from "../../components/namespace.tsx";
import { formatNumber, t } from "../../i18n.ts";
import { href, namespace } from "../../router.ts";
import { AgentFormDialog } from "./agent_form.tsx";
import { RegistryList } from "./registry_list.tsx";

function cells(row: AgentSummary): JSX.Element[] {
  return [
    <a key="name" href={href("agent", { name: row.name })}>
      {row.name}
    </a>,
    <span key="description" class="muted">
      {row.description}
    </span>,
    <span key="version">{row.version}</span>,
    <span key="versions">{formatNumber(row.versionCount)}</span>,
    <span key="type">{t(`agentType_${row.registrationType}`)}</span>,
    <span key="skills">{t(row.skillCount === 1 ? "agentOneSkill" : "agentSkillCount", { n: row.skillCount })}</span>,
  ];
}

export function AgentsPage(): JSX.Element {
  return (
    <RegistryList
      title={t("navAgents")}
      description={t("agentsIntro")}
      icon="agent"
      indexGroup={AGENT_INDEX_GROUP}
      columns={[
        t("name"),
        t("description"),
        t("aiLatestVersion"),
        t("aiVersionCount"),
        t("agentType"),
        t("agentSkills"),
      ]}
      find={findAgents}
      row={cells}
      countLabel={(n) => t(n === 1 ? "agentOne" : "agentCount", { n })}
      empty={{ title: t("agentsNone", { namespace: namespaceName(namespace.value) }), text: t("agentsNoneHint") }}
      createLabel={t("agentCreate")}
      CreateDialog={AgentFormDialog}
    />
  );
}
