// Builds the `mcpServers` entry with which an MCP client connects to a server.

import type { McpEndpoint, McpServer } from "../../api/mcp.ts";
import { asObject, asObjects, asText, isObject, type JsonObject, ownField } from "../../json.ts";

/** The client's `type` for each protocol that MCP clients speak over HTTP. */
const CLIENT_TYPES: Readonly<Record<string, string>> = { "mcp-sse": "sse", "mcp-streamable": "http" };

export function endpointUrl({ protocol, address, port, path }: McpEndpoint): string {
  const scheme = protocol || (port === "443" ? "https" : "http");
  const host = address.includes(":") && !address.startsWith("[") ? `[${address}]` : address;
  const isDefaultPort = port === (scheme === "https" ? "443" : "80");
  return `${scheme}://${host}${isDefaultPort ? "" : `:${port}`}${path === "" || path.startsWith("/") ? "" : "/"}${path}`;
}

/** Returns the headers as a map. Nacos stores them as a list. */
export const endpointHeaders = ({ headers }: McpEndpoint): Record<string, string> =>
  Object.fromEntries(
    asObjects(headers).map((it) => [
      asText(it["name"] ?? it["key"]),
      asText(it["value"] ?? it["default"] ?? it["defaultValue"]),
    ]),
  );

/** Returns the configuration, or the reason why there is none. */
export function clientConfig(item: McpServer): JsonObject | "noCommand" | "noEndpoint" | "needsGateway" {
  const { name, frontends, backends } = item;
  const { server } = item.specification;
  const protocol = asText(server["protocol"]);
  if (protocol === "stdio") {
    const local = asObject(server["localServerConfig"]);
    if (isObject(local["mcpServers"])) return local;
    return Object.keys(local).length === 0 ? "noCommand" : { mcpServers: { [name]: local } };
  }
  // Clients cannot call an HTTP or Dubbo backend directly.
  const backendType = ownField(CLIENT_TYPES, protocol);
  const frontType = ownField(CLIENT_TYPES, asText(server["frontProtocol"])) ?? backendType;
  const [endpoint, type] = frontends.length > 0 ? [frontends[0], frontType] : [backends[0], backendType];
  if (type === undefined) return "needsGateway";
  if (endpoint === undefined) return "noEndpoint";
  const headers = endpoint.headers.length > 0 && { headers: endpointHeaders(endpoint) };
  return { mcpServers: { [name]: { type, url: endpointUrl(endpoint), ...headers } } };
}
