//! A cluster with two teams, and the commands and requests that the tests share.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use crate::auth::fixture::AuthCluster;
use crate::harness::{CommandOutput, Options, quorate_with};

pub(super) const TEAMS: &str = r#"[namespaces]
test = { developers = "rw" }
stage = { developers = "m" }
prod = {}

[teams.shop]
groups = ["shop"]
developers = ["ada"]
reviewers = ["bob"]
applications.orders = { services = ["orders"], reads = ["pay/rates"] }

[teams.pay]
groups = ["pay"]
reviewers = ["eve"]
applications.billing = { services = ["billing"] }
"#;

pub(super) struct TeamsCluster {
    pub(super) auth: AuthCluster,
    pub(super) home: TempDir,
    pub(super) admin: String,
    /// The tokens of the people in [`TEAMS`]. Each also has a role of their own name.
    pub(super) ada: String,
    pub(super) bob: String,
    pub(super) eve: String,
}

impl TeamsCluster {
    /// Starts a node with the people of [`TEAMS`], without applying the file.
    pub(super) async fn start() -> Self {
        let options = Options::default().long_write_deadline();
        let options = options.with("--rollout-check-interval", "100ms");
        let auth = AuthCluster::start_with(1, options).await;
        Self {
            home: tempfile::tempdir().unwrap(),
            admin: auth.token("nacos").to_owned(),
            ada: auth.add_user("ada", "sandbox:*:*", "r").await,
            bob: auth.add_user("bob", "sandbox:*:*", "r").await,
            eve: auth.add_user("eve", "sandbox:*:*", "r").await,
            auth,
        }
    }

    pub(super) async fn with_teams() -> Self {
        let this = Self::start().await;
        this.apply(TEAMS, "").await.expect_success();
        this
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.auth.cluster.client(0).address())
    }

    /// Writes a file below the home directory, and returns its path.
    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    pub(super) async fn run_at(&self, url: &str, token: &str, line: &str) -> CommandOutput {
        let words: Vec<_> = line.split_whitespace().chain(["--server", url]).collect();
        quorate_with(&words, &[("QUORATE_TOKEN", token)], "").await
    }

    pub(super) async fn run(&self, token: &str, line: &str) -> CommandOutput {
        self.run_at(&self.url(), token, line).await
    }

    pub(super) async fn as_admin(&self, line: &str) -> String {
        self.run(&self.admin, line).await.expect_success()
    }

    pub(super) async fn apply(&self, text: impl AsRef<[u8]>, flags: &str) -> CommandOutput {
        self.apply_at(&self.url(), text, flags).await
    }

    pub(super) async fn apply_at(
        &self,
        url: &str,
        text: impl AsRef<[u8]>,
        flags: &str,
    ) -> CommandOutput {
        let path = self.write("teams.toml", text);
        self.run_at(url, &self.admin, &format!("access apply -f {path} {flags}")).await
    }

    pub(super) async fn credential(&self, account: &str) -> String {
        self.as_admin(&format!("user password {account} --generate")).await.trim().to_owned()
    }

    /// Returns the users, roles, tokens and mappings.
    pub(super) async fn records(&self) -> Value {
        let (status, body) = self.auth.request_as("nacos", "GET", "/quorate/v1/access").await;
        assert_eq!(status, 200, "{body}");
        serde_json::from_str(&body).unwrap()
    }

    /// Returns the record with this name in a list such as `users`, or null.
    pub(super) async fn record(&self, list: &str, name: &str) -> Value {
        let records = self.records().await;
        let found = records[list].as_array().unwrap().iter().find(|it| it["name"] == name);
        found.cloned().unwrap_or_default()
    }

    pub(super) async fn is_allowed(&self, token: &str, method: &str, path: &str) -> bool {
        let headers = [("accessToken", token)];
        let response = self.auth.cluster.client(0).call_with(method, path, &headers).await.unwrap();
        assert!(matches!(response.status, 200 | 403 | 404), "{method} {path}: {response:?}");
        response.status != 403
    }

    /// Tries to read and to write `NAMESPACE/GROUP/DATA_ID`, and returns the letters of what worked.
    pub(super) async fn config_access(&self, token: &str, name: &str) -> String {
        let [namespace, group, data_id] = split(name);
        let path =
            format!("/nacos/v1/cs/configs?tenant={namespace}&group={group}&dataId={data_id}");
        self.letters(token, &path, &format!("{path}&content=x")).await
    }

    /// Like [`Self::config_access`], for listing and registering the instances of a service.
    pub(super) async fn service_access(&self, token: &str, name: &str) -> String {
        let [namespace, group, service] = split(name);
        let query = format!("namespaceId={namespace}&groupName={group}&serviceName={service}");
        let register = format!("/nacos/v1/ns/instance?{query}&ip=127.0.0.1&port=80");
        self.letters(token, &format!("/nacos/v1/ns/instance/list?{query}"), &register).await
    }

    async fn letters(&self, token: &str, read: &str, write: &str) -> String {
        let mut letters = String::new();
        letters.extend(self.is_allowed(token, "GET", read).await.then_some('r'));
        letters.extend(self.is_allowed(token, "POST", write).await.then_some('w'));
        letters
    }

    /// Makes every change in `prod` need an approval.
    pub(super) async fn require_approvals(&self) {
        let policy = self.write("policy.json", r#"{"rules": [{"group": "*", "approvals": 1}]}"#);
        self.as_admin(&format!("config publish prod/QUORATE/policy.json --file {policy}")).await;
    }

    /// Returns the command of a team's CI job, whose tree has one file for each team.
    pub(super) fn job(&self, team: &str) -> String {
        self.write("tree/prod/shop/app.yaml", "a: 1\n");
        self.write("tree/prod/pay/app.yaml", "b: 1\n");
        format!("apply -f {} -n prod -g {team} --prune", self.home.path().join("tree").display())
    }

    /// Returns the ID of the only rollout that a user sees.
    pub(super) async fn only_rollout(&self, token: &str) -> Option<u64> {
        let headers = [("accessToken", token)];
        let path = "/quorate/v1/rollouts?namespace=prod";
        let response = self.auth.cluster.client(0).get_with(path, &headers).await.unwrap();
        let list: Value = serde_json::from_slice(&response.body).unwrap();
        let rollouts = list["rollouts"].as_array().unwrap_or_else(|| panic!("{list}"));
        assert!(rollouts.len() <= 1, "{list}");
        rollouts.first()?["id"].as_u64()
    }
}

fn split(name: &str) -> [&str; 3] {
    name.split('/').collect::<Vec<_>>().try_into().unwrap()
}

#[track_caller]
pub(super) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}
