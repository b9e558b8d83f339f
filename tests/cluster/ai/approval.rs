//! Under a policy, every registry command can be requested for approval or made as an emergency.

use serde_json::{Value, json};

use super::samples::{card, parameter, server};
use crate::auth::fixture::AuthCluster;
use crate::harness::{CommandOutput, Options, quorate_with, wait_until_eq};

/// Every command that writes, in an order in which each changes something.
const WRITES: [&str; 8] = [
    "mcp publish --url http://127.0.0.1:7001/mcp",
    "mcp publish --url http://127.0.0.1:7002/mcp --version 2",
    "mcp set-latest notes 2",
    "mcp disable notes --tool add",
    "mcp disable notes",
    "mcp delete notes --version 1",
    "agent-card publish",
    "agent-card delete notes",
];

/// A node whose namespace `public` requires an approval and a strategy.
struct GuardedRegistry(AuthCluster);

impl GuardedRegistry {
    async fn start() -> Self {
        let auth = AuthCluster::start_with(1, Options::default().long_write_deadline()).await;
        let policy = json!({"rules": [{"group": "*", "approvals": 1, "strategy": "standard"}]});
        let policy = parameter("content", &policy);
        let path = format!("/nacos/v1/cs/configs?group=QUORATE&dataId=policy.json&{policy}");
        assert_eq!(auth.request_as("nacos", "POST", &path).await.1, "true");
        Self(auth)
    }

    /// Returns the token of a new user whose only permission is on one name in the registry.
    async fn user(&self, user: &str, name: &str, actions: &str) -> String {
        self.0.add_user(user, &format!("public:*:ai/{name}"), actions).await
    }

    async fn run(&self, token: &str, command: &str) -> CommandOutput {
        let mut server = server("notes", "1", "mcp-sse");
        server["toolSpec"] = json!({"tools": [{"name": "add"}]});
        let input = if command.starts_with("mcp") { server } else { card("notes", "1") };
        let input = if command.contains("publish") { input.to_string() } else { String::new() };
        let address = self.0.cluster.client(0).address().to_string();
        let variables = [("QUORATE_SERVER", &*address), ("QUORATE_TOKEN", token)];
        quorate_with(&command.split(' ').collect::<Vec<_>>(), &variables, &input).await
    }

    async fn fails(&self, token: &str, command: &str, text: &str) {
        let output = self.run(token, command).await;
        assert!(output.code != Some(0) && output.stderr.contains(text), "{command}: {output:#?}");
    }

    async fn get(&self, path: &str) -> String {
        self.0.request_as("nacos", "GET", path).await.1
    }

    async fn entries(&self) -> String {
        let server = self.get("/v3/console/ai/mcp?mcpName=notes").await;
        server + &self.get("/v3/console/ai/a2a?agentName=notes").await
    }
}

#[tokio::test]
async fn every_write_can_be_requested_and_approved() {
    let registry = GuardedRegistry::start().await;
    let author = registry.user("author", "notes", "rw").await;
    let reviewer = registry.user("reviewer", "notes", "rv").await;
    let other = registry.user("other", "weather", "rwv").await;
    for (id, command) in (1..).zip(WRITES) {
        let before = registry.entries().await;
        registry.fails(&author, command, "--request-approval").await;
        let request = format!("{command} --request-approval --json");
        let result = registry.run(&author, &request).await.expect_success();
        assert_eq!(serde_json::from_str::<Value>(&result).unwrap()["rollout"], id);
        assert_eq!(registry.entries().await, before, "{command}");
        if id == 1 {
            registry.fails(&author, &request, "rollout abort 1").await;
            registry.fails(&author, "rollout approve 1", "403").await;
            for action in ["show", "approve", "abort"] {
                registry.fails(&other, &format!("rollout {action} 1"), "403").await;
            }
            let shown = registry.run(&reviewer, "rollout show 1").await.expect_success();
            assert!(shown.contains("7001"), "{shown}");
        }
        registry.run(&reviewer, &format!("rollout approve {id}")).await.expect_success();
        wait_until_eq(true, || async { registry.entries().await != before }).await;
    }
    for (version, expected) in [(1, false), (2, true)] {
        let path =
            format!("/nacos/v1/ns/instance/list?serviceName=mcp-endpoints@@notes::{version}");
        wait_until_eq(expected, || async { registry.get(&path).await.contains("127.0.0.1") }).await;
    }
    registry.run(&author, "config revert --rollout-id 8").await.expect_success();
    registry.run(&author, "agent-card get notes").await.expect_success();
}

#[tokio::test]
async fn every_write_can_be_an_audited_emergency() {
    let registry = GuardedRegistry::start().await;
    let author = registry.user("author", "notes", "rw").await;
    let operator = registry.user("oncall", "notes", "rwa").await;
    for (number, command) in WRITES.into_iter().enumerate() {
        let before = registry.entries().await;
        let emergency = format!("{command} --emergency incident-{number}");
        registry.fails(&author, &emergency, "administer").await;
        registry.fails(&operator, &format!("{command} --emergency="), "invalid emergency").await;
        registry.run(&operator, &emergency).await.expect_success();
        assert_ne!(registry.entries().await, before, "{command}");
        let audit = registry.get("/quorate/v1/audit?action=policy%20emergency").await;
        assert!(audit.contains(&format!("incident-{number}")), "{audit}");
    }
}
