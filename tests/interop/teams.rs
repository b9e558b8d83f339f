//! Dubbo in Java and Go with the accounts that `quorate access apply` derives. One team provides an
//! interface, another calls it, and the server must deny neither a request.

use std::fs;
use std::process::Stdio;

use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::JVM_START_TIMEOUT;
use super::clients::{compile, dubbo_go, java};
use crate::harness::{Cluster, Options, quorate, wait_until};

const TEAMS: &str = r#"
namespaces.prod = {}
[teams.pay]
groups = ["pay"]
applications.provider.interfaces = ["pair.Pair$Greeter", "greet.Greeter"]
[teams.shop]
groups = ["shop"]
applications.consumer.dubbo = true
"#;

/// A node that enforces the roles of [`TEAMS`].
struct DubboTeams {
    cluster: Cluster,
    home: TempDir,
}

impl DubboTeams {
    async fn start() -> Self {
        let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let file = |name: &str, content: &str| {
            let path = home.path().join(name);
            fs::write(&path, content).unwrap();
            path.display().to_string()
        };
        let secret = file("secret", "a secret of all nodes");
        let teams = file("teams.toml", TEAMS);
        let options = Options::default().with("--auth", "enforce");
        let cluster = Cluster::start_with(1, &options.with("--cluster-secret-file", secret)).await;
        let this = Self { cluster, home };
        this.cli(&["access", "apply", "-f", &teams]).await;
        this
    }

    fn address(&self) -> String {
        self.cluster.client(0).address().to_string()
    }

    /// Runs a command with the operator key.
    async fn cli(&self, args: &[&str]) -> String {
        let server = format!("--server=http://{}", self.address());
        let data = format!("--data-dir={}", self.cluster.nodes()[0].data_dir().display());
        quorate(&[args, &[server.as_str(), data.as_str()]].concat()).await.expect_success()
    }

    /// Runs the provider and then the consumer. `command` gets the role, the user and the password.
    async fn call(&self, command: impl Fn(&str, &str, &str) -> Command) {
        let mut processes = Vec::new();
        for (role, user) in [("provider", "pay.provider.prod"), ("consumer", "shop.consumer.prod")]
        {
            let password = self.cli(&["user", "password", user, "--generate"]).await;
            processes.push(self.spawn(role, command(role, user, password.trim())).await);
            wait_until("the provider's instance and mapping", JVM_START_TIMEOUT, async || {
                let services = self.cli(&["service", "list", "-n", "prod"]).await;
                let configs = self.cli(&["config", "list", "-n", "prod"]).await;
                (services.contains("/provider ") && configs.contains("prod/mapping/")).then_some(())
            })
            .await;
        }
        let denials = self.cli(&["auth", "denials", "--json"]).await;
        let denials: Value = serde_json::from_str(&denials).unwrap();
        assert!(denials["refusals"].as_array().unwrap().is_empty(), "{denials:#}");
    }

    async fn spawn(&self, role: &str, mut command: Command) -> Child {
        let home = self.home.path().join(role);
        fs::create_dir(&home).unwrap();
        command.current_dir(home).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.kill_on_drop(true).spawn().expect("the program starts");
        let mut lines = BufReader::new(process.stdout.as_mut().expect("piped")).lines();
        let line = tokio::time::timeout(2 * JVM_START_TIMEOUT, lines.next_line()).await;
        let line = line.expect("a line in time").unwrap().unwrap_or_default();
        assert!(line.starts_with("ok   "), "{role}: {line}");
        process
    }
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn dubbo_java_runs_with_derived_accounts() {
    let class_path = compile("dubbo", "dubbo", &[]).await;
    let teams = DubboTeams::start().await;
    let node = teams.address();
    let command = |role: &str, user: &str, password: &str| {
        let registry = format!("{node}?namespace=prod&username={user}&password={password}");
        let mut command = java(&class_path);
        // The default mode registers both the application and its interfaces.
        command.args(["pair.Single", role, "local", &registry, "all"]);
        command
    };
    teams.call(command).await;
}

#[tokio::test]
#[ignore = "applications: builds a Go application"]
async fn dubbo_go_runs_with_derived_accounts() {
    let program = dubbo_go().await;
    let teams = DubboTeams::start().await;
    let node = teams.address();
    let command = |role: &str, user: &str, password: &str| {
        let mut command = Command::new(&program);
        command.args(["-server", &node, "-role", role, "-namespace", "prod"]);
        command.args(["-username", user, "-password", password]);
        command
    };
    teams.call(command).await;
}
