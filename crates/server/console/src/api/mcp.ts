// API for MCP servers: versions, tools, endpoints and tool diffs.

import { asArray, asObject, asObjects, asText, isObject, type JsonObject, omit, stringifyExact } from "../json.ts";
import {
  type AiKey,
  type AiVersion,
  checkWritten,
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
import type { Schemas } from "./schema.ts";

const PATH = "/v3/console/ai/mcp";

/** The group of the configs that store the version indexes. Every write changes one. */
export const MCP_INDEX_GROUP = "mcp-server-versions";
/** The group of the services that belong to one version of a server. */
export const MCP_ENDPOINTS_GROUP = "mcp-endpoints";

export interface McpSummary extends AiKey {
  description: string;
  protocol: string;
  version: string;
  versionCount: number;
  isEnabled: boolean;
}

export async function findMcpServers(
  { namespace, name }: AiKey,
  page: number,
  size: number,
  signal: AbortSignal,
): Promise<Page<McpSummary> & Pick<WirePage, "ignored">> {
  const params = { namespaceId: namespace, mcpName: name, ...pageParams(page, size) };
  const found = await requestData<WirePage>("GET", `${PATH}/list`, { params, signal });
  const items = found.pageItems.map((it) => ({
    namespace,
    name: asText(it["name"]),
    description: asText(it["description"]),
    protocol: asText(it["protocol"]),
    version: asText(it["version"]),
    versionCount: asArray(it["versionDetails"]).length,
    isEnabled: it["enabled"] !== false,
  }));
  return { total: found.totalCount, items, ignored: found.ignored ?? [] };
}

export interface McpEndpoint {
  protocol: string;
  address: string;
  port: string;
  path: string;
  headers: JsonObject[];
  /** Whether a connection, heartbeats or a health check show that the endpoint is up. */
  isChecked: boolean;
}

/** The documents of one version. They keep the fields that the console does not know. */
export interface McpSpecification {
  /** Without the fields that the server computes. */
  server: JsonObject;
  tools: JsonObject | undefined;
  resources: JsonObject | undefined;
}

export interface McpServer extends AiKey {
  version: string;
  isLatest: boolean;
  isEnabled: boolean;
  /** Newest first. */
  versions: AiVersion[];
  backends: McpEndpoint[];
  frontends: McpEndpoint[];
  /** Includes the addresses that are down. */
  fixedAddresses: McpEndpoint[];
  specification: McpSpecification;
}

const COMPUTED_FIELDS = [
  "namespaceId",
  "version",
  "versionDetail",
  "capabilities",
  "allVersions",
  "backendEndpoints",
  "frontendEndpoints",
  "fixedAddresses",
  "toolSpec",
  "resourceSpec",
  "toolsDescriptionRef",
  "resourceDescriptionRef",
];

const toEndpoint = (it: JsonObject): McpEndpoint => ({
  protocol: asText(it["protocol"]),
  address: asText(it["address"]),
  port: asText(it["port"]),
  path: asText(it["path"]),
  headers: asObjects(it["headers"]),
  isChecked: it["isChecked"] === true,
});

/** Returns one version, or the latest if `version` is empty. */
export async function getMcpServer(key: AiKey, version: string, options: ReadOptions): Promise<McpServer> {
  const { namespace, name } = key;
  const params = { namespaceId: namespace, mcpName: name, version: version || undefined, withHealth: "true" };
  const detail = await getDocument(PATH, params, options);
  const { toolSpec, resourceSpec } = detail;
  return {
    namespace,
    name,
    version: asText(detail["version"]),
    isLatest: asObject(detail["versionDetail"])["is_latest"] === true,
    isEnabled: detail["enabled"] !== false,
    versions: asObjects(detail["allVersions"])
      .map((it) => toVersion(it["version"], it["release_date"], it["is_latest"]))
      .toReversed(),
    backends: asObjects(detail["backendEndpoints"]).map(toEndpoint),
    frontends: asObjects(detail["frontendEndpoints"]).map(toEndpoint),
    fixedAddresses: asObjects(detail["fixedAddresses"]).map(toEndpoint),
    specification: {
      server: omit(detail, COMPUTED_FIELDS),
      tools: isObject(toolSpec) ? toolSpec : undefined,
      resources: isObject(resourceSpec) ? resourceSpec : undefined,
    },
  };
}

export interface EndpointSpecification {
  /** `REGISTERED` is the version's own service, without fixed addresses. */
  type: "DIRECT" | "REF" | "REGISTERED";
  data: Record<string, string>;
}

export interface McpWrite extends AiKey {
  /** `create` fails if the server exists, and `release` if the version does. `edit` replaces the version. */
  mode: "create" | "release" | "edit";
  version: string;
  specification: McpSpecification;
  /** If absent, an edited version keeps its endpoints. */
  endpoint?: EndpointSpecification | undefined;
  /** If false, the latest version stays as it is. */
  makesLatest: boolean;
}

export async function writeMcpServer(write: McpWrite, policy: PolicyPath): Promise<void> {
  const { mode, name, version, specification, endpoint } = write;
  const { server, tools, resources } = specification;
  const params = {
    namespaceId: write.namespace,
    serverSpecification: stringifyExact({ ...server, name, versionDetail: { version } }),
    toolSpecification: tools && stringifyExact(tools),
    resourceSpecification: resources && stringifyExact(resources),
    endpointSpecification: endpoint && JSON.stringify(endpoint),
    ...(mode !== "create" && { latest: write.makesLatest, overwrite: mode === "edit" }),
  };
  await writeRegistry(mode === "create" ? "POST" : "PUT", PATH, params, policy);
}

/** Applies a change to the current documents of a version, so that it keeps edits made since the page was loaded. */
export async function changeMcpVersion(
  key: AiKey,
  version: string,
  change: (current: McpSpecification) => McpSpecification,
  policy: PolicyPath,
  endpoint?: EndpointSpecification,
): Promise<void> {
  const { namespace, name, specification: current } = await getMcpServer(key, version, { isConsistent: true });
  const specification = change(current);
  await writeMcpServer({ mode: "edit", namespace, name, version, specification, endpoint, makesLatest: false }, policy);
}

/** Promotes, enables or disables a version atomically. With `tool`, enables or disables only that tool. */
export async function updateMcpVersion(
  { namespace, name }: AiKey,
  version: string,
  action: "set_latest" | "enable" | "disable",
  policy: PolicyPath,
  tool?: string,
): Promise<void> {
  const json = { namespace, name, version, action, tool, ...policy };
  const { rollout } = await requestJson("POST", "/quorate/v1/mcp/update", { json });
  checkWritten(rollout);
}

/** Deletes one version, or the server with all its versions. */
export async function deleteMcpServer(
  { namespace, name }: AiKey,
  version: string | undefined,
  policy: PolicyPath,
): Promise<void> {
  await writeRegistry("DELETE", PATH, { namespaceId: namespace, mcpName: name, version }, policy);
}

/** `unknown`: the server could not classify the change. */
export type Impact = ToolsDiff["impact"];
export type ToolChange = Schemas["McpToolChange"];
export type ToolDiff = ToolsDiff["tools"][number];
export type ToolsDiff = Schemas["McpDiff"];

export async function diffMcpTools(key: AiKey, from: string, to: string, signal: AbortSignal): Promise<ToolsDiff> {
  const params = { namespace: key.namespace, name: key.name, from, to };
  return await requestJson("GET", "/quorate/v1/mcp/diff", { params, signal });
}

/** Compares the latest version with the tools of a write that has not been sent yet. */
export async function diffMcpDraft(
  { namespace, name }: AiKey,
  version: string,
  tools: JsonObject | undefined,
): Promise<ToolsDiff> {
  const json = { namespace, name, version, tools: tools && stringifyExact(tools) };
  return await requestJson("POST", "/quorate/v1/mcp/diff", { json });
}

/** Returns whether a version's endpoints are the instances of the service that belongs to it. */
export function hasOwnService({ name, version, specification }: McpServer): boolean {
  const { groupName, serviceName } = asObject(asObject(specification.server["remoteServerConfig"])["serviceRef"]);
  return groupName === MCP_ENDPOINTS_GROUP && serviceName === `${name}::${version}`;
}
