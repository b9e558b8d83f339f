//! The CLI during a rolling upgrade, when only some nodes have the routes that a command needs.

use serde_json::{Value, json};

use super::recording_proxy::{ProxyAction, RecordingProxy};
use crate::harness::{Client, Cluster, CommandOutput, Key, Options, quorate_with};
use crate::raft::upgrade::old_binary;

const TOO_OLD: &str = "is too old for this command, because it lacks";

async fn run(servers: &str, line: &str, input: &str) -> CommandOutput {
    let words: Vec<_> = line.split(' ').collect();
    quorate_with(&words, &[("QUORATE_SERVER", servers)], input).await
}

fn url(node: &Client) -> String {
    format!("http://{}", node.address())
}

fn key() -> Key {
    Key { group: "G".to_owned(), data_id: "a".to_owned() }
}

/// Returns the part of a request that only a current node understands, and a command that sends it.
const fn additions() -> [(&'static str, &'static str); 3] {
    [
        ("POST /quorate/v1/configs/read", "config delete G/a"),
        ("plan=true", "config publish G/a"),
        ("\"expected\":", "config publish G/a"),
    ]
}

/// Asserts that a command fails and changes nothing if `balancer` is its only server, and that it
/// succeeds with `current` as its second server.
async fn assert_needs_other_server(balancer: &str, current: &Client, line: &str) {
    current.publish(&key(), "before").await.acknowledged();
    let error = run(balancer, line, "after").await.expect_failure();
    assert!(error.contains(TOO_OLD) && !error.contains("unknown"), "{line}: {error}");
    assert_eq!(current.read(&key()).await.as_deref(), Some("before"), "{line}");
    run(&format!("{balancer},{}", url(current)), line, "after").await.expect_success();
    assert_ne!(current.read(&key()).await.as_deref(), Some("before"), "{line}");
}

#[tokio::test]
async fn response_of_an_old_node_behind_a_load_balancer_is_recognized() {
    let cluster = Cluster::start(1).await;
    let responses: [(u16, Value); 3] = [
        (404, json!({"message": "No static resource quorate/v1/configs/read."})),
        (200, json!({"revision": 1, "changes": 1, "dryRun": true})),
        (400, json!({"error": "unknown field `expected`, expected `changes`"})),
    ];
    for ((addition, line), (status, response)) in additions().into_iter().zip(responses) {
        let node = cluster.client(0).clone();
        let balancer = RecordingProxy::start(move |request, body| {
            if request.contains(addition) || body.contains(addition) {
                return ProxyAction::Respond { status, headers: &[], body: response.clone() };
            }
            ProxyAction::Forward(node.clone())
        })
        .await;
        assert_needs_other_server(&balancer.url, cluster.client(0), line).await;
    }
}

#[tokio::test]
async fn finish_upgrade_fails_if_an_old_node_has_nothing_to_do() {
    let cluster = Cluster::start(1).await;
    let node = cluster.client(0).clone();
    let old = RecordingProxy::start(move |request, _| {
        if request.starts_with("POST /quorate/v1/cluster/finish-upgrade") {
            let body = json!({"done": "nothing to do: the cluster is at feature level 11"});
            return ProxyAction::Respond { status: 200, headers: &[], body };
        }
        ProxyAction::Forward(node.clone())
    })
    .await;
    let error = run(&old.url, "cluster finish-upgrade", "").await.expect_failure();
    assert!(error.contains("the upgrade is not complete"), "{error}");
    run(&url(cluster.client(0)), "cluster finish-upgrade", "").await.expect_success();
}

#[tokio::test]
async fn plan_and_batch_read_fail_over_but_a_write_does_not() {
    let cluster = Cluster::start(1).await;
    let direct = url(cluster.client(0));
    for ((addition, line), is_read) in additions().into_iter().zip([true, true, false]) {
        cluster.client(0).publish(&key(), "before").await.acknowledged();
        let node = cluster.client(0).clone();
        let failing = RecordingProxy::start(move |request, body| {
            if request.contains(addition) || body.contains(addition) {
                let body = json!({"error": "bad gateway"});
                return ProxyAction::Respond { status: 502, headers: &[], body };
            }
            ProxyAction::Forward(node.clone())
        })
        .await;
        let output = run(&format!("{},{direct}", failing.url), line, "after").await;
        assert_eq!(output.success, is_read, "{addition}: {output:#?}");
        let is_changed = cluster.client(0).read(&key()).await.as_deref() != Some("before");
        assert_eq!(is_changed, is_read, "{addition}");
    }
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn write_needs_one_upgraded_node() {
    let mut cluster = Cluster::prepare(3, &Options::default().stable_leader()).await;
    (0..2).for_each(|at| cluster.node(at).set_binary(&old_binary()));
    cluster.start_all();
    cluster.wait_ready().await;
    let old = url(cluster.client(0));
    for (addition, line) in additions() {
        assert_needs_other_server(&old, cluster.client(2), line).await;
        let [released, current] = [0, 2].map(|at| cluster.client(at).clone());
        let balancer = RecordingProxy::start(move |request, body| {
            let is_addition = request.contains(addition) || body.contains(addition);
            ProxyAction::Forward(if is_addition { released.clone() } else { current.clone() })
        })
        .await;
        assert_needs_other_server(&balancer.url, cluster.client(2), line).await;
    }
    run(&old, "config list", "").await.expect_success();
}
