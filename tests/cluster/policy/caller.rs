//! A client with one credential, and the requests and assertions that the policy tests share.

use serde_json::{Value, json};

use crate::auth::fixture::AuthCluster;
use crate::harness::{
    Client, CommandOutput, Options, READY_TIMEOUT, TestResponse, quorate_with, wait_until,
};

/// The group of the configs that the tests change. It is the group of `harness::Key`.
pub(super) const GROUP: &str = "G";

/// Sends requests to one node, with one credential, about one namespace.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) client: Client,
    pub(super) token: String,
    pub(super) namespace: &'static str,
}

/// Starts three nodes that enforce access control and advance rollouts quickly.
pub(super) async fn start_auth_cluster() -> AuthCluster {
    let options = Options::default().stable_leader().long_write_deadline();
    AuthCluster::start_with(3, options.with("--rollout-check-interval", "200ms")).await
}

impl Caller {
    /// Returns a caller without credentials.
    pub(super) fn new(client: &Client, namespace: &'static str) -> Self {
        Self { client: client.clone(), token: String::new(), namespace }
    }

    pub(super) fn with_token(&self, token: &str) -> Self {
        Self { token: token.trim().to_owned(), ..self.clone() }
    }

    /// Creates a user who has `actions` on this caller's namespace, and logs in as that user.
    pub(super) async fn new_user(&self, auth: &AuthCluster, name: &str, actions: &str) -> Self {
        let resource = format!("{}:*:*", self.namespace);
        self.with_token(&auth.add_user(name, &resource, actions).await)
    }

    pub(super) async fn send(&self, method: &str, path: &str, body: &Value) -> TestResponse {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let mut headers = vec![("Content-Type", "application/json")];
        headers.extend((!self.token.is_empty()).then_some(("accessToken", self.token.as_str())));
        self.client.send_bytes(method, path, &headers, body.into()).await.expect("a response")
    }

    pub(super) async fn get(&self, path: &str) -> TestResponse {
        self.send("GET", path, &Value::Null).await
    }

    /// Posts to a route below `/quorate/v1/`.
    pub(super) async fn post(&self, route: &str, body: &Value) -> TestResponse {
        self.send("POST", &format!("/quorate/v1/{route}"), body).await
    }

    /// Returns the `changes` that publish a config.
    pub(super) fn changes(&self, group: &str, data_id: &str, content: &str) -> Value {
        let namespace = self.namespace;
        json!([{"publish":
            {"namespace": namespace, "group": group, "dataId": data_id, "content": content}}])
    }

    pub(super) async fn publish(&self, data_id: &str, content: &str) -> TestResponse {
        self.post("changes", &json!({"changes": self.changes(GROUP, data_id, content)})).await
    }

    pub(super) async fn publish_policy(&self, content: &str) -> TestResponse {
        let changes = self.changes("QUORATE", "policy.json", content);
        self.post("changes", &json!({"changes": changes})).await
    }

    pub(super) fn config_path(&self, group: &str, data_id: &str) -> String {
        format!("/nacos/v1/cs/configs?tenant={}&group={group}&dataId={data_id}", self.namespace)
    }

    /// Reads a config's formal content with a linearizable read.
    pub(super) async fn read(&self, group: &str, data_id: &str) -> Option<String> {
        let path = self.config_path(group, data_id) + "&consistency=linearizable";
        self.get(&path).await.content().map(str::to_owned)
    }

    /// Creates a rollout and returns its ID.
    pub(super) async fn request(&self, rollout: &Value) -> u64 {
        let response = self.post("rollouts", rollout).await;
        assert_eq!(response.status, 201, "{response:?}");
        body(&response)["id"].as_u64().expect("an ID")
    }

    pub(super) async fn act(&self, rollout: u64, action: &str) -> TestResponse {
        self.post(&format!("rollouts/{rollout}/{action}"), &json!({})).await
    }

    pub(super) async fn rollout(&self, id: u64) -> Value {
        ok(&self.get(&format!("/quorate/v1/rollouts/{id}")).await)
    }

    pub(super) async fn wait_for_state(&self, id: u64, state: &str) -> Value {
        wait_until(&format!("rollout {id} to be {state}"), READY_TIMEOUT, async || {
            Some(self.rollout(id).await).filter(|rollout| rollout["state"] == state)
        })
        .await
    }

    /// Runs a CLI command in this caller's namespace, with `input` as its standard input.
    pub(super) async fn cli(&self, args: &[&str], input: &str) -> CommandOutput {
        let server = format!("http://{}", self.client.address());
        let mut variables = vec![("QUORATE_NAMESPACE", self.namespace)];
        variables
            .extend((!self.token.is_empty()).then_some(("QUORATE_TOKEN", self.token.as_str())));
        quorate_with(&[args, &["--server", &server]].concat(), &variables, input).await
    }
}

pub(super) fn body(response: &TestResponse) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_else(|_| panic!("not JSON: {response:?}"))
}

/// Asserts that a request succeeded, and returns its JSON body.
#[track_caller]
pub(super) fn ok(response: &TestResponse) -> Value {
    assert_eq!(response.status, 200, "{response:?}");
    body(response)
}

/// Asserts the status and error code of a response, and that its body contains `text`.
#[track_caller]
pub(super) fn assert_error(response: &TestResponse, status: u16, code: &str, text: &str) {
    let found = (response.status, response.header("quorate-error"));
    assert!(found == (status, Some(code)) && response.text().contains(text), "{response:?}");
}
