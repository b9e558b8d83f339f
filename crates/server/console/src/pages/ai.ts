// The AI registry pages, which are bundled together and loaded on first use.

export { AgentPage } from "./ai/agent_detail.tsx";
export { AgentsPage } from "./ai/agent_list.tsx";
export { McpServerPage } from "./ai/mcp_detail.tsx";
export { McpServersPage } from "./ai/mcp_list.tsx";
