//! Tests of several registries that exchange deltas without a network.

mod batches;
mod convergence;
mod journal;
mod list_time;
mod partitions;
mod previous_connection;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::liveness::HeartbeatResult;
use super::node_records::Delta;
use super::orphans::OrphanPolicy;
use super::silence::NoFaults;
use super::*;

const ORPHAN_POLICY: OrphanPolicy = OrphanPolicy {
    grace: Duration::from_secs(30),
    protect_percent: 50,
    max_retention: Duration::from_secs(180),
};

fn service(name: &str) -> ServiceKey {
    ServiceKey::new("public", "G", name).unwrap()
}

fn instance(port: u16) -> Instance {
    Instance {
        ip: "1.1.1.1".into(),
        port,
        cluster: None,
        weight: 1.0,
        enabled: true,
        healthy: true,
        metadata: Default::default(),
        id: Default::default(),
    }
}

/// Several nodes that share a simulated clock.
struct TestCluster {
    nodes: Vec<Registry>,
    start: Instant,
    now: Instant,
}

impl TestCluster {
    fn new(count: u64) -> Self {
        let now = Instant::now();
        Self { nodes: (1..=count).map(|node| registry(node, 1)).collect(), start: now, now }
    }

    fn advance(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            self.nodes.iter().for_each(|node| node.expire_instances(self.now, &NoFaults));
        }
    }

    /// Registers an instance as an HTTP client does, so that it needs heartbeats.
    fn register(&self, node: usize, name: &str, port: u16) {
        let client = ClientId::for_address("1.1.1.1", port);
        self.nodes[node].register(&service(name), &client, [instance(port)].into(), self.now);
    }

    fn deregister(&self, node: usize, name: &str, port: u16) {
        let client = ClientId::for_address("1.1.1.1", port);
        self.nodes[node].deregister(&service(name), &client, None, self.now);
    }

    fn heartbeat(&self, node: usize, name: &str, port: u16) -> HeartbeatResult {
        self.nodes[node].heartbeat(
            &service(name),
            &ClientId::for_address("1.1.1.1", port),
            self.now,
        )
    }

    /// Fully syncs node `to` from node `from`, and forwards the heartbeats queued for `from`.
    fn pull(&self, to: usize, from: usize) {
        let to = &self.nodes[to];
        let from = &self.nodes[from];
        let me = from.local_set();
        from.apply_forwarded_heartbeats(me, &to.take_pending_heartbeats(me), None, self.now);
        for _ in 0..100 {
            let known = to.synced_version(me.node);
            let since = if known.set == me { known.version } else { 0 };
            let part = from.delta_since(me, since).unwrap();
            let sent = Delta::decode(&part.encode()).unwrap();
            assert_eq!(sent, part);
            if to.apply_delta(sent, self.now) {
                return;
            }
        }
        panic!("the replica never became complete");
    }

    fn pull_all(&self) {
        // A second round propagates the tombstones written in response to the first.
        for _ in 0..2 {
            for to in 0..self.nodes.len() {
                (0..self.nodes.len()).filter(|from| *from != to).for_each(|it| self.pull(to, it));
            }
        }
    }

    /// Returns the ports of a service as seen by a node, negated for unhealthy instances.
    fn visible_ports(&self, node: usize, name: &str) -> Vec<i32> {
        let visible_ports = self.nodes[node].view(&service(name)).instances.into_iter();
        visible_ports
            .map(|it| if it.healthy { i32::from(it.port) } else { -i32::from(it.port) })
            .collect()
    }
}

fn registry(node: u64, epoch: u64) -> Registry {
    let clock = AtomicU64::new(1000);
    Registry::new(node, epoch, WallClock::new(move || clock.fetch_add(1, Ordering::Relaxed)))
}

