//! Clients and documents for the tests of MCP servers.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::harness::{Client, Cluster, GrpcClient, GrpcMessage, Key, Options, TestResponse};

pub(super) const MCP_PATH: &str = "/nacos/v3/admin/ai/mcp";
pub(super) const RELEASE: &str = "ReleaseMcpServerRequest";

pub(super) async fn start_cluster() -> Cluster {
    let cluster =
        Cluster::start_with(3, &Options::default().stable_leader().long_write_deadline()).await;
    cluster.wait_for_feature_level().await;
    cluster
}

pub(super) async fn start_standalone() -> Cluster {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    cluster.wait_for_feature_level().await;
    cluster
}

/// Returns a server specification.
pub(super) fn server(name: &str, version: &str, protocol: &str) -> Value {
    json!({"name": name, "protocol": protocol, "frontProtocol": protocol,
        "description": format!("version {version}"), "versionDetail": {"version": version}})
}

/// Returns a tool specification with one tool.
pub(super) fn tools(name: &str) -> Value {
    json!({"tools": [{"name": name, "description": "Returns the forecast", "inputSchema": {
        "type": "object", "properties": {"days": {"type": "integer", "default": null}}}}]})
}

pub(super) fn direct(port: u16) -> Value {
    json!({"type": "DIRECT", "data": {"address": "127.0.0.1", "port": port.to_string()}})
}

/// Returns the body of a release whose one tool is named after the version.
pub(super) fn release_body(name: &str, version: &str, protocol: &str, is_latest: bool) -> Value {
    let mut server = server(name, version, protocol);
    server["versionDetail"]["is_latest"] = is_latest.into();
    json!({"serverSpecification": server, "toolSpecification": tools(&format!("tool-{version}"))})
}

/// Returns one field of every object in an array.
pub(super) fn column(items: &Value, field: &str) -> Value {
    let items = items.as_array().unwrap_or_else(|| panic!("not an array: {items}"));
    items.iter().map(|item| item[field].clone()).collect()
}

pub(super) fn config_key(group: &str, data_id: &str) -> Key {
    Key { data_id: data_id.to_owned(), group: group.to_owned() }
}

pub(super) fn index_key(id: &str) -> Key {
    config_key("mcp-server-versions", &format!("{id}-mcp-versions.json"))
}

/// Returns the key of a version's document in the group `mcp-server`, `mcp-tools` or
/// `mcp-resources`.
pub(super) fn version_key(group: &str, id: &str, version: &str) -> Key {
    config_key(group, &format!("{id}-{version}-{group}.json"))
}

/// A gRPC connection of an AI client.
pub(super) struct McpConnection(pub(super) GrpcClient);

impl McpConnection {
    pub(super) async fn open(cluster: &Cluster, at: usize) -> Self {
        Self(GrpcClient::set_up(cluster.nodes()[at].grpc()).await.unwrap())
    }

    /// Sends a request, and asserts that the response has the matching type.
    pub(super) async fn request(&mut self, kind: &str, body: &Value) -> GrpcMessage {
        let response = self.0.request(kind, body).await.unwrap();
        assert_eq!(response.kind, kind.replace("Request", "Response"), "{response:?}");
        response
    }

    /// Releases a version and returns the server's ID.
    pub(super) async fn release(&mut self, body: &Value) -> String {
        let response = self.request(RELEASE, body).await;
        assert!(response.is_success(), "{response:?}");
        response.body["mcpId"].as_str().unwrap().to_owned()
    }

    /// Returns a version's detail, or the error code. An empty version means the latest.
    pub(super) async fn query(&mut self, name: &str, version: &str) -> Result<Value, i64> {
        let body = json!({"mcpName": name, "version": version});
        let mut response = self.request("QueryMcpServerRequest", &body).await;
        if response.is_success() {
            Ok(response.body["mcpServerDetailInfo"].take())
        } else {
            Err(response.error_code())
        }
    }

    /// Sends an endpoint request for a loopback port, and returns its error code.
    pub(super) async fn endpoint(
        &mut self,
        kind: &str,
        name: &str,
        version: &str,
        port: u16,
    ) -> i64 {
        let body = json!({"mcpName": name, "version": version, "type": kind,
            "address": "127.0.0.1", "port": port});
        self.request("McpServerEndpointRequest", &body).await.error_code()
    }
}

/// A client of the admin routes.
#[derive(Clone)]
pub(super) struct McpAdmin(pub(super) Client);

impl McpAdmin {
    pub(super) fn new(cluster: &Cluster, at: usize) -> Self {
        Self(cluster.client(at).clone())
    }

    /// Sends a `POST` or `PUT` with the fields of `form` as parameters.
    pub(super) async fn write(&self, method: &str, form: &Value) -> TestResponse {
        let pair = |(name, value): (&String, &Value)| {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            format!("{name}={}", utf8_percent_encode(&text, NON_ALPHANUMERIC))
        };
        let form: Vec<_> = form.as_object().unwrap().iter().map(pair).collect();
        let headers = [("Content-Type", "application/x-www-form-urlencoded")];
        self.0.send_bytes(method, MCP_PATH, &headers, form.join("&").into()).await.unwrap()
    }

    /// Sends a request without a body. `rest` follows the path of the routes.
    pub(super) async fn call(&self, method: &str, rest: &str) -> TestResponse {
        self.0.call(method, &format!("{MCP_PATH}{rest}")).await.unwrap()
    }

    /// Returns the `data` of a linearizable read. `rest` has a query.
    pub(super) async fn get(&self, rest: &str) -> Value {
        data(&self.call("GET", &format!("{rest}&consistency=linearizable")).await)
    }

    /// Returns the ports of a version's backend endpoints. An empty version means the latest.
    pub(super) async fn ports(&self, name: &str, version: &str) -> Value {
        let detail = self.get(&format!("?mcpName={name}&version={version}")).await;
        column(&detail["backendEndpoints"], "port")
    }
}

/// Returns the `data` of a successful response.
#[track_caller]
pub(super) fn data(response: &TestResponse) -> Value {
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_slice::<Value>(&response.body).unwrap()["data"].take()
}

/// Returns the HTTP status and Nacos's result code.
pub(super) fn codes(response: &TestResponse) -> (u16, u64) {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    (response.status, body["code"].as_u64().unwrap_or_else(|| panic!("no code: {response:?}")))
}
