//! Two Spring applications share a config, a host and a user, and only one of them listens. The
//! notes on a change and the list of keys must agree with the values that the applications use.

use std::net::Ipv4Addr;
use std::time::Duration;

use serde_json::{Value, json};

use super::clients::compile;
use super::harness::{Cluster, CommandOutput, Options, quorate_with, wait_until};
use super::spring::SpringApp;

const TIMEOUT: Duration = Duration::from_secs(90);
const PASSWORD: &str = "S3cret!x";
const UNHEARD: &str = "payments does not listen to public/DEFAULT_GROUP/shared.yaml (1 client: ";
const DEFINED: &str = "orders also gets limits.max from public/DEFAULT_GROUP/orders.yaml";

async fn run(cluster: &Cluster, command: &str, input: &str) -> CommandOutput {
    let server = cluster.client(0).address().to_string();
    let data_dir = cluster.nodes()[0].data_dir();
    let mut args: Vec<_> = command.split(' ').collect();
    args.extend(["--server", &server, "--data-dir", data_dir.to_str().unwrap()]);
    let output = quorate_with(&args, &[], input).await;
    assert!(output.success, "{command}: {output:?}");
    output
}

/// Returns whether a command has printed exactly the two notes.
fn has_notes(output: &CommandOutput, state: &str) -> bool {
    let notes: Vec<_> =
        output.stderr.lines().filter_map(|it| it.strip_prefix("quorate: note: ")).collect();
    matches!(notes[..], [unheard, DEFINED] if unheard.starts_with(&format!("{UNHEARD}{state}")))
}

async fn wait_for_notes(cluster: &Cluster, state: &str) {
    wait_until(state, TIMEOUT, async || {
        let output = run(cluster, "config set shared.yaml limits.max=99 --dry-run", "").await;
        println!("{}", output.stderr);
        has_notes(&output, state).then_some(())
    })
    .await;
}

async fn definitions(cluster: &Cluster, application: &str) -> Value {
    let output = run(cluster, &format!("client show {application} --keys --json"), "").await;
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    let keys = report["groups"][0]["keys"].as_array().unwrap().iter();
    let all = keys.flat_map(|key| key["definitions"].as_array().unwrap());
    all.map(|it| json!([it["key"], it["dataId"], it["value"]])).collect()
}

async fn check_keys(cluster: &Cluster) {
    let orders = json!([
        ["limits.max", "orders.yaml", "40"],
        ["limits.max", "shared.yaml", "50"],
        ["greeting", "shared.yaml", "new"]
    ]);
    assert_eq!(definitions(cluster, "orders").await, orders);
    let payments = json!([["greeting", "shared.yaml", "old"], ["limits.max", "shared.yaml", "10"]]);
    assert_eq!(definitions(cluster, "payments").await, payments);
}

#[tokio::test]
#[ignore = "applications: builds a Java application"]
async fn notes_and_keys_match_spring_applications_across_node_restart() {
    let current = compile("spring", "spring", &[]).await;
    // Spring Cloud Alibaba 2025.0 no longer loads `shared-configs`.
    let older = compile("spring-2023", "spring", &["-Dalibaba.version=2023.0.1.0"]).await;
    let home = tempfile::tempdir().unwrap();
    let mut options = Options::default().stable_leader().with("--auth", "enforce");
    for (flag, text) in
        [("--cluster-secret-file", "a secret of all nodes"), ("--first-password-file", PASSWORD)]
    {
        let path = home.path().join(flag);
        std::fs::write(&path, text).unwrap();
        options = options.with(flag, path.to_str().unwrap());
    }
    let mut cluster = Cluster::start_with(3, &options).await;
    let shared =
        run(&cluster, "config publish shared.yaml --json", "greeting: old\nlimits:\n  max: 10\n")
            .await;
    let revision = serde_json::from_str::<Value>(&shared.stdout).unwrap()["revision"].take();
    run(&cluster, "config publish orders.yaml", "limits.max: 40\n").await;

    let servers: Vec<_> = cluster.clients().iter().map(|it| it.address().to_string()).collect();
    let start = async |class_path: &str, file: &str, name: &str, own: &str| {
        let mut properties = format!("spring.application.name={name}\n{own}\n");
        for client in ["config", "discovery"] {
            for (key, value) in [
                ("server-addr", &*servers.join(",")),
                ("username", "nacos"),
                ("password", PASSWORD),
            ] {
                properties += &format!("spring.cloud.nacos.{client}.{key}={value}\n");
            }
        }
        SpringApp::launch(class_path, Ipv4Addr::LOCALHOST, file, &properties).await
    };
    let shared_configs = "spring.cloud.nacos.config.shared-configs[0].data-id=shared.yaml";
    let payments = start(&older, "bootstrap.properties", "payments", shared_configs).await;
    let imports = "spring.config.import=nacos:shared.yaml,nacos:orders.yaml";
    let orders = start(&current, "application.properties", "orders", imports).await;
    let holds = format!("holds revision {revision} ");
    wait_for_notes(&cluster, &holds).await;

    let output =
        run(&cluster, "config set shared.yaml greeting=new limits.max=50 --wait", "").await;
    assert!(has_notes(&output, &holds) && output.stdout.contains("1 of 1 clients"), "{output:?}");
    orders.wait_for_greeting("new 40").await;
    payments.wait_for_greeting("old 10").await;
    check_keys(&cluster).await;

    for index in 0..3 {
        cluster.node(index).stop().await;
        cluster.node(index).start();
        cluster.wait_ready().await;
    }
    wait_for_notes(&cluster, &format!("last read revision {revision} at ")).await;
    payments.wait_for_greeting("old 10").await;
    check_keys(&cluster).await;
}
