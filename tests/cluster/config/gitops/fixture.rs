//! One node, and a directory for the trees that are applied to it.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::auth::fixture::admin_command;
use crate::harness::{Client, Cluster, CommandOutput, Options, wait_until_eq};

/// A strategy that keeps its rollout open.
pub(super) const HELD: &str = r#"{"steps":[{"percent":100,"bake":"1h","manual":true}]}"#;

pub(super) struct Workspace {
    cluster: Cluster,
    home: TempDir,
}

fn options() -> Options {
    Options::default().long_write_deadline().with("--rollout-check-interval", "100ms")
}

impl Workspace {
    pub(super) async fn start() -> Self {
        let cluster = Cluster::start_standalone(&options()).await;
        cluster.wait_for_feature_level().await;
        let workspace = Self { cluster, home: tempfile::tempdir().unwrap() };
        workspace.ok("namespace create prod").await;
        workspace
    }

    pub(super) async fn restart(&mut self) {
        self.cluster.node(0).stop().await;
        self.cluster.node(0).start();
        self.cluster.wait_ready().await;
    }

    /// Starts a new cluster from a backup in the directory.
    pub(super) async fn restore(&self, backup: &str) -> Self {
        let mut cluster = self.cluster.prepare_second(&options());
        let data_dir = cluster.nodes()[0].data_dir();
        crate::storage::backup::restore(&self.path(backup), &data_dir).await.expect_success();
        cluster.start_all();
        cluster.wait_ready().await;
        cluster.wait_for_feature_level().await;
        Self { cluster, home: tempfile::tempdir().unwrap() }
    }

    pub(super) fn client(&self) -> &Client {
        self.cluster.client(0)
    }

    /// Writes files into a new directory, and returns its path.
    pub(super) fn check_out(&self, files: &[(&str, &str)]) -> String {
        let tree = tempfile::tempdir_in(self.home.path()).unwrap().keep().display().to_string();
        for (name, content) in files {
            self.write(&format!("{tree}/{name}"), content);
        }
        tree
    }

    /// Returns the command of a CI job in a fresh checkout.
    pub(super) fn job(&self, files: &[(&str, &str)], flags: &str) -> String {
        format!("apply -f {} --prune {flags}", self.check_out(files))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    pub(super) fn delete(&self, name: &str) {
        fs::remove_file(self.path(name)).unwrap();
    }

    /// Runs a command in which `~` stands for the directory.
    pub(super) async fn run(&self, line: &str) -> CommandOutput {
        let home = self.home.path().to_str().unwrap();
        let words: Vec<_> = line.split_whitespace().map(|it| it.replace('~', home)).collect();
        admin_command(&self.cluster, &words.iter().map(String::as_str).collect::<Vec<_>>()).await
    }

    /// Runs a command that must succeed, and returns both of its outputs.
    pub(super) async fn ok(&self, line: &str) -> String {
        let output = self.run(line).await;
        assert!(output.success, "{line}: {output:#?}");
        output.stderr + &output.stdout
    }

    /// Runs a command that must exit with 1 and write nothing, and returns both of its outputs.
    pub(super) async fn fails(&self, line: &str) -> String {
        let before = self.revision().await;
        let output = self.run(line).await;
        assert_eq!(output.code, Some(1), "{line}: {output:#?}");
        assert_eq!(self.revision().await, before, "{line}: {output:#?}");
        output.stderr + &output.stdout
    }

    async fn get(&self, path: &str) -> Value {
        serde_json::from_slice(&self.cluster.client(0).get_path(path).await.unwrap().body).unwrap()
    }

    /// Returns the revision of the last config change.
    pub(super) async fn revision(&self) -> u64 {
        let history = self.get("/quorate/v1/history?limit=1").await;
        history["records"][0]["revision"].as_u64().unwrap_or_default()
    }

    /// Publishes `NAMESPACE/GROUP/DATA-ID` as the user `ada`, with the note `INC-7`.
    pub(super) async fn publish(&self, name: &str, content: &str) {
        let parts: Vec<_> = name.split('/').collect();
        let publish = json!({"namespace": parts[0], "group": parts[1], "dataId": parts[2],
            "content": content});
        let body = json!({"changes": [{"publish": publish}], "user": "ada", "note": "INC-7"});
        let client = self.cluster.client(0);
        let response = client.post_json("/quorate/v1/changes", &body.to_string()).await.unwrap();
        assert_eq!(response.status, 200, "{response:?}");
    }

    pub(super) async fn read(&self, name: &str) -> Option<String> {
        let parts: Vec<_> = name.split('/').collect();
        let query = format!("tenant={}&group={}&dataId={}", parts[0], parts[1], parts[2]);
        let path = format!("/nacos/v1/cs/configs?{query}&consistency=linearizable");
        self.cluster.client(0).get_path(&path).await.unwrap().content().map(str::to_owned)
    }

    pub(super) async fn assert_content(&self, name: &str, expected: Option<&str>) {
        assert_eq!(self.read(name).await.as_deref(), expected, "{name}");
    }

    /// Returns the server's plan for restoring `prod` with pruning.
    pub(super) async fn plan_restore(&self, revision: u64) -> Value {
        let body = json!({"namespace": "prod", "revision": revision, "prune": true}).to_string();
        let response = self.cluster.client(0).post_json("/quorate/v1/restore/plan", &body).await;
        serde_json::from_slice(&response.unwrap().body).unwrap()
    }

    pub(super) async fn is_open(&self, rollout: u64) -> bool {
        let rollout = self.get(&format!("/quorate/v1/rollouts/{rollout}")).await;
        rollout["state"] == "running" || rollout["state"] == "paused"
    }

    pub(super) async fn wait_for_start(&self, rollout: u64) {
        wait_until_eq(true, || self.is_open(rollout)).await;
    }
}

#[track_caller]
pub(super) fn assert_contains(output: &str, expected: &str) {
    assert!(output.contains(expected), "{expected:?} is not in:\n{output}");
}