#[tokio::test]
async fn instance_becomes_unhealthy_then_expires_without_heartbeats() {
    let mut cluster = TestCluster::new(2);
    cluster.register(0, "s", 80);
    cluster.register(0, "s", 81);
    cluster.pull_all();
    assert_eq!(cluster.visible_ports(1, "s"), [80, 81]);
    for _ in 0..4 {
        cluster.advance(5);
        assert_eq!(
            cluster.heartbeat(1, "s", 81),
            HeartbeatResult::Accepted(None),
            "a non-owner accepts the heartbeat"
        );
        cluster.pull_all();
    }
    assert_eq!(
        (cluster.visible_ports(0, "s"), cluster.visible_ports(1, "s")),
        (vec![-80, 81], vec![-80, 81])
    );
    cluster.heartbeat(0, "s", 80);
    assert_eq!(cluster.visible_ports(0, "s"), [80, 81]);
    cluster.advance(31);
    cluster.pull_all();
    assert_eq!(cluster.visible_ports(1, "s"), [] as [i32; 0]);
    assert_eq!(cluster.heartbeat(1, "s", 80), HeartbeatResult::Unknown);
    cluster.advance(61);
    cluster.pull_all();
    assert!(
        cluster.nodes.iter().all(|node| node.counts().records == 0),
        "tombstones must be purged"
    );
}

#[tokio::test]
async fn service_is_deleted_when_deletion_precedes_last_deregistration() {
    let cluster = TestCluster::new(2);
    cluster.register(0, "s", 80);
    cluster.pull_all();
    cluster.deregister(0, "s", 80);
    cluster.nodes[1].remove_service(&service("s"));
    assert_eq!(cluster.nodes[1].services(None), [service("s")], "the node still sees an instance");
    cluster.pull_all();
    assert_eq!(cluster.nodes[1].services(None), []);
    assert!(!cluster.nodes[1].view(&service("s")).is_known);
    cluster.register(0, "s", 80);
    cluster.pull_all();
    assert_eq!(cluster.nodes[1].services(None), [service("s")]);
    assert_eq!(cluster.nodes[1].services(Some("public")), [service("s")]);
    assert_eq!(cluster.nodes[1].services(Some("pub")), []);
}

/// Deltas can overlap or arrive late, because two sync requests to one node can be in flight.
#[tokio::test]
async fn overlapping_delta_is_applied_and_stale_delta_is_ignored() {
    let cluster = TestCluster::new(2);
    cluster.register(0, "s", 80);
    cluster.pull_all();
    let [from, to] = [0, 1].map(|at: usize| &cluster.nodes[at]);
    let known = to.synced_version(from.local_set().node);
    let delta = || from.delta_since(from.local_set(), known.version).unwrap();
    cluster.register(0, "s", 81);
    let first = delta();
    cluster.register(0, "s", 82);
    let second = delta();
    assert!(to.apply_delta(first.clone(), cluster.now));
    assert!(to.apply_delta(second, cluster.now));
    assert_eq!(cluster.visible_ports(1, "s"), [80, 81, 82]);
    assert!(!to.apply_delta(first, cluster.now), "a stale delta is ignored");
    assert_eq!(cluster.visible_ports(1, "s"), [80, 81, 82]);
}

