//! The processes and commands of the team that owns the namespace `dev`.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::operator::Operator;
use crate::gates::apps::connect;
use crate::harness::{GrpcClient, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A process in the group `g`, connected to the first node. Dropping it is a crash.
pub(super) struct DevProcess {
    pub(super) client: GrpcClient,
    token: String,
    address: SocketAddr,
    _health_checks: JoinSet<()>,
}

impl DevProcess {
    pub(super) async fn start(operator: &Operator, address: impl Into<SocketAddr>) -> Self {
        Self::start_with_labels(operator, address.into(), json!({})).await
    }

    pub(super) async fn start_with_labels(
        operator: &Operator,
        address: SocketAddr,
        labels: Value,
    ) -> Self {
        let node = operator.auth.cluster.nodes()[0].grpc();
        let client = connect(node, &address.ip().to_string(), labels).await;
        let mut shared = client.share_connection();
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut ticks = tokio::time::interval(Duration::from_secs(5));
            while shared.request("HealthCheckRequest", &json!({})).await.is_ok() {
                ticks.tick().await;
            }
        });
        Self {
            client,
            token: operator.auth.token("dev").to_owned(),
            address,
            _health_checks: tasks,
        }
    }

    async fn request(&mut self, kind: &str, body: Value) -> Value {
        let response = self.client.request_as(&self.token, kind, &body).await.unwrap();
        assert!(response.is_success(), "{response:?}");
        response.body
    }

    /// Sends `register`, `deregister` or `subscribe`.
    pub(super) async fn send(&mut self, action: &str, service: &str) {
        let kind =
            if action == "subscribe" { "SubscribeServiceRequest" } else { "InstanceRequest" };
        let body = json!({"namespace": "dev", "groupName": "g", "type": format!("{action}Instance"),
            "serviceName": service, "subscribe": true, "clusters": "",
            "instance": {"ip": self.address.ip(), "port": self.address.port()}});
        self.request(kind, body).await;
    }

    pub(super) async fn read(&mut self, data_id: &str) -> Value {
        let key = json!({"tenant": "dev", "group": "g", "dataId": data_id});
        self.request("ConfigQueryRequest", key).await
    }

    /// Reads a config and listens to it. Returns the content.
    pub(super) async fn listen(&mut self, data_id: &str) -> String {
        loop {
            let config = self.read(data_id).await;
            let key =
                json!({"tenant": "dev", "group": "g", "dataId": data_id, "md5": config["md5"]});
            let body = json!({"listen": true, "configListenContexts": [key]});
            if self.request("ConfigBatchListenRequest", body).await["changedConfigs"] == json!([]) {
                return config["content"].as_str().unwrap().to_owned();
            }
        }
    }
}

impl Operator {
    /// Runs a command line as `dev`, which must succeed. Returns both outputs.
    pub(super) async fn as_dev(&self, line: &str, input: &str) -> String {
        let output = self.run_as("dev", line, input).await;
        assert!(output.success, "{line}: {output:?}");
        output.stdout + &output.stderr
    }

    /// Repeats a command line as `dev` until its output has all `parts`, and returns that output.
    pub(super) async fn expect(&self, line: &str, parts: &[&str]) -> String {
        let deadline = Instant::now() + TIMEOUT;
        wait_until(line, 2 * TIMEOUT, async || {
            let text = self.run_as("dev", line, "").await.stdout;
            let is_found = parts.iter().all(|it| text.contains(it));
            assert!(is_found || Instant::now() < deadline, "`{line}` lacks {parts:?}:\n{text}");
            is_found.then_some(text)
        })
        .await
    }
}

/// Returns the command that `text` suggests, from `start` on.
pub(super) fn suggested<'a>(text: &'a str, start: &str) -> &'a str {
    let at = text.find(start).unwrap_or_else(|| panic!("{start:?} is not in:\n{text}"));
    text.split_at(at).1.split(['`', '\n']).next().unwrap()
}
