//! Cluster ID conflicts: nodes that ran standalone and are then configured as peers, and `peers`
//! entries that belong to another cluster.

use std::path::Path;
use std::time::Duration;

use serde_json::{Map, Value};

use crate::harness::{
    Cluster, CommandOutput, Key, Options, QUORATE, READY_TIMEOUT, ReadConsistency, assert_holds,
    cluster_command, cluster_status, quorate, wait_until,
};

/// The time for which a test checks that something does not happen. It is longer than a node waits for its
/// peers before it serves alone.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(5);

/// Runs `quorate health` against one node.
async fn health(cluster: &Cluster, at: usize) -> CommandOutput {
    quorate(&["health", "--http", &cluster.client(at).address().to_string()]).await
}

/// Returns the alarms that a node reports.
async fn alarms(cluster: &Cluster, at: usize) -> String {
    cluster_status(cluster.client(at)).await["asked"]["problems"].to_string()
}

/// Extracts the arguments of the backquoted `quorate` command in `text` that contains `word`.
fn suggested_command(text: &str, word: &str) -> Vec<String> {
    let begin = format!("{QUORATE} ");
    let mut quoted = text.split('`').filter_map(|part| part.strip_prefix(&begin));
    let found = quoted.find(|part| part.contains(word));
    let found = found.unwrap_or_else(|| panic!("no command with {word} in {text}"));
    found.split(' ').map(str::to_owned).collect()
}

async fn run(command_line: &[String]) -> String {
    let args: Vec<_> = command_line.iter().map(String::as_str).collect();
    quorate(&args).await.expect_success()
}

