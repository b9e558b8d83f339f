//! Minimal servers, agents and requests for the tests of access to the AI registry.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::harness::Client;

pub(super) const MCP: &str = "/nacos/v3/admin/ai/mcp";
pub(super) const A2A: &str = "/nacos/v3/admin/ai/a2a";

pub(super) fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Returns a query parameter whose value is JSON.
pub(super) fn parameter(name: &str, value: &Value) -> String {
    format!("{name}={}", escaped(&value.to_string()))
}

pub(super) fn server(name: &str, version: &str, protocol: &str) -> Value {
    json!({"name": name, "protocol": protocol, "frontProtocol": protocol,
        "versionDetail": {"version": version}})
}

pub(super) fn card(name: &str, version: &str) -> Value {
    json!({"name": name, "version": version, "url": "http://127.0.0.1:1/",
        "preferredTransport": "JSONRPC", "protocolVersion": "0.3.0"})
}

/// Returns the path that creates or updates a server.
pub(super) fn server_path(namespace: &str, server: &Value) -> String {
    format!("{MCP}?namespaceId={namespace}&{}", parameter("serverSpecification", server))
}

/// Returns the path that creates or updates an agent.
pub(super) fn card_path(namespace: &str, card: &Value) -> String {
    format!("{A2A}?namespaceId={namespace}&{}", parameter("agentCard", card))
}

/// Returns the parameter for a fixed endpoint on localhost.
pub(super) fn direct_endpoint(port: u16) -> String {
    let data = json!({"address": "127.0.0.1", "port": port.to_string()});
    parameter("endpointSpecification", &json!({"type": "DIRECT", "data": data}))
}

/// Sends a request that must succeed, and returns the `data` of its response.
pub(super) async fn data(client: &Client, method: &str, path: &str) -> Value {
    let response = client.call(method, path).await.unwrap();
    assert_eq!(response.status, 200, "{method} {path}: {response:?}");
    serde_json::from_slice::<Value>(&response.body).unwrap()["data"].take()
}

/// Returns each AI request type of the Nacos 3.2 SDKs, with its response type.
pub(super) const GRPC_REQUESTS: [(&str, &str); 7] = [
    ("QueryMcpServerRequest", "QueryMcpServerResponse"),
    ("ReleaseMcpServerRequest", "ReleaseMcpServerResponse"),
    ("McpServerEndpointRequest", "McpServerEndpointResponse"),
    ("QueryAgentCardRequest", "QueryAgentCardResponse"),
    ("ReleaseAgentCardRequest", "ReleaseAgentCardResponse"),
    ("AgentEndpointRequest", "AgentEndpointResponse"),
    ("BatchAgentEndpointRequest", "AgentEndpointResponse"),
];

/// Returns a body that is valid for the gRPC request type `kind`.
pub(super) fn grpc_body(kind: &str, namespace: &str, name: &str, version: &str) -> Value {
    let endpoint = json!({"address": "127.0.0.1", "port": 7001, "version": version});
    let action =
        if kind.starts_with("Batch") { "batchRegisterEndpoint" } else { "registerEndpoint" };
    json!({"namespaceId": namespace, "mcpName": name, "agentName": name, "version": version,
        "serverSpecification": server(name, version, "mcp-sse"), "agentCard": card(name, version),
        "type": action, "address": "127.0.0.1", "port": 7001,
        "endpoint": endpoint, "endpoints": [endpoint]})
}
