//! `quorate doctor`, and `quorate cluster status` on a follower.

use std::fs;

use serde_json::{Value, json};

use crate::auth::fixture::{AuthCluster, admin_ok, config_path};
use crate::harness::{
    Cluster, CommandOutput, Node, Options, READY_TIMEOUT, ReceiverMode, WebhookReceiver, quorate,
    quorate_with, wait_until, wait_until_eq,
};

/// Runs a command with the node's operator key.
async fn run_on(node: &Node, command: &str) -> CommandOutput {
    let (server, data) = (format!("http://{}", node.client().address()), node.data_dir());
    let mut args: Vec<&str> = command.split(' ').collect();
    args.extend(["--server", &server, "--data-dir", data.to_str().unwrap()]);
    quorate(&args).await
}

async fn json_on(node: &Node, command: &str) -> Value {
    let output = run_on(node, &format!("{command} --json")).await;
    serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

/// Waits until the node reports exactly these codes, in any order, and returns the printed report.
pub(crate) async fn wait_for_problems(node: &Node, codes: &[&str]) -> String {
    let mut expected: Vec<String> = codes.iter().map(|code| (*code).to_owned()).collect();
    expected.sort();
    wait_until_eq(expected, async || {
        let report = json_on(node, "doctor").await;
        let problems = report["problems"].as_array().unwrap().iter();
        let mut found: Vec<_> =
            problems.map(|it| it["code"].as_str().unwrap().to_owned()).collect();
        found.sort();
        found
    })
    .await;
    let output = run_on(node, "doctor").await;
    assert_eq!(output.code, Some(i32::from(!codes.is_empty())), "{output:?}");
    output.stdout
}

#[tokio::test]
async fn doctor_lists_visible_problems_until_they_are_fixed() {
    let home = tempfile::tempdir().unwrap();
    let destination = home.path().join("backups");
    fs::write(&destination, "not a directory").unwrap();
    let url = format!("file://{}", destination.display());
    let auth = AuthCluster::start_with(1, Options::default().with("--backup-url", url)).await;
    let (cluster, receiver) = (&auth.cluster, WebhookReceiver::start().await);
    let node = &cluster.nodes()[0];
    receiver.set_mode(ReceiverMode::Status(500));
    admin_ok(cluster, &["endpoint", "set", "chat", &receiver.url(), "--namespaces", "*"]).await;
    admin_ok(cluster, &["webhook", "set", "chat", "--endpoint", "chat"]).await;
    let publish = format!("{}&content=y", config_path("dev", "a"));
    assert_eq!(auth.request_as("nacos", "POST", &publish).await.0, 200);
    let set_weight = async |weight: u8| {
        let instance = "namespaceId=prod&serviceName=ledger&ephemeral=false&ip=127.0.0.1";
        let port = node.client().address().port();
        let path = format!("/nacos/v1/ns/instance?{instance}&port={port}&weight={weight}");
        assert_eq!(auth.request_as("nacos", "POST", &path).await.0, 200);
    };
    set_weight(0).await;

    let text =
        wait_for_problems(node, &["service_down", "backup_failing", "webhook_failing"]).await;
    assert!(text.contains("WARNING   Service prod/DEFAULT_GROUP/ledger is down"), "{text}");
    let commands: Vec<_> =
        text.lines().filter_map(|it| it.strip_prefix("  see     quorate ")).collect();
    assert_eq!(commands.len(), 3, "{text}");

    let server = format!("http://{}", node.client().address());
    let as_developer = [("QUORATE_TOKEN", auth.token("dev"))];
    let limited = quorate_with(&["doctor", "--server", &server], &as_developer, "").await.stdout;
    assert!(limited.contains("Not fully checked (backups, webhooks)"), "{limited}");
    assert!(limited.contains("in the resources that you can read"), "{limited}");
    for hidden in ["ledger", "chat", destination.to_str().unwrap()] {
        assert!(text.contains(hidden) && !limited.contains(hidden), "{text}{limited}");
    }

    fs::remove_file(&destination).unwrap();
    fs::create_dir(&destination).unwrap();
    admin_ok(cluster, &["backup", "now"]).await;
    receiver.set_mode(ReceiverMode::Status(200));
    admin_ok(cluster, &["webhook", "resume", "chat"]).await;
    set_weight(1).await;
    assert_eq!(wait_for_problems(node, &[]).await, "No problems found.\n");
    for command in commands {
        quorate(&command.split(' ').collect::<Vec<_>>()).await.expect_success();
    }
}

#[tokio::test]
#[ignore = "faults: pauses and kills nodes"]
async fn doctor_reports_other_nodes_and_works_without_quorum() {
    let mut cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let address = cluster.client(followers[0]).address().to_string();
    // The leader takes no backups, so only this follower raises the alarm.
    let home = tempfile::tempdir().unwrap();
    let follower = cluster.node(followers[0]);
    follower.stop().await;
    follower.set_flag("--backup-url", &format!("file://{}", home.path().display()));
    follower.set_flag("--backup-every", "1s");
    follower.start();
    let text = wait_for_problems(&cluster.nodes()[leader], &["backup_overdue"]).await;
    assert!(text.contains(&format!("backup overdue ({address})")), "{text}");

    cluster.node(followers[0]).signal("STOP");
    let text = wait_for_problems(&cluster.nodes()[leader], &["member_unreachable"]).await;
    assert!(text.contains(&format!("No response from {address}.")), "{text}");
    assert!(!text.contains("the check timed out"), "{text}");

    cluster.node(followers[1]).kill();
    let text = wait_for_problems(&cluster.nodes()[leader], &["quorum_lost"]).await;
    assert!(text.contains("Writes fail") && text.contains("may be stale"), "{text}");
}

#[tokio::test]
async fn cluster_status_with_operator_key_shows_lag_and_records_no_denial() {
    let home = tempfile::tempdir().unwrap();
    let options = AuthCluster::options(&home, Options::default().stable_leader());
    let cluster = Cluster::start_with(3, &options).await;
    for node in cluster.nodes() {
        wait_until("the log position of every member", READY_TIMEOUT, async || {
            let status = json_on(node, "cluster status").await;
            let members = status["members"].as_array()?;
            members.iter().all(|member| member["matchingIndex"].is_u64()).then_some(())
        })
        .await;
    }
    assert_eq!(json_on(&cluster.nodes()[0], "audit --refused").await["records"], json!([]));
}
