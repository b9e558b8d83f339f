// Sample MCP servers and agents, for the journeys and the screenshots.

const MCP = "/v3/console/ai/mcp";
const A2A = "/v3/console/ai/a2a";

const encode = (value) => (typeof value === "string" ? value : JSON.stringify(value));

/** Releases a version of an MCP server as the latest. `parts` has `server`, `tools`, `resources` and `endpoint`. */
export function releaseMcp(server, name, version, { namespaceId = "public", isFirst = true, ...parts } = {}) {
  const specification = { protocol: "stdio", ...parts.server, name, versionDetail: { version } };
  return server.request(isFirst ? "POST" : "PUT", MCP, {
    namespaceId,
    serverSpecification: encode(specification),
    ...(parts.tools && { toolSpecification: encode(parts.tools) }),
    ...(parts.resources && { resourceSpecification: encode(parts.resources) }),
    ...(parts.endpoint && { endpointSpecification: encode(parts.endpoint) }),
  });
}

export const mcpText = (server, mcpName, more = {}) => server.request("GET", MCP, { mcpName, ...more });
export const getMcp = async (server, name, more) => JSON.parse(await mcpText(server, name, more)).data;

export const direct = (port) => ({
  type: "DIRECT",
  data: { address: "127.0.0.1", port: String(port), transportProtocol: "http" },
});

export const agentCard = (name, version, more = {}) => ({
  name,
  version,
  url: "https://agents.example/a2a",
  preferredTransport: "JSONRPC",
  protocolVersion: "0.3.0",
  ...more,
});

export const releaseAgent = (server, card, { isFirst = true, ...params } = {}) =>
  server.request(isFirst ? "POST" : "PUT", A2A, { agentCard: encode(card), setAsLatest: "true", ...params });

export const getAgent = async (server, agentName, more = {}) =>
  JSON.parse(await server.request("GET", A2A, { agentName, ...more })).data;

/** Registers an agent's endpoint as the SDKs do. The agent's name may contain only letters and hyphens. */
export const registerAgentEndpoint = (server, name, version, port, namespaceId = "public") =>
  server.request("POST", "/nacos/v1/ns/instance", {
    namespaceId,
    groupName: "agent-endpoints",
    serviceName: `${name}::${version}`,
    ip: "127.0.0.1",
    port,
    metadata: encode({
      "__nacos.agent.endpoint.path__": "/a2a",
      "__nacos.agent.endpoint.transport__": "JSONRPC",
      "preserved.heart.beat.timeout": "3600000",
      "preserved.ip.delete.timeout": "3600000",
    }),
  });

const text = (description) => ({ type: "string", description });
export const tool = (name, description, properties = {}, required = []) => ({
  name,
  description,
  inputSchema: { type: "object", properties, required },
});

const ORDER_ID = { orderId: text("The order number, such as A-1042") };
const STATUS = { ...text("Return only orders in this state"), enum: ["open", "shipped", "returned"] };
const LIMIT = { type: "integer", description: "Maximum number of results", default: 20, maximum: 100 };
const SEARCH = { customer: text("The customer's email address"), status: STATUS, limit: LIMIT };
const GET_ORDER = {
  ...tool("get_order", "Returns one order with its items and delivery status.", ORDER_ID, ["orderId"]),
  outputSchema: { type: "object", properties: { total: { type: "number" }, status: STATUS } },
};

/** The tools of two versions. The second removes a tool, adds one, and requires a parameter. */
export const ORDER_TOOLS = [
  [
    GET_ORDER,
    tool("search_orders", "Finds orders.", { ...SEARCH, limit: { ...LIMIT, maximum: 500 } }),
    tool("cancel_order", "Cancels an order that has not been shipped.", ORDER_ID, ["orderId"]),
  ],
  [
    GET_ORDER,
    tool("search_orders", "Finds a customer's orders, newest first.", SEARCH, ["customer"]),
    tool("request_refund", "Starts a refund, which support staff must approve.", ORDER_ID, ["orderId"]),
  ],
];

async function seedMcpServers(server, namespaceId) {
  const remote = (description, protocol, more) => ({
    protocol,
    description,
    remoteServerConfig: { exportPath: "/mcp", ...more },
  });
  const headers = [{ name: "Authorization", value: "Bearer sample-token" }];
  const gateway = {
    protocol: "https",
    endpointType: "DIRECT",
    endpointData: "mcp.shop.example",
    path: "/orders",
    headers,
  };
  const orders = {
    namespaceId,
    server: {
      ...remote("Looks up and changes customer orders.", "mcp-streamable", { frontEndpointConfigList: [gateway] }),
      repository: { url: "https://git.shop.example/orders" },
    },
    resources: {
      resources: [
        { name: "return-policy", uri: "orders://policy", mimeType: "text/markdown", description: "Terms for returns" },
      ],
      resourceTemplates: [{ name: "invoice", uriTemplate: "orders://{orderId}/invoice", mimeType: "application/pdf" }],
    },
    endpoint: { type: "REF", data: { namespaceId, groupName: "DEFAULT_GROUP", serviceName: "orders" } },
  };
  await releaseMcp(server, "orders", "1.4.0", { ...orders, tools: { tools: ORDER_TOOLS[0] } });
  const tools = { tools: ORDER_TOOLS[1], toolsMeta: { request_refund: { enabled: false } } };
  await releaseMcp(server, "orders", "2.0.0", { ...orders, tools, isFirst: false });
  const localServerConfig = { command: "uvx", args: ["warehouse-mcp"], env: { DATABASE_PASSWORD: "sample" } };
  const endpoint = direct(server.ports[0]);
  for (const [name, version, specification] of [
    ["inventory", "1.2.0", remote("Reports stock levels by warehouse.", "mcp-sse")],
    ["shipping", "0.9.1", remote("Tracks parcels through the carriers' REST APIs.", "http")],
    ["legacy-billing", "3.0.0", { ...remote("Creates invoices.", "mcp-sse"), enabled: false }],
    ["warehouse-sql", "1.0.0", { description: "Runs read-only reports.", localServerConfig }],
  ]) {
    await releaseMcp(server, name, version, { namespaceId, server: specification, endpoint });
  }
}

async function seedAgents(server, namespaceId) {
  const skill = (id, name, description, tags, examples) => ({ id, name, description, tags, examples });
  const support = {
    description: "Answers customers' questions about orders and returns.",
    capabilities: { streaming: true },
    provider: { organization: "Example Shop" },
    documentationUrl: "https://docs.shop.example/support",
    defaultInputModes: ["text/plain"],
    defaultOutputModes: ["text/plain", "application/json"],
    skills: [
      skill("track", "Track an order", "Reports where a parcel is.", ["orders"], ["Where is order A-1042?"]),
      skill(
        "return",
        "Start a return",
        "Creates a return label.",
        ["orders", "refunds"],
        ["These shoes are too small."],
      ),
    ],
  };
  const params = { namespaceId, registrationType: "SERVICE" };
  await releaseAgent(server, agentCard("support", "1.0.0", support), params);
  await releaseAgent(server, agentCard("support", "1.1.0", support), { ...params, isFirst: false });
  for (const port of server.ports) await registerAgentEndpoint(server, "support", "1.1.0", port, namespaceId);
  const planner = agentCard("Restock Planner", "0.3.0", { description: "Proposes purchase orders." });
  await releaseAgent(server, planner, { namespaceId });
}

/** Adds the servers and agents of the online shop in `seed.mjs`. */
export async function seedAiRegistry(server) {
  await seedMcpServers(server, "prod");
  await seedAgents(server, "prod");
}
