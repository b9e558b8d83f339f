//! Cluster ID conflicts: nodes that ran standalone and are then configured as peers, and `peers`
//! entries that belong to another cluster.

use std::path::Path;
use std::time::Duration;

use serde_json::{Map, Value};

use crate::harness::{
    Cluster, Key, Options, Printed, QUORATE, READY, Read, cluster, cluster_status, quorate, stays,
    wait_until,
};

/// Longer than a node waits for its peers before it serves alone.
const WATCHED: Duration = Duration::from_secs(5);

/// Runs `quorate health` against one node.
async fn health(all: &Cluster, at: usize) -> Printed {
    quorate(&["health", "--http", &all.client(at).address().to_string()]).await
}

/// Returns the alarms that a node reports.
async fn problems(all: &Cluster, at: usize) -> String {
    cluster_status(all.client(at)).await["asked"]["problems"].to_string()
}

/// Extracts the arguments of the backquoted `quorate` command in `text` that contains `word`.
fn command(text: &str, word: &str) -> Vec<String> {
    let begin = format!("{QUORATE} ");
    let mut quoted = text.split('`').filter_map(|part| part.strip_prefix(&begin));
    let command = quoted.find(|part| part.contains(word));
    let command = command.unwrap_or_else(|| panic!("no command with {word} in {text}"));
    command.split(' ').map(str::to_owned).collect()
}

async fn run(command: &[String]) -> String {
    let words: Vec<_> = command.iter().map(String::as_str).collect();
    quorate(&words).await.done()
}

/// Starts three single-node clusters with different content, then restarts them as each other's
/// peers.
async fn tried_alone(key: &Key) -> Cluster {
    let mut all = Cluster::prepare(3, &Options::default()).await;
    let peers: Vec<_> = all.nodes().iter().map(|node| node.peer()).collect();
    for (at, own) in peers.iter().enumerate() {
        all.node(at).set_flag("--peers", own);
    }
    all.start_all();
    all.ready().await;
    for at in 0..3 {
        all.client(at).publish(key, &format!("of node {at}")).await.acknowledged();
        all.node(at).stop().await;
        all.node(at).set_flag("--peers", &peers.join(","));
    }
    all.start_all();
    for node in all.nodes() {
        node.answering().await;
    }
    all
}

#[tokio::test]
async fn issue_13_nodes_that_were_tried_alone_become_one_cluster_when_told_to() {
    let key = Key::new("mine");
    let mut all = tried_alone(&key).await;
    for at in 0..3 {
        wait_until("a problem in the status", READY, async || {
            problems(&all, at).await.contains("until you choose which data to keep").then_some(())
        })
        .await;
        let told = health(&all, at).await.refused();
        assert!(told.contains("until you choose which data to keep"), "{told}");
    }
    stays("no node serves", WATCHED, async || {
        for at in 0..3 {
            let read = all.client(at).get(&key, Read::Local).await.unwrap();
            let written = all.client(at).try_publish(&key, "x").await.unwrap();
            assert_eq!((read.status, written.status), (503, 503), "{read:?} {written:?}");
        }
        !all.client(0).is_ready().await
    })
    .await;

    // No data is discarded without `--give-up-data`.
    let log = all.nodes()[1].log();
    let line = log.lines().filter(|line| line.contains("until you choose which data to keep"));
    let line: Vec<_> = line.collect();
    assert_eq!(line.len(), 1, "{log}");
    let mut join = command(line[0], "join");
    assert_eq!(join.pop().as_deref(), Some("--give-up-data"));
    let words: Vec<_> = join.iter().map(String::as_str).collect();
    let refused = quorate(&words).await.refused();
    assert!(
        refused.contains("1 configuration ") && refused.contains("--give-up-data"),
        "{refused}"
    );

    let first = all.nodes()[0].peer();
    for at in [1, 2] {
        let done = cluster(all.client(at), &["join", &first, "--give-up-data"]).await.done();
        assert!(done.contains("set aside in "), "{done}");
    }
    all.ready().await;
    all.agree().await;
    for at in 0..3 {
        assert_eq!(all.client(at).read(&key).await.as_deref(), Some("of node 0"));
        assert_eq!(problems(&all, at).await, "[]");
    }
    let log = all.nodes()[0].log();
    assert_eq!(log.matches(" alarm cleared: cluster ID conflict: this node is a single-node").count(), 1, "{log}");

    // The data that was set aside is still a valid data directory.
    let entries = std::fs::read_dir(all.nodes()[2].data()).unwrap().map(|it| it.unwrap().path());
    let aside: Vec<_> =
        entries.filter(|path| path.to_string_lossy().contains("given-up")).collect();
    let checked = quorate(&["check", aside[0].to_str().unwrap()]).await.done();
    assert!(checked.contains("1 configurations"), "{checked}");
    all.node(1).stop().await;
    all.node(1).wipe();
    std::fs::rename(&aside[0], all.nodes()[1].data()).unwrap();
    let own = all.nodes()[1].peer();
    all.node(1).set_flag("--peers", &own);
    all.node(1).start();
    all.nodes()[1].ready().await;
    assert_eq!(all.client(1).read(&key).await.as_deref(), Some("of node 2"));
}

