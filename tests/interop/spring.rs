//! A Spring Boot application, configured with the README's snippet, registers itself and loads its
//! configuration: at startup, after a change, and after a node is killed. A `probe` gate on its
//! Actuator endpoint rolls back a change that the application survives but reports as unhealthy.

use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;
use tokio::task::JoinSet;

use super::clients::{compile, java, spring_boot_4};
use super::harness::{Client, Cluster, Key, Options, StagedChange, quorate, wait_until};

/// Timeout for the JVM application to start on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// Timeout for a change to reach the application.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a rollout to end on a busy machine.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(90);
const HEALTH_PATH: &str = "/actuator/health";

fn key() -> Key {
    Key { data_id: "app.yaml".to_owned(), group: "DEFAULT_GROUP".to_owned() }
}

/// Returns the README's `application.properties` with the given server list.
fn readme_properties(servers: &str) -> String {
    let (_, rest) = include_str!("../../README.md").split_once("```properties\n").unwrap();
    let (snippet, _) = rest.split_once("```").unwrap();
    // The config client and the discovery client must both get an explicit address, or they would
    // contact the default one.
    assert_eq!(snippet.matches("server-addr=127.0.0.1:8848").count(), 2, "{snippet}");
    snippet.replace("127.0.0.1:8848", servers)
}

/// A running application. Dropping it kills the process.
pub(super) struct SpringApp {
    client: Client,
    _process: Child,
    _tasks: JoinSet<()>,
    _home: TempDir,
}

impl SpringApp {
    /// Starts an application that listens at `ip`, and reports it as its client and instance
    /// address.
    async fn start(class_path: &str, cluster: &Cluster, ip: Ipv4Addr) -> Self {
        let servers: Vec<String> =
            cluster.clients().iter().map(|client| client.address().to_string()).collect();
        // Like most applications, this one also listens to configs that do not exist.
        let imports = "import=optional:nacos:app,optional:nacos:app-prod.yaml,";
        let properties = readme_properties(&servers.join(",")).replace("import=", imports);
        Self::launch(class_path, ip, "application.properties", &properties).await
    }

