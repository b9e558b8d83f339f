//! Draining by operators and by applications, in every order.

use std::time::Duration;

use serde_json::{Value, json};

use crate::auth::fixture::{AuthCluster, FORBIDDEN, admin_ok};
use crate::harness::{GrpcClient, assert_holds, wait_until, wait_until_eq};

const INSTANCE: &str = "namespaceId=dev&groupName=g&serviceName=s&ip=127.0.0.1&port=1";

/// One instance of the team `dev`.
struct Drained {
    auth: AuthCluster,
    /// The application's connection. Without one, it uses HTTP with the parameters in `kind`.
    grpc: Option<GrpcClient>,
    kind: &'static str,
}

impl Drained {
    async fn start(nodes: usize) -> Self {
        Self { auth: AuthCluster::start(nodes).await, grpc: None, kind: "" }
    }

    async fn connect(&mut self) {
        self.grpc = Some(GrpcClient::set_up(self.auth.cluster.nodes()[0].grpc()).await.unwrap());
    }

    async fn restart(&mut self) {
        self.auth.cluster.kill_all();
        self.auth.cluster.start_all();
        self.auth.cluster.wait_ready().await;
    }

    async fn http(&self, method: &str, route: &str, extra: &str) -> String {
        let path = format!("/nacos/v1/ns/instance{route}?{INSTANCE}{}{extra}", self.kind);
        let (status, text) = self.auth.request_as("dev", method, &path).await;
        assert_eq!(status, 200, "{path}: {text}");
        text
    }

    async fn register(&mut self, enabled: bool) {
        let Some(grpc) = &mut self.grpc else {
            self.http("POST", "", &format!("&enabled={enabled}")).await;
            return;
        };
        let body = json!({"namespace": "dev", "groupName": "g", "serviceName": "s",
            "type": "registerInstance", "instance": {"ip": "127.0.0.1", "port": 1, "enabled": enabled}});
        let response = grpc.request_as(self.auth.token("dev"), "InstanceRequest", &body).await;
        assert!(response.unwrap().is_success());
    }

    async fn is_served(&self) -> bool {
        self.http("GET", "/list", "").await.contains("127.0.0.1")
    }

    async fn is_served_after_beat(&self) -> bool {
        let response = self.http("PUT", "/beat", "&beat=%7B%22weight%22%3A1%7D").await;
        assert!(response.contains("10200"), "{response}");
        self.is_served().await
    }

    async fn cli(&self, verb: &str, rest: &[&str]) -> String {
        admin_ok(&self.auth.cluster, &[&["service", verb, "dev/g/s"], rest].concat()).await
    }

    async fn overrides(&self) -> Value {
        let rows: Value = serde_json::from_str(&self.cli("get", &["--json"]).await).unwrap();
        rows[0]["overrides"].clone()
    }

    /// Runs steps, each prefixed with `+` if consumers then receive the instance, or else with `-`.
    /// `up`, `down` and `beat` come from the application, and the others from an operator.
    async fn run(&mut self, steps: &str) {
        for (at, step) in steps.split(' ').enumerate() {
            let (sign, action) = step.split_at(1);
            match action {
                "up" | "down" => self.register(action == "up").await,
                "beat" => _ = self.is_served_after_beat().await,
                "put" => drop(self.http("PUT", "", "&enabled=false&weight=7").await),
                "delete" => drop(self.http("DELETE", "", "").await),
                "weight" => drop(self.cli("weight", &["2", "127.0.0.1:1"]).await),
                verb => drop(self.cli(verb, &["127.0.0.1:1"]).await),
            }
            assert_eq!(self.is_served().await, sign == "+", "step {at} of {steps} {}", self.kind);
        }
    }
}

#[tokio::test]
async fn application_drains_itself_after_operator_changes() {
    let mut it = Drained::start(1).await;
    for kind in ["&ephemeral=false", "&ephemeral=true", ""] {
        it.kind = kind;
        if kind.is_empty() {
            it.connect().await;
        }
        it.run("+up -disable +enable -down -weight +up").await;
        assert_eq!(it.overrides().await, json!(["weight"]));
        // The application cannot undo an operator's drain, and an operator can overrule its own.
        it.run("-disable -down -up -down +enable +down +weight").await;
        assert_eq!(it.overrides().await, json!(["enabled", "weight"]));
        it.run("+up -down -delete").await;
    }
}

#[tokio::test]
async fn instance_that_starts_disabled_stays_enabled_after_restart() {
    let mut it = Drained::start(1).await;
    it.connect().await;
    it.run("-down +enable").await;
    it.restart().await;
    it.connect().await;
    it.run("+down +up -down").await;
}

#[tokio::test]
async fn application_drains_itself_on_all_nodes_and_without_quorum() {
    let mut it = Drained::start(3).await;
    it.connect().await;
    it.run("+up -disable +enable").await;
    it.auth.wait_applied().await;
    let path =
        format!("/nacos/v1/ns/instance/list?{INSTANCE}&accessToken={}", it.auth.token("dev"));
    for enabled in [true, false, true] {
        it.register(enabled).await;
        for client in it.auth.cluster.clients() {
            let served =
                async || client.get_path(&path).await.unwrap().text().contains("127.0.0.1");
            wait_until_eq(enabled, served).await;
        }
    }
    it.auth.cluster.node(1).kill();
    it.auth.cluster.node(2).kill();
    it.run("-down").await;
}

#[tokio::test]
async fn disabled_and_deleted_instance_stays_disabled_despite_heartbeats() {
    let mut it = Drained::start(1).await;
    it.run("+up -put -delete -beat -delete -up").await;
    assert_eq!(it.overrides().await, json!(["deleted"]));
    assert!(it.cli("get", &[]).await.contains("stays disabled for a minute"));
    let path = format!("/nacos/v1/ns/instance?{INSTANCE}");
    it.auth.assert_denied("one", "PUT", &path, FORBIDDEN).await;
    let other_team = path.replace("=dev", "=prod");
    assert_eq!(it.auth.request_as("nacos", "POST", &other_team).await.0, 200);
    let (_, list) = it.auth.request_as("nacos", "GET", &other_team.replace('?', "/list?")).await;
    assert!(list.contains("127.0.0.1"), "{list}");
    it.restart().await;
    it.run("-beat +enable").await;
    assert!(it.http("GET", "/list", "").await.contains(r#""weight":1.0"#));

    // Only an operator's drain outlasts the deletion.
    it.run("-delete +beat -down -delete +up -put -delete -beat -weight").await;
    it.connect().await;
    it.run("+up").await;
    // The first deletion removes the HTTP registration, and the second the gRPC registration.
    it.run("-put -delete -up -delete +up").await;
}

#[tokio::test]
#[ignore = "long-faults: waits for the minute after a deletion"]
async fn heartbeats_do_not_extend_minute_after_deletion() {
    let mut it = Drained::start(3).await;
    it.run("+up -put -delete -beat -weight").await;
    let is_drained = async || !it.is_served_after_beat().await;
    assert_holds("the instance is disabled", Duration::from_secs(45), is_drained).await;
    let served = async || it.is_served_after_beat().await.then_some(());
    wait_until("the end of the minute", Duration::from_secs(45), served).await;
    assert_eq!(it.overrides().await, json!(["weight"]));
}
