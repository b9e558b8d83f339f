//! Cluster bootstrap, and protection against bootstrapping a second cluster.

use std::time::Duration;

use crate::harness::{
    Client, Cluster, Key, Options, READY_TIMEOUT, Role, assert_holds, wait_until,
};

/// The time for which a test watches for an unwanted bootstrap. It is long enough for one to happen.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(3);

#[tokio::test]
async fn node_bootstraps_alone_without_peers() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let state = cluster.client(0).state().await.unwrap();
    assert_eq!(state.role, Role::Leader);
    assert_eq!(state.peers.len(), 1);
    assert!(state.cluster_id.is_some());

    let key = Key::new("alone");
    cluster.client(0).publish(&key, "here").await.acknowledged();
    assert_eq!(cluster.client(0).read(&key).await.as_deref(), Some("here"));
}

#[tokio::test]
#[ignore = "faults: bootstraps several clusters"]
async fn three_nodes_bootstrap_in_any_start_order() {
    let mut cluster = Cluster::prepare(3, &Options::default().stable_leader()).await;
    for at in [2, 0] {
        cluster.node(at).start();
        cluster.nodes()[at].wait_responding().await;
    }
    // Bootstrap requires all configured peers.
    assert_holds("no cluster of two", OBSERVATION_PERIOD, async || {
        let states = cluster.states().await.expect("both answer");
        states.iter().all(|state| state.cluster_id.is_none() && state.leader.is_none())
    })
    .await;
    let rejected = cluster.client(2).try_publish(&Key::new("early"), "x").await.unwrap();
    assert_eq!((rejected.status, rejected.text()), (503, "caused: no leader;"));

    cluster.node(1).start();
    cluster.wait_ready().await;
    let leader = cluster.leader().await;
    let states = cluster.states().await.unwrap();
    for (at, state) in states.iter().enumerate() {
        assert_eq!(state.cluster_id, states[0].cluster_id);
        assert_eq!(state.role, if at == leader { Role::Leader } else { Role::Follower });
        assert_eq!(state.peers.len(), 3, "{state:#?}");
    }
    assert_ne!(states[0].node_id, states[1].node_id);
    for at in 0..3 {
        let leads = cluster.client(at).metric("quorate_raft_is_leader").await.unwrap();
        assert_eq!(leads > 0.5, at == leader, "node {at}, leader {leader}");
    }
}

#[tokio::test]
#[ignore = "faults: bootstraps several clusters"]
async fn writes_sent_during_bootstrap_are_recorded_in_history() {
    // Whether a write overtakes the feature level depends on timing, so form several clusters.
    for _ in 0..4 {
        check_history_of_writes_during_bootstrap().await;
    }
}

async fn check_history_of_writes_during_bootstrap() {
    let mut cluster = Cluster::prepare(3, &Options::default().stable_leader()).await;
    let clients = cluster.clients();
    for at in [0, 1] {
        cluster.node(at).start();
        cluster.nodes()[at].wait_responding().await;
    }
    // Each write waits in its node for the first leader, and so competes with the feature level.
    let publish = async |number: usize| {
        let key = Key::new(format!("early-{number}"));
        wait_until("an acknowledged write", READY_TIMEOUT, async || {
            clients[number % 3].publish(&key, "x").await.is_acknowledged().then_some(())
        })
        .await;
        key
    };
    cluster.node(2).start();
    let keys = futures_util::future::join_all((0..30).map(publish)).await;
    // A starting node accepts writes up to 3 s before it serves reads.
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for key in keys {
        assert_creation_in_history(cluster.client(0), &key).await;
    }
}

async fn assert_creation_in_history(client: &Client, Key { data_id, group }: &Key) {
    let path = format!("/nacos/v1/cs/history?search=accurate&dataId={data_id}&group={group}");
    let response = client.get_path(&path).await.unwrap();
    let page: serde_json::Value = serde_json::from_slice(&response.body).unwrap();
    let oldest = page["pageItems"].as_array().unwrap().last();
    let operation = oldest.and_then(|entry| entry["opType"].as_str());
    assert_eq!(operation.map(str::trim), Some("I"), "{data_id}: {page}");
}

/// Asserts that the running nodes record their first write, and that the stopped one can return.
async fn assert_first_write_has_history(mut cluster: Cluster, writer: usize) {
    let key = Key::new("first");
    wait_until("an acknowledged write", READY_TIMEOUT, async || {
        cluster.client(writer).publish(&key, "x").await.is_acknowledged().then_some(())
    })
    .await;
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    assert_creation_in_history(cluster.client(writer), &key).await;
}