/// Starts three single-node clusters with different content, then restarts them as each other's
/// peers.
async fn start_conflicting_nodes(key: &Key) -> Cluster {
    let mut cluster = Cluster::prepare(3, &Options::default()).await;
    let peers: Vec<_> = cluster.nodes().iter().map(|node| node.peer()).collect();
    for (at, own) in peers.iter().enumerate() {
        cluster.node(at).set_flag("--peers", own);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    for at in 0..3 {
        cluster.client(at).publish(key, &format!("of node {at}")).await.acknowledged();
        cluster.node(at).stop().await;
        cluster.node(at).set_flag("--peers", &peers.join(","));
    }
    cluster.start_all();
    for node in cluster.nodes() {
        node.wait_responding().await;
    }
    cluster
}

#[tokio::test]
#[ignore = "faults: restarts nodes of conflicting clusters"]
async fn standalone_nodes_merge_after_join_command() {
    let key = Key::new("mine");
    let mut cluster = start_conflicting_nodes(&key).await;
    for at in 0..3 {
        wait_until("a problem in the status", READY_TIMEOUT, async || {
            alarms(&cluster, at).await.contains("until you choose which data to keep").then_some(())
        })
        .await;
        let stderr = health(&cluster, at).await.expect_failure();
        assert!(stderr.contains("until you choose which data to keep"), "{stderr}");
    }
    assert_holds("no node serves", OBSERVATION_PERIOD, async || {
        for at in 0..3 {
            let read = cluster.client(at).get(&key, ReadConsistency::Local).await.unwrap();
            let written = cluster.client(at).try_publish(&key, "x").await.unwrap();
            assert_eq!((read.status, written.status), (503, 503), "{read:?} {written:?}");
        }
        !cluster.client(0).is_ready().await
    })
    .await;

    // No data is discarded without `--discard-data`.
    let log = cluster.nodes()[1].log();
    let line = log.lines().filter(|line| line.contains("until you choose which data to keep"));
    let line: Vec<_> = line.collect();
    assert_eq!(line.len(), 1, "{log}");
    let mut join = suggested_command(line[0], "join");
    assert_eq!(join.pop().as_deref(), Some("--discard-data"));
    let args: Vec<_> = join.iter().map(String::as_str).collect();
    let error = quorate(&args).await.expect_failure();
    assert!(error.contains("1 configuration ") && error.contains("--discard-data"), "{error}");

    let first = cluster.nodes()[0].peer();
    for at in [1, 2] {
        let output = cluster_command(cluster.client(at), &["join", &first, "--discard-data"])
            .await
            .expect_success();
        assert!(output.contains("set aside in "), "{output}");
    }
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for at in 0..3 {
        assert_eq!(cluster.client(at).read(&key).await.as_deref(), Some("of node 0"));
        assert_eq!(alarms(&cluster, at).await, "[]");
    }
    let log = cluster.nodes()[0].log();
    assert_eq!(
        log.matches(" alarm cleared: cluster ID conflict: this node is a single-node").count(),
        1,
        "{log}"
    );

    // The data that was set aside is still a valid data directory.
    let entries =
        std::fs::read_dir(cluster.nodes()[2].data_dir()).unwrap().map(|it| it.unwrap().path());
    let set_aside: Vec<_> =
        entries.filter(|path| path.to_string_lossy().contains("given-up")).collect();
    let checked = quorate(&["check", set_aside[0].to_str().unwrap()]).await.expect_success();
    assert!(checked.contains("1 configurations"), "{checked}");
    cluster.node(1).stop().await;
    cluster.node(1).wipe();
    std::fs::rename(&set_aside[0], cluster.nodes()[1].data_dir()).unwrap();
    let own = cluster.nodes()[1].peer();
    cluster.node(1).set_flag("--peers", &own);
    cluster.node(1).start();
    cluster.nodes()[1].wait_ready().await;
    assert_eq!(cluster.client(1).read(&key).await.as_deref(), Some("of node 2"));
}

#[tokio::test]
#[ignore = "faults: restarts nodes of conflicting clusters"]
async fn node_serves_and_warns_after_keep_command() {
    let key = Key::new("mine");
    let mut cluster = start_conflicting_nodes(&key).await;
    let alarm_text = wait_until("a problem in the status", READY_TIMEOUT, async || {
        Some(alarms(&cluster, 2).await)
            .filter(|it| it.contains("until you choose which data to keep"))
    })
    .await;
    run(&suggested_command(&alarm_text, "keep")).await;
    cluster.nodes()[2].wait_ready().await;
    assert_eq!(cluster.client(2).read(&key).await.as_deref(), Some("of node 2"));
    // The choice of which data to keep survives a restart. `health` still warns that the configured
    // peers belong to other clusters.
    cluster.node(2).stop().await;
    cluster.node(2).start();
    cluster.nodes()[2].wait_ready().await;
    wait_until("a health warning", READY_TIMEOUT, async || {
        let alarm_text = health(&cluster, 2).await;
        (alarm_text.success && alarm_text.stderr.contains("belong to other clusters")).then_some(())
    })
    .await;
    assert!(!cluster.client(0).is_ready().await && !cluster.client(1).is_ready().await);

    // The other nodes are advised to join the node that serves.
    let mut serving = vec![cluster.nodes()[2].peer()];
    for at in [0, 1] {
        let alarm_text = wait_until("advice to join the serving node", READY_TIMEOUT, async || {
            let alarm_text = alarms(&cluster, at).await;
            let joins = |peer| {
                alarm_text.contains(&format!("to set this node's data aside and join {peer}, run"))
            };
            serving.iter().any(joins).then_some(alarm_text)
        })
        .await;
        run(&suggested_command(&alarm_text, "join")).await;
        // A node that has joined is an equally valid join target.
        serving.push(cluster.nodes()[at].peer());
    }
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("of node 2"));
}

/// Removes the peer history from `node.json`, to simulate an earlier release that did not record
/// it.
fn remove_peer_history(data: &Path) {
    let path = data.join("node.json");
    let mut identity: Map<String, Value> =
        serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    identity.remove("past").expect("node.json has a peer history");
    std::fs::write(path, serde_json::to_vec(&identity).unwrap()).unwrap();
}

#[tokio::test]
#[ignore = "faults: restarts nodes of conflicting clusters"]
async fn standalone_node_from_earlier_release_keeps_serving() {
    let key = Key::new("mine");
    let mut cluster = start_conflicting_nodes(&key).await;
    cluster.node(0).stop().await;
    remove_peer_history(&cluster.nodes()[0].data_dir());
    cluster.node(0).start();
    cluster.nodes()[0].wait_ready().await;
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("of node 0"));
    wait_until("a health warning", READY_TIMEOUT, async || {
        let output = health(&cluster, 0).await;
        (output.success && output.stderr.contains("belong to other clusters")).then_some(())
    })
    .await;
    assert!(!cluster.client(1).is_ready().await && !cluster.client(2).is_ready().await);
}