#[tokio::test]
async fn instance_stays_deregistered_after_takeover() {
    let mut cluster = TestCluster::new(3);
    cluster.register(0, "s", 80);
    cluster.register(0, "s", 81);
    cluster.pull_all();
    cluster.advance(1);
    for node in [1, 2] {
        cluster.nodes[node].mark_unreachable(1, cluster.now);
    }
    assert_eq!(
        cluster.heartbeat(1, "s", 80),
        HeartbeatResult::Accepted(None),
        "queued for the unreachable owner"
    );
    cluster.now += Duration::from_secs(10);
    // Both surviving nodes take over the clients, because each receives the heartbeats before it
    // syncs with the other.
    for (node, port) in [(1, 80), (1, 81), (2, 80), (2, 81)] {
        assert_eq!(cluster.heartbeat(node, "s", port), HeartbeatResult::Accepted(None));
    }
    for (to, from) in [(1, 2), (2, 1), (1, 2)] {
        cluster.pull(to, from);
    }
    assert_eq!(
        (cluster.visible_ports(1, "s"), cluster.visible_ports(2, "s")),
        (vec![80, 81], vec![80, 81])
    );
    cluster.deregister(1, "s", 80);
    cluster.pull(2, 1);
    assert_eq!(cluster.visible_ports(2, "s"), [81]);
    // The original owner was only partitioned, and now syncs again with its old records.
    cluster.pull_all();
    for node in 0..3 {
        assert_eq!(cluster.visible_ports(node, "s"), [81], "at {node}");
    }
    // Heartbeats reach only the client's newest record, so its duplicates on other nodes expire.
    for _ in 0..4 {
        cluster.advance(5);
        assert_eq!(cluster.heartbeat(0, "s", 81), HeartbeatResult::Accepted(None));
        cluster.pull_all();
        assert_eq!(cluster.visible_ports(0, "s"), [81]);
    }
    let own: usize = cluster.nodes.iter().map(|node| node.published(None).len()).sum();
    assert_eq!(own, 3, "one record, replicated to all three nodes");
}

#[tokio::test]
async fn instance_stays_visible_after_takeover_when_only_old_owner_is_reachable() {
    let mut cluster = TestCluster::new(3);
    cluster.register(0, "s", 80);
    cluster.pull_all();
    cluster.nodes[1].mark_unreachable(1, cluster.now);
    cluster.now += Duration::from_secs(10);
    assert_eq!(cluster.heartbeat(1, "s", 80), HeartbeatResult::Accepted(None));
    // The old owner (0) learns of the takeover, but node 2 syncs only from the old owner.
    cluster.pull(0, 1);
    cluster.pull(2, 0);
    assert_eq!(cluster.visible_ports(2, "s"), [80]);
    cluster.pull(2, 1);
    cluster.deregister(1, "s", 80);
    cluster.pull_all();
    assert!((0..3).all(|node| cluster.visible_ports(node, "s").is_empty()));
}

#[tokio::test]
async fn client_is_superseded_when_all_its_instances_register_elsewhere() {
    let cluster = TestCluster::new(2);
    let old = ClientId::for_connection("old");
    let new = ClientId::for_connection("new");
    let both = [instance(80), instance(81)];
    cluster.nodes[0].register(&service("s"), &old, both.clone().into(), cluster.now);
    let succeeded = || {
        cluster.pull_all();
        cluster.nodes[0].superseded_clients(&service("s")).contains(&old)
    };
    assert!(!succeeded());
    cluster.nodes[1].register(&service("s"), &new, [instance(80)].into(), cluster.now);
    assert!(!succeeded(), "only one of the two instances was registered again");
    cluster.nodes[1].register(&service("s"), &new, both.into(), cluster.now);
    assert!(succeeded());
    cluster.nodes[1].deregister(&service("s"), &new, None, cluster.now);
    assert!(succeeded(), "still superseded after the new client deregistered");
}

#[tokio::test]
async fn registration_survives_earlier_deregistration_on_another_node() {
    let cluster = TestCluster::new(2);
    cluster.register(0, "s", 80);
    cluster.pull_all();
    cluster.deregister(1, "s", 80);
    // Register again before the owner learns of the deregistration.
    cluster.register(0, "s", 80);
    cluster.pull_all();
    assert_eq!(
        (cluster.visible_ports(0, "s"), cluster.visible_ports(1, "s")),
        (vec![80], vec![80])
    );
}

#[tokio::test]
async fn orphan_is_kept_until_its_own_delete_timeout() {
    let cluster = TestCluster::new(2);
    let slow = |seconds: u64| {
        let timeout = (seconds * 1000).to_string();
        let metadata = [("preserved.ip.delete.timeout", &*timeout)].into_iter().collect();
        Instance { metadata, ..instance(80) }
    };
    let client = ClientId::for_address("1.1.1.1", 80);
    cluster.nodes[0].register(&service("s"), &client, [slow(40)].into(), cluster.now);
    cluster.pull_all();
    cluster.nodes[1].mark_unreachable(1, cluster.now);
    for (seconds, want) in [(30, vec![80]), (40, vec![80]), (41, vec![])] {
        cluster.nodes[1].sweep_orphans(
            cluster.now + Duration::from_secs(seconds),
            &ORPHAN_POLICY,
            &NoFaults,
        );
        assert_eq!(cluster.visible_ports(1, "s"), want, "after {seconds} s");
    }
}