#[tokio::test]
async fn first_write_has_history_if_member_dies_before_handshake() {
    let mut cluster = Cluster::prepare(3, &Options::default()).await;
    let mut ids = Vec::new();
    for at in [0, 1] {
        cluster.node(at).start();
        cluster.nodes()[at].wait_responding().await;
        ids.push(cluster.client(at).state().await.unwrap().node_id);
    }
    // The node with the lowest ID bootstraps the cluster, so choose another one.
    let dying = usize::from(ids[1] > ids[0]);
    cluster.node(dying).kill();
    cluster.node(dying).crash_at(Some("cluster-id"));
    cluster.start_all();
    cluster.node(dying).wait_exit(READY_TIMEOUT).await;
    cluster.node(dying).crash_at(None);
    assert_first_write_has_history(cluster, 2).await;
}

#[tokio::test]
async fn first_write_has_history_if_only_majority_returns_after_bootstrap() {
    let mut cluster = Cluster::prepare(3, &Options::default()).await;
    (0..3).for_each(|at| cluster.node(at).crash_at(Some("first-level")));
    cluster.start_all();
    let leader = wait_until("the first leader to crash", READY_TIMEOUT, || {
        std::future::ready((0..3).find(|at| cluster.node(*at).has_exited()))
    })
    .await;
    for at in 0..3 {
        cluster.node(at).kill();
        cluster.node(at).crash_at(None);
    }
    // The restarted nodes do not know the release of the third.
    cluster.node(leader).start();
    cluster.node((leader + 1) % 3).start();
    assert_first_write_has_history(cluster, leader).await;
}

#[tokio::test]
async fn cluster_recovers_in_any_restart_order() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("kept");
    cluster.client(1).publish(&key, "kept").await.acknowledged();
    let before = cluster.wait_converged().await;
    for at in [1, 2, 0] {
        cluster.node(at).stop().await;
    }
    for at in [2, 1, 0] {
        cluster.node(at).start();
        cluster.nodes()[at].wait_responding().await;
    }
    cluster.wait_ready().await;
    let after = cluster.wait_converged().await;
    assert_eq!(after.cluster_id, before.cluster_id);
    for at in 0..3 {
        assert_eq!(cluster.client(at).read(&key).await.as_deref(), Some("kept"));
    }
}

#[tokio::test]
async fn wiped_node_does_not_bootstrap_second_cluster() {
    let mut cluster = Cluster::start(3).await;
    let key = Key::new("survivor");
    cluster.client(0).publish(&key, "before").await.acknowledged();
    let before = cluster.wait_converged().await;
    let wiped = cluster.followers().await[0];
    cluster.node(wiped).kill();
    cluster.node(wiped).wipe();
    cluster.node(wiped).start();
    cluster.nodes()[wiped].wait_responding().await;

    assert_holds("one cluster", OBSERVATION_PERIOD, async || {
        let state = cluster.client(wiped).state().await.expect("it answers");
        state.role != Role::Leader
            && (state.cluster_id.is_none() || state.cluster_id == before.cluster_id)
    })
    .await;
    let others: Vec<usize> = (0..3).filter(|at| *at != wiped).collect();
    let revision = cluster.client(others[0]).publish(&key, "after").await.acknowledged();
    // The node either has no cluster yet or has this cluster's data.
    let state = cluster.client(wiped).state().await.unwrap();
    if state.cluster_id.is_some() {
        wait_until("the wiped node to catch up", READY_TIMEOUT, async || {
            let state = cluster.client(wiped).state().await.ok()?;
            (state.revision >= revision).then_some(())
        })
        .await;
        cluster.nodes()[wiped].wait_ready().await;
        assert_eq!(cluster.client(wiped).read(&key).await.as_deref(), Some("after"));
    }
}

#[tokio::test]
async fn wiped_majority_does_not_bootstrap_second_cluster() {
    let mut cluster = Cluster::start(3).await;
    let before = cluster.wait_converged().await;
    for at in [1, 2] {
        cluster.node(at).kill();
        cluster.node(at).wipe();
        cluster.node(at).start();
        cluster.nodes()[at].wait_responding().await;
    }
    // The two wiped nodes are a majority of their configured peers, but must not bootstrap a
    // cluster of their own.
    assert_holds("one cluster", OBSERVATION_PERIOD, async || {
        let states = cluster.states().await.expect("all answer");
        states[1..].iter().all(|state| {
            state.role != Role::Leader
                && (state.cluster_id.is_none() || state.cluster_id == before.cluster_id)
        })
    })
    .await;
    let rejected = cluster.client(1).try_publish(&Key::new("second"), "x").await.unwrap();
    assert_eq!(rejected.status, 503, "{rejected:?}");
}