    /// Starts an application with one local file. `bootstrap.properties` selects bootstrap mode.
    pub(super) async fn launch(
        class_path: &str,
        ip: Ipv4Addr,
        file: &str,
        properties: &str,
    ) -> Self {
        let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let mut command = java(class_path);
        command.arg(format!("-Dcom.alibaba.nacos.client.local.ip={ip}"));
        command.arg(format!("-Dspring.cloud.bootstrap.enabled={}", file.starts_with("bootstrap")));
        command.arg("app.App").arg(format!("--server.address={ip}")).arg("--server.port=0");
        command.arg(format!("--spring.cloud.nacos.discovery.ip={ip}"));
        std::fs::write(home.path().join(file), properties).unwrap();
        command.current_dir(home.path()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.kill_on_drop(true).spawn().expect("Java starts");
        let mut lines = BufReader::new(process.stdout.take().expect("piped")).lines();
        let mut output = Vec::new();
        let started = async {
            while let Some(line) = lines.next_line().await.expect("text") {
                let port = line.split("Tomcat started on port ").nth(1);
                output.push(line.clone());
                if let Some(port) = port.and_then(|rest| rest.split(' ').next()) {
                    return port.parse::<u16>().expect("a port");
                }
            }
            panic!("the application exited: {output:#?}");
        };
        let port = tokio::time::timeout(START_TIMEOUT, started).await;
        let port = port.unwrap_or_else(|_| panic!("the application did not start: {output:#?}"));
        // Drain the remaining output so that a full pipe does not block the application.
        let mut tasks = JoinSet::new();
        tasks.spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        let client = Client::new((ip, port).into());
        Self { client, _process: process, _tasks: tasks, _home: home }
    }

    fn ip(&self) -> String {
        self.client.address().ip().to_string()
    }

    async fn health(&self) -> Option<u16> {
        Some(self.client.get_path(HEALTH_PATH).await.ok()?.status)
    }

    pub(super) async fn wait_for_greeting(&self, expected: &str) {
        let response = async || {
            let response = self.client.get_path("/greeting").await.ok()?;
            (response.status == 200 && response.text() == expected).then_some(())
        };
        wait_until(expected, REFRESH_TIMEOUT, response).await;
    }

    async fn wait_for_registration(&self, node: &Client) {
        let (ip, port) = (self.ip(), self.client.address().port());
        wait_until("the application to register", REFRESH_TIMEOUT, async || {
            let list = get_json(node, "/nacos/v1/ns/instance/list?serviceName=orders").await?;
            let hosts = list["hosts"].as_array()?;
            hosts.iter().any(|host| host["ip"] == ip && host["port"] == port).then_some(())
        })
        .await;
    }
}

async fn get_json(node: &Client, path: &str) -> Option<Value> {
    serde_json::from_slice(&node.get_path(path).await.ok()?.body).ok()
}

/// Asserts that the server knows the application's optional configs, and reports no problem.
async fn assert_no_warning(node: &Client) {
    let server = format!("http://{}", node.address());
    let shown = wait_until("the optional listeners", REFRESH_TIMEOUT, async || {
        let shown = quorate(&["client", "show", "orders", "--server", &server]).await.stdout;
        shown.contains("app-prod.yaml").then_some(shown)
    })
    .await;
    assert!(!shown.contains("MISSING"), "{shown}");
    let report = quorate(&["doctor", "--server", &server]).await.expect_success();
    assert_eq!(report, "No problems found.\n");
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn spring_boot_application_registers_and_refreshes_config() {
    check_registration_and_refresh(&compile("spring", "spring", &[]).await).await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn spring_boot_4_application_registers_and_refreshes_config() {
    check_registration_and_refresh(&spring_boot_4().await).await;
}

async fn check_registration_and_refresh(class_path: &str) {
    let mut cluster = Cluster::start(3).await;
    let content = "greeting: hello\nlimits:\n  max: 3\n";
    cluster.client(1).publish(&key(), content).await.acknowledged();
    cluster.wait_converged().await;
    let app = SpringApp::start(class_path, &cluster, Ipv4Addr::LOCALHOST).await;
    app.wait_for_greeting("hello 3").await;
    println!("spring: properties at the start: ok");
    app.wait_for_registration(cluster.client(2)).await;
    let content = "greeting: hi\nlimits:\n  max: 4\n";
    cluster.client(0).publish(&key(), content).await.acknowledged();
    app.wait_for_greeting("hi 4").await;
    println!("spring: refreshed after a change: ok");
    assert_no_warning(cluster.client(0)).await;
    cluster.node(0).kill();
    let content = "greeting: hey\nlimits:\n  max: 5\n";
    let published =
        async || cluster.client(1).publish(&key(), content).await.is_acknowledged().then_some(());
    wait_until("a publish", REFRESH_TIMEOUT, published).await;
    app.wait_for_greeting("hey 5").await;
    println!("spring: refreshed with a node killed: ok");
}

/// Waits until all applications listen, have registered, are healthy and return `greeting`.
async fn wait_until_healthy(node: &Client, apps: &[SpringApp], greeting: &str) {
    for app in apps {
        app.wait_for_greeting(greeting).await;
        app.wait_for_registration(node).await;
        let is_healthy = async || (app.health().await == Some(200)).then_some(());
        wait_until("a healthy application", REFRESH_TIMEOUT, is_healthy).await;
    }
    wait_until("the listeners", REFRESH_TIMEOUT, async || {
        let path = "/quorate/v1/configs/clients?group=DEFAULT_GROUP&dataId=app.yaml";
        let listeners = get_json(node, path).await?;
        (listeners["total"] == apps.len() && listeners["current"] == apps.len()).then_some(())
    })
    .await;
}

/// Starts a rollout to one application and then to all, with a `probe` gate.
async fn roll_out(node: &Client, content: &str, bake: &str) -> StagedChange {
    let strategy = json!({
        "steps": [{"count": 1, "bake": bake}, {"percent": 100, "bake": bake}],
        "gates": [{"type": "probe", "path": HEALTH_PATH}],
    });
    StagedChange::start(node, &key(), content, &strategy).await
}

/// Waits until a rollout lists these clients as unrecovered, and returns it.
async fn wait_for_recovery(node: &Client, id: u64, unrecovered: &Value) -> Value {
    wait_until("the probes after the rollback", ROLLOUT_TIMEOUT, async || {
        let rollout = get_json(node, &format!("/quorate/v1/rollouts/{id}")).await;
        rollout.filter(|it| it["unrecovered"] == *unrecovered)
    })
    .await
}

/// Rolls out unhealthy content, waits for the `probe` gate to roll it back, and returns the cause.
async fn check_rollback(node: &Client, content: &str) -> Value {
    let change = roll_out(node, content, "1h").await;
    let gate = change.wait_for_rollback("probe", ROLLOUT_TIMEOUT).await;
    assert!(gate["code"] == "bad_status" && gate["endpoint"].is_null(), "{gate}");
    assert!(gate["message"].as_str().unwrap().contains("503"), "{gate}");
    let mut rollout = change.get().await;
    let timeline = rollout["timeline"].as_array().unwrap();
    assert!(timeline.iter().any(|entry| entry["event"] == "measurement"), "{rollout:#}");
    rollout["cause"].take()
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn probe_flag_rolls_back_value_that_spring_boot_application_survives() {
    check_probe_flag(&compile("spring", "spring", &[]).await).await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn probe_flag_rolls_back_value_that_spring_boot_4_application_survives() {
    check_probe_flag(&spring_boot_4().await).await;
}

async fn check_probe_flag(class_path: &str) {
    let options = Options::default().stable_leader().with("--rollout-check-interval", "1s");
    let cluster = Cluster::start_with(1, &options).await;
    cluster.wait_for_feature_level().await;
    let node = cluster.client(0);
    node.publish(&key(), "greeting: hello\nlimits:\n  max: 3\n").await.acknowledged();
    let apps = [SpringApp::start(class_path, &cluster, Ipv4Addr::new(127, 0, 3, 12)).await];
    wait_until_healthy(node, &apps, "hello 3").await;

    let server = format!("--server=http://{}", node.address());
    let set = ["config", "set", "app.yaml", "limits.max=0", "--probe", HEALTH_PATH, &server];
    let created = quorate(&set).await.expect_success();
    assert!(created.contains("1 client for 5m, 25% for 5m, 100% for 5m"), "{created}");
    let rollout = wait_until("the rollback", ROLLOUT_TIMEOUT, async || {
        get_json(node, "/quorate/v1/rollouts/1").await.filter(|it| it["state"] == "rolled_back")
    })
    .await;
    assert_eq!(rollout["cause"]["gate"]["type"], "probe", "{rollout:#}");
    wait_until_healthy(node, &apps, "hello 3").await;
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn probe_gate_rolls_back_unhealthy_spring_boot_application() {
    let class_path = compile("spring", "spring", &[]).await;
    let options = Options::default().stable_leader().with("--rollout-check-interval", "1s");
    let cluster = Cluster::start_with(1, &options).await;
    cluster.wait_for_feature_level().await;
    let node = cluster.client(0);
    node.publish(&key(), "greeting: hello\nlimits:\n  max: 3\n").await.acknowledged();
    let mut apps = Vec::new();
    for host in [10, 11] {
        apps.push(SpringApp::start(&class_path, &cluster, Ipv4Addr::new(127, 0, 3, host)).await);
    }
    wait_until_healthy(node, &apps, "hello 3").await;

    let cause = check_rollback(node, "greeting: hello\nlimits:\n  max: 0\n").await;
    assert_eq!(cause["restartAddresses"].as_array().map(Vec::len), Some(1), "{cause:#}");
    wait_until_healthy(node, &apps, "hello 3").await;
    wait_for_recovery(node, 1, &json!([])).await;
    println!("spring: recovered after a rollback: ok");

    // After a value that cannot be bound, the SDK takes the restored content for delivered.
    let cause = check_rollback(node, "greeting: hello\nlimits:\n  max: ten\n").await;
    let rollout = wait_for_recovery(node, 2, &cause["restartAddresses"]).await;
    let server = format!("http://{}", node.address());
    let report = quorate(&["doctor", "-s", &server]).await.stdout;
    assert!(report.contains("[rollout_unrecovered]"), "{report}");
    let revision = rollout["redelivery"]["revision"].to_string();
    quorate(&["config", "revert", "--redeliver", &revision, "-s", &server]).await.expect_success();
    wait_until_healthy(node, &apps, "hello 3").await;
    wait_for_recovery(node, 2, &json!([])).await;
    println!("spring: recovered after a redelivery: ok");

    let change = roll_out(node, "greeting: hi\nlimits:\n  max: 4\n", "6s").await;
    change.wait_for_state("completed", ROLLOUT_TIMEOUT).await;
    wait_until_healthy(node, &apps, "hi 4").await;
    println!("spring: a good change completed: ok");

    // Spring Cloud does not reset a bound field when its key disappears, so the canary keeps `min`.
    // The greeting is refreshed after the fields, and shows that the rollback has been applied.
    let cause = check_rollback(node, "greeting: hey\nlimits:\n  max: 4\n  min: 9\n").await;
    let mut unhealthy = Vec::new();
    for app in &apps {
        app.wait_for_greeting("hi 4").await;
        if app.health().await == Some(503) {
            unhealthy.push(app.ip());
        }
    }
    assert_eq!(unhealthy.len(), 1, "{cause:#}");
    assert_eq!(cause["restartAddresses"], json!(unhealthy), "{cause:#}");
    println!("spring: the client that needs a restart is listed: ok");
}