#[tokio::test]
#[ignore = "faults: restarts nodes of conflicting clusters"]
async fn node_does_not_serve_with_data_from_other_cluster() {
    let cluster = Cluster::start(3).await;
    let mut other = cluster.prepare_second(&Options::default());
    other.start_all();
    other.wait_ready().await;
    let key = Key::new("other");
    other.client(0).publish(&key, "other").await.acknowledged();
    other.node(0).stop().await;
    let own = other.nodes()[0].peer();
    let peers: Vec<_> = cluster.nodes().iter().map(|node| node.peer()).chain([own]).collect();
    other.node(0).set_flag("--peers", &peers.join(","));
    other.node(0).start();
    other.nodes()[0].wait_responding().await;
    let alarm_text = wait_until("a problem in the status", READY_TIMEOUT, async || {
        Some(alarms(&other, 0).await)
            .filter(|it| it.contains("until you choose which data to keep"))
    })
    .await;
    assert!(!other.client(0).is_ready().await);
    let members = cluster.states().await.unwrap();
    assert!(members.iter().all(|state| state.peers.len() == 3));

    run(&suggested_command(&alarm_text, "join")).await;
    other.wait_ready().await;
    assert_eq!(other.client(0).read(&key).await, None);
    assert_eq!(other.client(0).state().await.unwrap().peers.len(), 4);
}

#[tokio::test]
#[ignore = "faults: restarts nodes of conflicting clusters"]
async fn quorum_alarm_reports_address_taken_by_other_node() {
    let mut cluster = Cluster::start(3).await;
    let taken = cluster.nodes()[1].peer();
    cluster.node(1).kill();
    cluster.node(2).kill();
    // Another cluster now uses the node's address.
    cluster.node(1).wipe();
    cluster.node(1).set_flag("--peers", &taken);
    cluster.node(1).start();
    let advice = format!("original data directories; different nodes now respond at {taken}");
    wait_until("the advice in the status", READY_TIMEOUT, async || {
        alarms(&cluster, 0).await.contains(&advice).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "faults: restarts nodes of conflicting clusters"]
async fn alarm_reports_foreign_peers_but_not_former_members() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (queried, removed) = ((leader + 1) % 3, (leader + 2) % 3);
    let peer = cluster.nodes()[removed].peer();
    // A member persists its peers' addresses after its next membership check.
    wait_until("the peer in node.json", READY_TIMEOUT, async || {
        let identity =
            std::fs::read_to_string(cluster.nodes()[queried].data_dir().join("node.json")).unwrap();
        identity.contains(&peer).then_some(())
    })
    .await;
    cluster_command(cluster.client(leader), &["remove", &peer]).await.expect_success();
    assert!(!cluster.node(removed).wait_exit(READY_TIMEOUT).await.success());
    // Another cluster now uses the node's address.
    cluster.node(removed).wipe();
    cluster.node(removed).set_flag("--peers", &peer);
    cluster.node(removed).start();
    cluster.nodes()[removed].wait_ready().await;
    cluster.node(queried).stop().await;
    cluster.node(queried).start();
    cluster.nodes()[queried].wait_ready().await;
    assert_holds("no alarm for a former member in peers", OBSERVATION_PERIOD, async || {
        alarms(&cluster, queried).await == "[]"
    })
    .await;

    let mut other = cluster.prepare_second(&Options::default());
    other.start_all();
    other.wait_ready().await;
    let foreign = other.nodes()[0].peer();
    let peers = [cluster.nodes()[queried].peer(), cluster.nodes()[leader].peer(), foreign.clone()];
    cluster.node(queried).stop().await;
    cluster.node(queried).set_flag("--peers", &peers.join(","));
    cluster.node(queried).start();
    cluster.nodes()[queried].wait_ready().await;
    wait_until("a problem in the status", READY_TIMEOUT, async || {
        alarms(&cluster, queried)
            .await
            .contains(&format!("belong to other clusters ({foreign}"))
            .then_some(())
    })
    .await;
    let output = health(&cluster, queried).await;
    assert!(output.success && output.stderr.contains(&foreign), "{output:?}");
    assert!(cluster.nodes()[queried].log().contains("ERROR"), "{}", cluster.nodes()[queried].log());
}