#[tokio::test]
async fn orphaned_connection_instances_are_retained_until_replaced() {
    let cluster = TestCluster::new(2);
    let old = ClientId::for_connection("old");
    for (name, port) in [("one", 80), ("two", 80), ("two", 81), ("two", 82)] {
        let client = if port == 80 { old.clone() } else { ClientId::for_address("1.1.1.1", port) };
        let node = usize::from(port != 80);
        cluster.nodes[node].register(&service(name), &client, [instance(port)].into(), cluster.now);
    }
    cluster.pull_all();
    cluster.nodes[1].mark_unreachable(1, cluster.now);
    let at = |seconds| cluster.now + Duration::from_secs(seconds);
    let sweep = |seconds| cluster.nodes[1].sweep_orphans(at(seconds), &ORPHAN_POLICY, &NoFaults);
    assert_eq!(
        (sweep(29), cluster.visible_ports(1, "one"), cluster.visible_ports(1, "two")),
        (0, vec![80], vec![80, 81, 82])
    );
    assert_eq!(sweep(30), 1, "the service's only instance is retained");
    assert_eq!(
        (cluster.visible_ports(1, "one"), cluster.visible_ports(1, "two")),
        (vec![80], vec![81, 82])
    );
    // The client reconnects, then deregisters.
    let new = ClientId::for_connection("new");
    cluster.nodes[1].register(&service("one"), &new, [instance(80)].into(), at(31));
    assert_eq!(sweep(32), 0);
    cluster.nodes[1].deregister(&service("one"), &new, None, at(33));
    assert_eq!(cluster.visible_ports(1, "one"), [] as [i32; 0]);
}

#[tokio::test]
async fn reconnected_client_can_deregister_orphaned_instance() {
    let cluster = TestCluster::new(2);
    cluster.nodes[0].register(
        &service("s"),
        &ClientId::for_connection("old"),
        [instance(80)].into(),
        cluster.now,
    );
    cluster.pull_all();
    let new = ClientId::for_connection("new");
    let address = instance(80).instance_address();
    let deregister =
        || cluster.nodes[1].deregister(&service("s"), &new, Some(&address), cluster.now);
    assert_eq!(deregister(), None, "another client's live instance must stay");
    cluster.nodes[1].mark_unreachable(1, cluster.now);
    assert!(deregister().is_some());
    assert_eq!(cluster.visible_ports(1, "s"), [] as [i32; 0]);
}

#[tokio::test]
async fn restarted_node_recovers_instances_from_peer() {
    let mut cluster = TestCluster::new(2);
    cluster.register(0, "s", 80);
    cluster.pull_all();
    cluster.nodes[0] = registry(1, 2);
    cluster.nodes[1].observe_peer_set(cluster.nodes[0].local_set(), cluster.now);
    assert_eq!(cluster.visible_ports(1, "s"), [80], "the instance must survive the restart");
    // The restarted node recovers the records of its previous incarnation from the other node.
    for (set, silent) in cluster.nodes[1].peer_sets() {
        if let Some(since) = silent {
            cluster.nodes[0].restore_orphaned(cluster.nodes[1].delta_since(set, 0).unwrap(), since);
        }
    }
    assert_eq!(cluster.visible_ports(0, "s"), [80]);
    cluster.now += Duration::from_secs(10);
    assert_eq!(cluster.heartbeat(0, "s", 80), HeartbeatResult::Accepted(None));
    cluster.pull_all();
    cluster.advance(31);
    cluster.pull_all();
    assert_eq!((cluster.visible_ports(0, "s"), cluster.visible_ports(1, "s")), (vec![], vec![]));
}

