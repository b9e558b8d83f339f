//! Cards, and clients for the agent requests.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::harness::{Client, Cluster, GrpcClient, GrpcMessage, TestResponse};

pub(super) const A2A: &str = "/nacos/v3/admin/ai/a2a";
pub(super) const STORED_URL: &str = "http://stored.example/a2a";

/// Returns a minimal A2A 0.3 card.
pub(super) fn card(name: &str, version: &str) -> Value {
    json!({"name": name, "version": version, "description": format!("{name} at {version}"),
        "url": STORED_URL, "preferredTransport": "JSONRPC", "protocolVersion": "0.3.0"})
}

/// Returns `object` with the fields of `more` added or replaced.
pub(super) fn with(mut object: Value, more: &Value) -> Value {
    object.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

/// Returns one string field of each object in a list.
pub(super) fn column(list: &Value, field: &str) -> Vec<String> {
    let rows = list.as_array().unwrap_or_else(|| panic!("not a list: {list}"));
    rows.iter().map(|row| row[field].as_str().unwrap().to_owned()).collect()
}

pub(super) fn endpoint(port: u16, version: &str) -> Value {
    json!({"address": "127.0.0.1", "port": port, "version": version})
}

pub(super) fn form(parameters: &[(&str, &str)]) -> String {
    let pair = |(name, value): &(&str, &str)| {
        format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC))
    };
    parameters.iter().map(pair).collect::<Vec<_>>().join("&")
}

/// Returns the `data` of a successful response.
#[track_caller]
pub(super) fn data(response: &TestResponse) -> Value {
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_str::<Value>(response.text()).unwrap()["data"].take()
}

#[track_caller]
pub(super) fn assert_http_error(response: &TestResponse, status: u16, code: u32, text: &str) {
    let body: Value = serde_json::from_str(response.text()).unwrap();
    assert_eq!((response.status, &body["code"]), (status, &json!(code)), "{response:?}");
    assert!(body["data"].as_str().unwrap().contains(text), "{response:?}");
    assert!(response.header("quorate-error").is_some(), "{response:?}");
}

#[track_caller]
pub(super) fn assert_grpc_error(response: &GrpcMessage, code: i64, text: &str) {
    assert_eq!(response.body["resultCode"], 500, "{response:?}");
    assert_eq!(response.error_code(), code, "{response:?}");
    assert!(response.body["message"].as_str().unwrap().contains(text), "{response:?}");
}

/// A client of the admin routes.
#[derive(Clone)]
pub(super) struct AgentAdmin {
    client: Client,
    token: String,
}

impl AgentAdmin {
    pub(super) fn new(cluster: &Cluster, node: usize) -> Self {
        Self { client: cluster.client(node).clone(), token: String::new() }
    }

    pub(super) fn with_token(self, token: &str) -> Self {
        Self { token: token.to_owned(), ..self }
    }

    /// Sends parameters in a form for `POST` and `PUT`, and otherwise in the query.
    pub(super) async fn send(
        &self,
        method: &str,
        path: &str,
        parameters: &[(&str, &str)],
    ) -> TestResponse {
        let mut headers = vec![("Content-Type", "application/x-www-form-urlencoded")];
        headers.extend((!self.token.is_empty()).then_some(("accessToken", &*self.token)));
        let (path, body) = match method {
            "POST" | "PUT" => (path.to_owned(), form(parameters)),
            _ => (format!("{path}?{}", form(parameters)), String::new()),
        };
        self.client.send_bytes(method, &path, &headers, body.into()).await.unwrap()
    }

    pub(super) async fn create(&self, card: &Value) -> TestResponse {
        self.send("POST", A2A, &[("agentCard", &card.to_string())]).await
    }

    pub(super) async fn update(&self, card: &Value, more: &[(&str, &str)]) -> TestResponse {
        self.send("PUT", A2A, &[&[("agentCard", &*card.to_string())], more].concat()).await
    }

    pub(super) async fn get(&self, name: &str, version: &str) -> TestResponse {
        self.send("GET", A2A, &[("agentName", name), ("version", version)]).await
    }

    pub(super) async fn delete(&self, name: &str, version: &str) -> TestResponse {
        self.send("DELETE", A2A, &[("agentName", name), ("version", version)]).await
    }