#[tokio::test]
async fn a_node_that_is_told_to_keep_its_data_serves_and_says_what_is_wrong() {
    let key = Key::new("mine");
    let mut all = tried_alone(&key).await;
    let told = wait_until("a problem in the status", READY, async || {
        Some(problems(&all, 2).await).filter(|it| it.contains("until you choose which data to keep"))
    })
    .await;
    run(&command(&told, "keep")).await;
    all.nodes()[2].ready().await;
    assert_eq!(all.client(2).read(&key).await.as_deref(), Some("of node 2"));
    // The decision survives a restart, and `peers` is still reported as wrong.
    all.node(2).stop().await;
    all.node(2).start();
    all.nodes()[2].ready().await;
    wait_until("a health warning", READY, async || {
        let told = health(&all, 2).await;
        (told.success && told.err.contains("belong to other clusters")).then_some(())
    })
    .await;
    assert!(!all.client(0).is_ready().await && !all.client(1).is_ready().await);

    // The other nodes are advised to join the node that serves.
    let mut serving = vec![all.nodes()[2].peer()];
    for at in [0, 1] {
        let told = wait_until("advice to join the serving node", READY, async || {
            let told = problems(&all, at).await;
            let joins = |peer| told.contains(&format!("to set this node's data aside and join {peer}, run"));
            serving.iter().any(joins).then_some(told)
        })
        .await;
        run(&command(&told, "join")).await;
        // A node that has joined is an equally valid join target.
        serving.push(all.nodes()[at].peer());
    }
    all.ready().await;
    all.agree().await;
    assert_eq!(all.client(0).read(&key).await.as_deref(), Some("of node 2"));
}

/// Removes the peer history from `node.json`, because earlier releases did not record it.
fn forget_past(data: &Path) {
    let path = data.join("node.json");
    let mut identity: Map<String, Value> =
        serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    identity.remove("past").expect("node.json has a peer history");
    std::fs::write(path, serde_json::to_vec(&identity).unwrap()).unwrap();
}

#[tokio::test]
async fn a_cluster_of_one_that_an_earlier_release_ran_goes_on() {
    let key = Key::new("mine");
    let mut all = tried_alone(&key).await;
    all.node(0).stop().await;
    forget_past(&all.nodes()[0].data());
    all.node(0).start();
    all.nodes()[0].ready().await;
    assert_eq!(all.client(0).read(&key).await.as_deref(), Some("of node 0"));
    wait_until("a health warning", READY, async || {
        let told = health(&all, 0).await;
        (told.success && told.err.contains("belong to other clusters")).then_some(())
    })
    .await;
    assert!(!all.client(1).is_ready().await && !all.client(2).is_ready().await);
}