#[tokio::test]
async fn orphan_does_not_reappear_after_tombstone_is_purged() {
    let mut cluster = TestCluster::new(2);
    let old = ClientId::for_connection("old");
    cluster.nodes[0].register(&service("s"), &old, [instance(80)].into(), cluster.now);
    cluster.pull_all();
    cluster.nodes[1].mark_unreachable(1, cluster.now);
    let new = ClientId::for_connection("new");
    cluster.nodes[1].register(&service("s"), &new, [instance(80)].into(), cluster.now);
    cluster.nodes[1].deregister(&service("s"), &new, None, cluster.now);
    for _ in 0..100 {
        cluster.advance(1);
        assert_eq!(
            cluster.nodes[1].sweep_orphans(cluster.now, &ORPHAN_POLICY, &NoFaults),
            0,
            "no instance is retained"
        );
        assert_eq!(cluster.visible_ports(1, "s"), [] as [i32; 0]);
    }
}

#[tokio::test]
async fn large_set_syncs_in_several_deltas_after_purge() {
    let mut cluster = TestCluster::new(2);
    for port in 1..=4500 {
        cluster.register(0, "s", port);
    }
    cluster.deregister(0, "s", 4500);
    for _ in 0..7 {
        cluster.advance(10);
        for port in 1..4500 {
            cluster.heartbeat(0, "s", port);
        }
    }
    cluster.pull_all();
    assert_eq!(cluster.visible_ports(1, "s").len(), 4499);
    assert_eq!(
        cluster.nodes[0].parts().len(),
        4,
        "three deltas for this node's set, one for the peer's"
    );
    cluster.deregister(0, "s", 1);
    cluster.pull(1, 0);
    assert_eq!(cluster.visible_ports(1, "s").len(), 4498);
}

/// Whether orphans are retained depends on the service's current instances, not on the result of an
/// earlier sweep.
#[tokio::test]
async fn retained_orphans_are_swept_again_when_service_changes() {
    let cluster = TestCluster::new(3);
    let publish = |node: usize, name: &str, port: u16| {
        let client = ClientId::for_connection(&format!("{node}-{port}"));
        cluster.nodes[node].register(&service(name), &client, [instance(port)].into(), cluster.now);
    };
    // Register more records than one sweep batch holds.
    for port in 1..=3000 {
        publish(0, &format!("s{}", port % 300), port);
    }
    cluster.pull_all();
    cluster.nodes[1].mark_unreachable(1, cluster.now);
    let sweep = |seconds| {
        cluster.nodes[1].sweep_orphans(
            cluster.now + Duration::from_secs(seconds),
            &ORPHAN_POLICY,
            &NoFaults,
        )
    };
    assert_eq!(sweep(29), 0);
    assert_eq!((sweep(30), sweep(31)), (3000, 3000));
    // Give service `s7` as many live instances as orphans. Removing the orphans then loses only
    // half of its instances, which mass-removal protection allows.
    for port in 4001..=4010 {
        publish(1, "s7", port);
    }
    assert_eq!(sweep(32), 2990);
    assert_eq!(cluster.visible_ports(1, "s7"), (4001..=4010).collect::<Vec<_>>());
    // Do the same for `s8` from a third node. When that node fails too, its instances are the only
    // ones left in `s8` and are retained.
    for port in 5001..=5010 {
        publish(2, "s8", port);
    }
    cluster.pull(1, 2);
    assert_eq!(sweep(33), 2980);
    cluster.nodes[1].mark_unreachable(3, cluster.now + Duration::from_secs(33));
    assert_eq!(sweep(34), 2980);
    assert_eq!(sweep(63), 2990);
    assert_eq!(sweep(180), 10);
    assert_eq!(sweep(213), 0);
    assert_eq!(cluster.nodes[1].counts().orphaned, 0);
    assert_eq!(cluster.visible_ports(1, "s7").len(), 10);
}