    pub(super) async fn versions(&self, name: &str) -> Value {
        let parameters = [("agentName", name), ("consistency", "linearizable")];
        data(&self.send("GET", &format!("{A2A}/version/list"), &parameters).await)
    }

    pub(super) async fn list(&self, parameters: &[(&str, &str)]) -> Value {
        data(&self.send("GET", &format!("{A2A}/list"), parameters).await)
    }

    /// Returns a stored config with its metadata, or `None` if it does not exist.
    pub(super) async fn config(&self, group: &str, data_id: &str) -> Option<Value> {
        let key = [("groupName", group), ("dataId", data_id)];
        let response = self.send("GET", "/nacos/v3/admin/cs/config", &key).await;
        (response.status != 404).then(|| data(&response))
    }

    pub(super) async fn write_config(&self, group: &str, data_id: &str, content: &str) {
        let config = [("groupName", group), ("dataId", data_id), ("content", content)];
        data(&self.send("POST", "/nacos/v3/admin/cs/config", &config).await);
    }
}

/// A gRPC connection that sends agent requests.
pub(super) struct AgentConnection {
    grpc: GrpcClient,
    token: String,
    /// The task that responds to the server's liveness checks. Dropping the set stops it.
    _responder: JoinSet<()>,
}

impl AgentConnection {
    pub(super) async fn open(cluster: &Cluster, node: usize) -> Self {
        let mut stream = GrpcClient::set_up(cluster.nodes()[node].grpc()).await.unwrap();
        let (grpc, mut responder) = (stream.share_connection(), JoinSet::new());
        responder.spawn(async move {
            while let Ok(Some(push)) = stream.next().await {
                drop(stream.acknowledge(&push).await);
            }
        });
        Self { grpc, token: String::new(), _responder: responder }
    }

    pub(super) fn with_token(self, token: &str) -> Self {
        Self { token: token.to_owned(), ..self }
    }

    /// Sends a request, and asserts that the response has the request's own type. SDKs reconnect
    /// after an `ErrorResponse`.
    pub(super) async fn send(&mut self, kind: &str, body: &Value) -> GrpcMessage {
        let response = self.grpc.request_as(&self.token, kind, body).await.unwrap();
        let expected = kind.trim_start_matches("Batch").replace("Request", "Response");
        assert_eq!(response.kind, expected, "{response:?}");
        response
    }

    pub(super) async fn try_release(&mut self, card: &Value, is_latest: bool) -> GrpcMessage {
        let body = json!({"agentName": card["name"], "agentCard": card, "setAsLatest": is_latest});
        self.send("ReleaseAgentCardRequest", &body).await
    }

    pub(super) async fn release(&mut self, card: &Value, is_latest: bool) {
        let response = self.try_release(card, is_latest).await;
        assert!(response.is_success(), "{response:?}");
    }

    pub(super) async fn query(&mut self, name: &str, more: &Value) -> GrpcMessage {
        self.send("QueryAgentCardRequest", &with(json!({"agentName": name}), more)).await
    }

    /// Returns the latest card, or null if the query fails.
    pub(super) async fn latest(&mut self, name: &str) -> Value {
        self.query(name, &json!({})).await.body["agentCardDetailInfo"].clone()
    }

    pub(super) async fn change_endpoint(
        &mut self,
        kind: &str,
        name: &str,
        endpoint: &Value,
    ) -> GrpcMessage {
        let body = json!({"agentName": name, "endpoint": endpoint, "type": kind});
        self.send("AgentEndpointRequest", &body).await
    }

    pub(super) async fn register(&mut self, name: &str, endpoint: &Value) {
        let response = self.change_endpoint("registerEndpoint", name, endpoint).await;
        assert!(response.is_success(), "{response:?}");
        assert_eq!(response.body["type"], "registerEndpoint");
    }

    pub(super) async fn register_batch(&mut self, name: &str, endpoints: &Value) -> GrpcMessage {
        let body =
            json!({"agentName": name, "endpoints": endpoints, "type": "batchRegisterEndpoint"});
        self.send("BatchAgentEndpointRequest", &body).await
    }
}
