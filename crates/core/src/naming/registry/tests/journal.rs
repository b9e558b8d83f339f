//! Tests of the journal of instance changes.

use super::*;
use crate::naming::ChangeCause::{
    ClientRequest, ConnectionClosed, Deregistered, HeartbeatExpired, HeartbeatResumed, NodeLost,
    Replaced,
};
use crate::naming::ChangeEffect::{Healthy, Registered, Removed, Unhealthy};
use crate::naming::{ChangeCause, ChangeEffect};

impl TestCluster {
    pub(super) fn connect(&self, node: usize, id: &str, ports: &[u16]) -> ClientId {
        let client = ClientId::for_connection(id);
        let instances = ports.iter().copied().map(instance).collect();
        self.nodes[node].register_batch(&service("s"), &client, instances, self.now);
        self.pull_all();
        client
    }

    /// Takes the journals of all nodes.
    pub(super) fn changes(&self) -> Vec<(u16, ChangeEffect, ChangeCause)> {
        let journals = self.nodes.iter().flat_map(|it| it.take_journal().services.into_values());
        let entries = journals.flat_map(|it| it.entries);
        entries.map(|it| (it.address.port, it.effect, it.cause)).collect()
    }
}

#[tokio::test]
async fn heartbeat_changes_are_recorded_once_and_suspected_everywhere() {
    let mut cluster = TestCluster::new(2);
    for node in [1, 0, 0] {
        cluster.register(node, "s", 80);
        cluster.pull_all();
    }
    assert_eq!(cluster.changes(), [(80, Registered, ClientRequest)]);
    assert_eq!(cluster.nodes[1].take_suspects(9), []);
    cluster.advance(16);
    cluster.heartbeat(0, "s", 80);
    cluster.advance(31);
    cluster.pull_all();
    let late = (80, Unhealthy, HeartbeatExpired);
    let expected = [late, (80, Healthy, HeartbeatResumed), late, (80, Removed, HeartbeatExpired)];
    assert_eq!(cluster.changes(), expected);
    assert!(
        matches!(&cluster.nodes[1].take_suspects(9)[..], [(key, Some(_))] if *key == service("s"))
    );
}

#[tokio::test]
async fn batch_and_move_record_only_the_difference() {
    let cluster = TestCluster::new(2);
    cluster.connect(0, "old", &[80, 81]);
    assert_eq!(cluster.changes().len(), 2);
    let old = cluster.connect(0, "old", &[81, 82]);
    assert_eq!(cluster.changes(), [(80, Removed, Deregistered), (82, Registered, ClientRequest)]);
    cluster.connect(1, "new", &[81]);
    cluster.nodes[0].remove(&service("s"), &old, None, Some(ConnectionClosed), cluster.now);
    assert_eq!(cluster.changes(), [(82, Removed, ConnectionClosed)]);
}

#[tokio::test]
async fn lost_node_removes_only_clients_that_did_not_move() {
    let cluster = TestCluster::new(2);
    cluster.connect(0, "dead", &[80]);
    cluster.connect(0, "old", &[81]);
    cluster.connect(1, "new", &[81]);
    assert_eq!(cluster.changes().len(), 2);
    cluster.nodes[1].mark_unreachable(1, cluster.now);
    cluster.nodes[1].sweep_orphans(
        cluster.now + ORPHAN_POLICY.max_retention,
        &ORPHAN_POLICY,
        &NoFaults,
    );
    assert_eq!(cluster.changes(), [(80, Removed, NodeLost)]);
}

#[tokio::test]
async fn flapping_service_leaves_room_for_others() {
    let cluster = TestCluster::new(1);
    for _ in 0..5000 {
        cluster.register(0, "flapping", 80);
        cluster.deregister(0, "flapping", 80);
    }
    cluster.register(0, "quiet", 80);
    cluster.deregister(0, "quiet", 80);
    let journal = cluster.nodes[0].take_journal().services;
    let counts = |name| (journal[&service(name)].entries.len(), journal[&service(name)].dropped);
    assert_eq!([counts("flapping"), counts("quiet")], [(2000, 8000), (2, 0)]);
}

#[tokio::test]
async fn type_of_registration_decides_between_replaced_and_deregistered() {
    let cluster = TestCluster::new(1);
    let client = cluster.connect(0, "a", &[80, 81]);
    let register = |port| {
        cluster.nodes[0].register(&service("s"), &client, [instance(port)].into(), cluster.now)
    };
    assert_eq!(cluster.changes().len(), 2);
    cluster.connect(0, "a", &[80]);
    assert_eq!(cluster.changes(), [(81, Removed, Deregistered)]);
    register(82);
    assert_eq!(cluster.changes(), [(80, Removed, Replaced), (82, Registered, ClientRequest)]);
    cluster.connect(0, "a", &[82, 83]);
    register(82);
    assert_eq!(cluster.changes(), [(83, Registered, ClientRequest), (83, Removed, Replaced)]);
}