#[tokio::test]
async fn a_directory_of_another_cluster_does_not_just_serve() {
    let all = Cluster::start(3).await;
    let mut other = all.beside(&Options::default());
    other.start_all();
    other.ready().await;
    let key = Key::new("other");
    other.client(0).publish(&key, "other").await.acknowledged();
    other.node(0).stop().await;
    let own = other.nodes()[0].peer();
    let peers: Vec<_> = all.nodes().iter().map(|node| node.peer()).chain([own]).collect();
    other.node(0).set_flag("--peers", &peers.join(","));
    other.node(0).start();
    other.nodes()[0].answering().await;
    let told = wait_until("a problem in the status", READY, async || {
        Some(problems(&other, 0).await).filter(|it| it.contains("until you choose which data to keep"))
    })
    .await;
    assert!(!other.client(0).is_ready().await);
    let members = all.states().await.unwrap();
    assert!(members.iter().all(|state| state.peers.len() == 3));

    run(&command(&told, "join")).await;
    other.ready().await;
    assert_eq!(other.client(0).read(&key).await, None);
    assert_eq!(other.client(0).state().await.unwrap().peers.len(), 4);
}

#[tokio::test]
async fn issue_13_nobody_is_told_to_start_a_node_that_runs() {
    let mut all = Cluster::start(3).await;
    let taken = all.nodes()[1].peer();
    all.node(1).kill();
    all.node(2).kill();
    // Another cluster now uses the node's address.
    all.node(1).wipe();
    all.node(1).set_flag("--peers", &taken);
    all.node(1).start();
    let advice = format!("original data directories; different nodes now respond at {taken}");
    wait_until("the advice in the status", READY, async || {
        problems(&all, 0).await.contains(&advice).then_some(())
    })
    .await;
}

#[tokio::test]
async fn peers_of_another_cluster_are_told_and_former_members_are_not() {
    let mut all = Cluster::start(3).await;
    let leader = all.leader().await;
    let (asked, gone) = ((leader + 1) % 3, (leader + 2) % 3);
    let peer = all.nodes()[gone].peer();
    // A member persists its peers' addresses after its next membership check.
    wait_until("the peer in node.json", READY, async || {
        let identity =
            std::fs::read_to_string(all.nodes()[asked].data().join("node.json")).unwrap();
        identity.contains(&peer).then_some(())
    })
    .await;
    cluster(all.client(leader), &["remove", &peer]).await.done();
    assert!(!all.node(gone).exit(READY).await.success());
    // Another cluster now uses the node's address.
    all.node(gone).wipe();
    all.node(gone).set_flag("--peers", &peer);
    all.node(gone).start();
    all.nodes()[gone].ready().await;
    all.node(asked).stop().await;
    all.node(asked).start();
    all.nodes()[asked].ready().await;
    stays("no alarm for a former member in peers", WATCHED, async || {
        problems(&all, asked).await == "[]"
    })
    .await;

    let mut other = all.beside(&Options::default());
    other.start_all();
    other.ready().await;
    let foreign = other.nodes()[0].peer();
    let peers = [all.nodes()[asked].peer(), all.nodes()[leader].peer(), foreign.clone()];
    all.node(asked).stop().await;
    all.node(asked).set_flag("--peers", &peers.join(","));
    all.node(asked).start();
    all.nodes()[asked].ready().await;
    wait_until("a problem in the status", READY, async || {
        problems(&all, asked).await.contains(&format!("belong to other clusters ({foreign}")).then_some(())
    })
    .await;
    let told = health(&all, asked).await;
    assert!(told.success && told.err.contains(&foreign), "{told:?}");
    assert!(all.nodes()[asked].log().contains("ERROR"), "{}", all.nodes()[asked].log());
}
