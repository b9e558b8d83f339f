// API for A2A agents: cards, versions and endpoints.

import { asArray, asObjects, asText, type JsonObject, omit, stringifyExact } from "../json.ts";
import {
  type AiKey,
  type AiVersion,
  getDocument,
  pageParams,
  type PolicyPath,
  type ReadOptions,
  toVersion,
  type WirePage,
  writeRegistry,
} from "./ai_registry.ts";
import { requestData, requestJson } from "./client.ts";
import type { Page } from "./configs.ts";
import type { ResponseOf } from "./schema.ts";

const PATH = "/v3/console/ai/a2a";

/** The group of the configs that store the version indexes. Every write changes one. */
export const AGENT_INDEX_GROUP = "agent";

/** `URL`: clients receive the card's own addresses. `SERVICE`: they receive the live endpoints, if there are any. */
export const REGISTRATION_TYPES = ["URL", "SERVICE"] as const;
export type RegistrationType = (typeof REGISTRATION_TYPES)[number];

export const toRegistrationType = (value: unknown): RegistrationType => (value === "SERVICE" ? value : "URL");

export interface AgentSummary extends AiKey {
  description: string;
  version: string;
  versionCount: number;
  skillCount: number;
  registrationType: RegistrationType;
}

export async function findAgents(
  { namespace, name }: AiKey,
  page: number,
  size: number,
  signal: AbortSignal,
): Promise<Page<AgentSummary> & Pick<WirePage, "ignored">> {
  const params = { namespaceId: namespace, agentName: name, ...pageParams(page, size) };
  const found = await requestData<WirePage>("GET", `${PATH}/list`, { params, signal });
  const items = found.pageItems.map((it) => ({
    namespace,
    name: asText(it["name"]),
    description: asText(it["description"]),
    version: asText(it["latestPublishedVersion"]),
    versionCount: asArray(it["versionDetails"]).length,
    skillCount: asArray(it["skills"]).length,
    registrationType: toRegistrationType(it["registrationType"]),
  }));
  return { total: found.totalCount, items, ignored: found.ignored ?? [] };
}

export interface Agent extends AiKey {
  version: string;
  isLatest: boolean;
  registrationType: RegistrationType;
  /** Newest first. */
  versions: AiVersion[];
  /** With its stored addresses, never the live ones. */
  card: JsonObject;
}

/** Returns one version, or the latest if `version` is empty. */
export async function getAgent({ namespace, name }: AiKey, version: string, options: ReadOptions): Promise<Agent> {
  const params = { namespaceId: namespace, agentName: name };
  const card = await getDocument(PATH, { ...params, version: version || undefined, registrationType: "URL" }, options);
  const versions = await requestData("GET", `${PATH}/version/list`, { params, signal: options.signal });
  return {
    namespace,
    name,
    version: asText(card["version"]),
    isLatest: card["latestVersion"] === true,
    registrationType: toRegistrationType(card["registrationType"]),
    versions: asObjects(versions)
      .map((it) => toVersion(it["version"], it["createdAt"], it["latest"]))
      .toReversed(),
    card: omit(card, ["registrationType", "latestVersion"]),
  };
}

type AgentEndpoint = Pick<
  ResponseOf<"GET", "/quorate/v1/agent-cards/endpoints">["endpoints"][number],
  "url" | "protocolBinding" | "protocolVersion"
>;

/** Returns the enabled, healthy endpoints of a version, in the form of a card's interfaces. */
export async function listAgentEndpoints(key: AiKey, version: string, signal: AbortSignal): Promise<AgentEndpoint[]> {
  const params = { namespace: key.namespace, name: key.name, version };
  const response = await requestJson("GET", "/quorate/v1/agent-cards/endpoints", { params, signal });
  return response.endpoints;
}

export interface AgentWrite {
  namespace: string;
  card: JsonObject;
  registrationType: RegistrationType;
}

const cardParams = ({ namespace, card, registrationType }: AgentWrite) => ({
  namespaceId: namespace,
  agentCard: stringifyExact(card),
  registrationType,
});

/** Creates an agent. Fails if its name exists. */
export async function createAgent(write: AgentWrite, policy: PolicyPath): Promise<void> {
  await writeRegistry("POST", PATH, cardParams(write), policy);
}

/** Adds a version. Fails if it exists. */
export async function releaseAgentVersion(write: AgentWrite, makesLatest: boolean, policy: PolicyPath): Promise<void> {
  await writeRegistry("PUT", PATH, { ...cardParams(write), setAsLatest: makesLatest, overwrite: false }, policy);
}

/** Makes a version the latest. The only route for this writes the card again. */
export async function setLatestAgentVersion(key: AiKey, version: string, policy: PolicyPath): Promise<void> {
  const current = await getAgent(key, version, { isConsistent: true });
  await writeRegistry("PUT", PATH, { ...cardParams(current), setAsLatest: true }, policy);
}

/** Deletes one version, or the agent with all its versions. */
export async function deleteAgent(
  { namespace, name }: AiKey,
  version: string | undefined,
  policy: PolicyPath,
): Promise<void> {
  await writeRegistry("DELETE", PATH, { namespaceId: namespace, agentName: name, version }, policy);
}
