//! Tests of several registries that exchange deltas without a network.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use proptest::prelude::*;

use super::liveness::Beat;
use super::set::Delta;
use super::silent::Patience;
use super::*;

const PATIENCE: Patience = Patience {
    grace: Duration::from_secs(30),
    held_back_percent: 50,
    longest: Duration::from_secs(180),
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
struct World {
    nodes: Vec<Registry>,
    start: Instant,
    now: Instant,
}

impl World {
    fn new(count: u64) -> Self {
        let now = Instant::now();
        Self { nodes: (1..=count).map(|node| registry(node, 1)).collect(), start: now, now }
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            self.nodes.iter().for_each(|node| node.look(self.now));
        }
    }

    /// Registers a heartbeat instance.
    fn register(&self, node: usize, name: &str, port: u16) {
        let client = ClientId::of_address("1.1.1.1", port);
        self.nodes[node].register(&service(name), &client, [instance(port)].into(), self.now);
    }

    fn deregister(&self, node: usize, name: &str, port: u16) {
        let client = ClientId::of_address("1.1.1.1", port);
        self.nodes[node].deregister(&service(name), &client, None, self.now);
    }

    fn beat(&self, node: usize, name: &str, port: u16) -> Beat {
        self.nodes[node].beat(&service(name), &ClientId::of_address("1.1.1.1", port), self.now)
    }

    /// Fully syncs node `to` from node `from`, and forwards the heartbeats queued for `from`.
    fn pull(&self, to: usize, from: usize) {
        let (to, from) = (&self.nodes[to], &self.nodes[from]);
        let me = from.me();
        from.take_beats(me, &to.beats_for(me), self.now);
        for _ in 0..100 {
            let known = to.known_of(me.node);
            let since = if known.set == me { known.version } else { 0 };
            let part = from.part_of(me, since).unwrap();
            let sent = Delta::decode(&part.encode()).unwrap();
            assert_eq!(sent, part);
            if to.take(sent, self.now) {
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
    fn seen(&self, node: usize, name: &str) -> Vec<i32> {
        let seen = self.nodes[node].seen(&service(name)).instances.into_iter();
        seen.map(|it| if it.healthy { i32::from(it.port) } else { -i32::from(it.port) }).collect()
    }
}

fn registry(node: u64, epoch: u64) -> Registry {
    let clock = AtomicU64::new(1000);
    Registry::new(node, epoch, WallClock::new(move || clock.fetch_add(1, Ordering::Relaxed)))
}

#[tokio::test]
async fn a_silent_instance_is_unhealthy_then_gone_everywhere() {
    let mut world = World::new(2);
    world.register(0, "s", 80);
    world.register(0, "s", 81);
    world.pull_all();
    assert_eq!(world.seen(1, "s"), [80, 81]);
    for _ in 0..4 {
        world.pass(5);
        assert_eq!(world.beat(1, "s", 81), Beat::Taken(None), "a non-owner accepts the heartbeat");
        world.pull_all();
    }
    assert_eq!((world.seen(0, "s"), world.seen(1, "s")), (vec![-80, 81], vec![-80, 81]));
    world.beat(0, "s", 80);
    assert_eq!(world.seen(0, "s"), [80, 81]);
    world.pass(31);
    world.pull_all();
    assert_eq!(world.seen(1, "s"), [] as [i32; 0]);
    assert_eq!(world.beat(1, "s", 80), Beat::Unknown);
    world.pass(61);
    world.pull_all();
    assert!(world.nodes.iter().all(|node| node.counts().records == 0), "tombstones must be purged");
}

#[tokio::test]
async fn a_service_is_gone_also_where_its_removal_is_heard_of_before_its_last_instance_goes() {
    let world = World::new(2);
    world.register(0, "s", 80);
    world.pull_all();
    world.deregister(0, "s", 80);
    world.nodes[1].remove_service(&service("s"));
    assert_eq!(world.nodes[1].services(None), [service("s")], "the node still sees an instance");
    world.pull_all();
    assert_eq!(world.nodes[1].services(None), []);
    assert!(!world.nodes[1].seen(&service("s")).is_known);
    world.register(0, "s", 80);
    world.pull_all();
    assert_eq!(world.nodes[1].services(None), [service("s")]);
}

/// Two sync requests to one node can be in flight at once.
#[tokio::test]
async fn what_is_newer_counts_also_when_a_part_of_it_came_meanwhile() {
    let world = World::new(2);
    world.register(0, "s", 80);
    world.pull_all();
    let [from, to] = [0, 1].map(|at: usize| &world.nodes[at]);
    let known = to.known_of(from.me().node);
    let news = || from.part_of(from.me(), known.version).unwrap();
    world.register(0, "s", 81);
    let first = news();
    world.register(0, "s", 82);
    let second = news();
    assert!(to.take(first.clone(), world.now));
    assert!(to.take(second, world.now));
    assert_eq!(world.seen(1, "s"), [80, 81, 82]);
    assert!(!to.take(first, world.now), "a stale delta is ignored");
    assert_eq!(world.seen(1, "s"), [80, 81, 82]);
}

#[tokio::test]
async fn who_was_taken_over_and_deregistered_stays_away() {
    let mut world = World::new(3);
    world.register(0, "s", 80);
    world.register(0, "s", 81);
    world.pull_all();
    world.pass(1);
    for node in [1, 2] {
        world.nodes[node].fell_silent(1, world.now);
    }
    assert_eq!(world.beat(1, "s", 80), Beat::Taken(None), "queued for the unreachable owner");
    world.now += Duration::from_secs(10);
    // Both nodes receive the heartbeats before they sync with each other.
    for (node, port) in [(1, 80), (1, 81), (2, 80), (2, 81)] {
        assert_eq!(world.beat(node, "s", port), Beat::Taken(None));
    }
    for (to, from) in [(1, 2), (2, 1), (1, 2)] {
        world.pull(to, from);
    }
    assert_eq!((world.seen(1, "s"), world.seen(2, "s")), (vec![80, 81], vec![80, 81]));
    world.deregister(1, "s", 80);
    world.pull(2, 1);
    assert_eq!(world.seen(2, "s"), [81]);
    // The first node was partitioned, not stopped.
    world.pull_all();
    for node in 0..3 {
        assert_eq!(world.seen(node, "s"), [81], "at {node}");
    }
    // The other nodes' records expire because they receive no heartbeats.
    for _ in 0..4 {
        world.pass(5);
        assert_eq!(world.beat(0, "s", 81), Beat::Taken(None));
        world.pull_all();
        assert_eq!(world.seen(0, "s"), [81]);
    }
    let own: usize = world.nodes.iter().map(|node| node.published(None).len()).sum();
    assert_eq!(own, 3, "one record, replicated to all three nodes");
}

#[tokio::test]
async fn who_was_taken_over_stays_where_only_its_first_node_is_heard() {
    let mut world = World::new(3);
    world.register(0, "s", 80);
    world.pull_all();
    world.nodes[1].fell_silent(1, world.now);
    world.now += Duration::from_secs(10);
    assert_eq!(world.beat(1, "s", 80), Beat::Taken(None));
    // The first node learns of the takeover, but the third syncs only from the first.
    world.pull(0, 1);
    world.pull(2, 0);
    assert_eq!(world.seen(2, "s"), [80]);
    world.pull(2, 1);
    world.deregister(1, "s", 80);
    world.pull_all();
    assert!((0..3).all(|node| world.seen(node, "s").is_empty()));
}

#[tokio::test]
async fn who_registers_elsewhere_succeeds_itself() {
    let world = World::new(2);
    let (old, new) = (ClientId::of_connection("old"), ClientId::of_connection("new"));
    let both = [instance(80), instance(81)];
    world.nodes[0].register(&service("s"), &old, both.clone().into(), world.now);
    let succeeded = || {
        world.pull_all();
        world.nodes[0].succeeded(&service("s")).contains(&old)
    };
    assert!(!succeeded());
    world.nodes[1].register(&service("s"), &new, [instance(80)].into(), world.now);
    assert!(!succeeded(), "only one of the two instances was registered again");
    world.nodes[1].register(&service("s"), &new, both.into(), world.now);
    assert!(succeeded());
    world.nodes[1].deregister(&service("s"), &new, None, world.now);
    assert!(succeeded(), "still superseded after the new client deregistered");
}

#[tokio::test]
async fn who_was_taken_back_elsewhere_and_registers_again_stays() {
    let world = World::new(2);
    world.register(0, "s", 80);
    world.pull_all();
    world.deregister(1, "s", 80);
    // Register again before the owner learns of the deregistration.
    world.register(0, "s", 80);
    world.pull_all();
    assert_eq!((world.seen(0, "s"), world.seen(1, "s")), (vec![80], vec![80]));
}

#[tokio::test]
async fn a_stopped_process_does_not_hold_its_silence_against_its_clients() {
    let mut world = World::new(1);
    world.register(0, "s", 80);
    world.now += Duration::from_secs(60);
    world.nodes[0].excuse(Duration::from_secs(60), world.now);
    world.pass(1);
    assert_eq!(world.seen(0, "s"), [80]);
    world.pass(31);
    assert_eq!(world.seen(0, "s"), [] as [i32; 0]);
}

#[tokio::test]
async fn who_beats_rarely_outlives_its_node_for_as_long() {
    let world = World::new(2);
    let slow = |seconds: u64| {
        let timeout = (seconds * 1000).to_string();
        let metadata = [("preserved.ip.delete.timeout", &*timeout)].into_iter().collect();
        Instance { metadata, ..instance(80) }
    };
    let client = ClientId::of_address("1.1.1.1", 80);
    world.nodes[0].register(&service("s"), &client, [slow(40)].into(), world.now);
    world.pull_all();
    world.nodes[1].fell_silent(1, world.now);
    for (seconds, want) in [(30, vec![80]), (40, vec![80]), (41, vec![])] {
        world.nodes[1].tend_silent(world.now + Duration::from_secs(seconds), &PATIENCE);
        assert_eq!(world.seen(1, "s"), want, "after {seconds} s");
    }
}

#[tokio::test]
async fn connections_of_a_lost_node_are_kept_for_a_while_and_replaced() {
    let world = World::new(2);
    let old = ClientId::of_connection("old");
    for (name, port) in [("one", 80), ("two", 80), ("two", 81), ("two", 82)] {
        let client = if port == 80 { old.clone() } else { ClientId::of_address("1.1.1.1", port) };
        let node = usize::from(port != 80);
        world.nodes[node].register(&service(name), &client, [instance(port)].into(), world.now);
    }
    world.pull_all();
    world.nodes[1].fell_silent(1, world.now);
    let at = |seconds| world.now + Duration::from_secs(seconds);
    let tend = |seconds| world.nodes[1].tend_silent(at(seconds), &PATIENCE);
    assert_eq!(
        (tend(29), world.seen(1, "one"), world.seen(1, "two")),
        (0, vec![80], vec![80, 81, 82])
    );
    assert_eq!(tend(30), 1, "the service's only instance is retained");
    assert_eq!((world.seen(1, "one"), world.seen(1, "two")), (vec![80], vec![81, 82]));
    // The client reconnects, then deregisters.
    let new = ClientId::of_connection("new");
    world.nodes[1].register(&service("one"), &new, [instance(80)].into(), at(31));
    assert_eq!(tend(32), 0);
    world.nodes[1].deregister(&service("one"), &new, None, at(33));
    assert_eq!(world.seen(1, "one"), [] as [i32; 0]);
}

#[tokio::test]
async fn a_client_that_reconnects_can_take_back_what_its_lost_node_had() {
    let world = World::new(2);
    world.nodes[0].register(
        &service("s"),
        &ClientId::of_connection("old"),
        [instance(80)].into(),
        world.now,
    );
    world.pull_all();
    let (new, place) = (ClientId::of_connection("new"), instance(80).place());
    let deregister = || world.nodes[1].deregister(&service("s"), &new, Some(&place), world.now);
    assert_eq!(deregister(), None, "another client's live instance must stay");
    world.nodes[1].fell_silent(1, world.now);
    assert!(deregister().is_some());
    assert_eq!(world.seen(1, "s"), [] as [i32; 0]);
}

#[tokio::test]
async fn a_node_that_starts_again_leaves_what_it_had_to_the_others() {
    let mut world = World::new(2);
    world.register(0, "s", 80);
    world.pull_all();
    world.nodes[0] = registry(1, 2);
    world.nodes[1].meet(world.nodes[0].me(), world.now);
    assert_eq!(world.seen(1, "s"), [80], "the instance must survive the restart");
    // The restarted node recovers its previous set from its peer.
    for (set, silent) in world.nodes[1].known_sets() {
        if let Some(since) = silent {
            world.nodes[0].remember(world.nodes[1].part_of(set, 0).unwrap(), since);
        }
    }
    assert_eq!(world.seen(0, "s"), [80]);
    world.now += Duration::from_secs(10);
    assert_eq!(world.beat(0, "s", 80), Beat::Taken(None));
    world.pull_all();
    world.pass(31);
    world.pull_all();
    assert_eq!((world.seen(0, "s"), world.seen(1, "s")), (vec![], vec![]));
}

#[tokio::test]
async fn what_was_taken_back_does_not_return_when_that_is_forgotten() {
    let mut world = World::new(2);
    let old = ClientId::of_connection("old");
    world.nodes[0].register(&service("s"), &old, [instance(80)].into(), world.now);
    world.pull_all();
    world.nodes[1].fell_silent(1, world.now);
    let new = ClientId::of_connection("new");
    world.nodes[1].register(&service("s"), &new, [instance(80)].into(), world.now);
    world.nodes[1].deregister(&service("s"), &new, None, world.now);
    for _ in 0..100 {
        world.pass(1);
        assert_eq!(world.nodes[1].tend_silent(world.now, &PATIENCE), 0, "no instance is retained");
        assert_eq!(world.seen(1, "s"), [] as [i32; 0]);
    }
}

#[tokio::test]
async fn a_large_set_comes_in_parts_also_after_some_went() {
    let mut world = World::new(2);
    for port in 1..=4500 {
        world.register(0, "s", port);
    }
    world.deregister(0, "s", 4500);
    for _ in 0..7 {
        world.pass(10);
        for port in 1..4500 {
            world.beat(0, "s", port);
        }
    }
    world.pull_all();
    assert_eq!(world.seen(1, "s").len(), 4499);
    assert_eq!(
        world.nodes[0].parts().len(),
        4,
        "three deltas for this node's set, one for the peer's"
    );
    world.deregister(0, "s", 1);
    world.pull(1, 0);
    assert_eq!(world.seen(1, "s").len(), 4498);
}

#[derive(Debug, Clone)]
enum Step {
    Register(usize, u16),
    Deregister(usize, u16),
    Beat(usize, u16),
    Pull(usize, usize),
    Pass(u64),
    Restart(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let (node, port) = (0..3usize, 80..84u16);
    prop_oneof![
        4 => (node.clone(), port.clone()).prop_map(|(node, port)| Step::Register(node, port)),
        2 => (node.clone(), port.clone()).prop_map(|(node, port)| Step::Deregister(node, port)),
        2 => (node.clone(), port).prop_map(|(node, port)| Step::Beat(node, port)),
        6 => (node.clone(), node.clone()).prop_map(|(to, from)| Step::Pull(to, from)),
        2 => (1..20u64).prop_map(Step::Pass),
        1 => node.prop_map(Step::Restart),
    ]
}

proptest! {
    /// After any sequence of steps, synced nodes converge and instances without heartbeats expire.
    #[test]
    fn nodes_come_to_see_the_same(steps in prop::collection::vec(step(), 0..60)) {
        let mut world = World::new(3);
        let mut epoch = 1;
        for step in steps {
            match step {
                Step::Register(node, port) => world.register(node, "s", port),
                Step::Deregister(node, port) => world.deregister(node, "s", port),
                Step::Beat(node, port) => drop(world.beat(node, "s", port)),
                Step::Pull(to, from) if to != from => world.pull(to, from),
                Step::Pull(..) => {}
                Step::Pass(seconds) => world.pass(seconds),
                Step::Restart(node) => {
                    epoch += 1;
                    world.nodes[node] = registry(node as u64 + 1, epoch);
                }
            }
        }
        world.pull_all();
        let now = world.now + Duration::from_secs(200);
        for node in &world.nodes {
            node.tend_silent(now, &PATIENCE);
        }
        prop_assert_eq!(world.seen(0, "s"), world.seen(1, "s"));
        prop_assert_eq!(world.seen(1, "s"), world.seen(2, "s"));
        world.now = now;
        world.pass(1);
        world.pull_all();
        for node in 0..3 {
            prop_assert_eq!(world.seen(node, "s"), Vec::<i32>::new());
        }
        prop_assert!(world.now > world.start);
    }
}

/// Retention depends on the service's current instances, not on the result of an earlier sweep.
#[tokio::test]
async fn what_is_held_back_is_looked_at_again_when_its_service_changes() {
    let world = World::new(3);
    let publish = |node: usize, name: &str, port: u16| {
        let client = ClientId::of_connection(&format!("{node}-{port}"));
        world.nodes[node].register(&service(name), &client, [instance(port)].into(), world.now);
    };
    // Register more records than one sweep batch holds.
    for port in 1..=3000 {
        publish(0, &format!("s{}", port % 300), port);
    }
    world.pull_all();
    world.nodes[1].fell_silent(1, world.now);
    let tend =
        |seconds| world.nodes[1].tend_silent(world.now + Duration::from_secs(seconds), &PATIENCE);
    assert_eq!(tend(29), 0);
    assert_eq!((tend(30), tend(31)), (3000, 3000));
    // With as many live instances as orphans, at most half would be lost.
    for port in 4001..=4010 {
        publish(1, "s7", port);
    }
    assert_eq!(tend(32), 2990);
    assert_eq!(world.seen(1, "s7"), (4001..=4010).collect::<Vec<_>>());
    // The failure of another node changes the ratio.
    for port in 5001..=5010 {
        publish(2, "s8", port);
    }
    world.pull(1, 2);
    assert_eq!(tend(33), 2980);
    world.nodes[1].fell_silent(3, world.now + Duration::from_secs(33));
    assert_eq!(tend(34), 2980);
    assert_eq!(tend(63), 2990);
    assert_eq!(tend(180), 10);
    assert_eq!(tend(213), 0);
    assert_eq!(world.nodes[1].counts().silent, 0);
    assert_eq!(world.seen(1, "s7").len(), 10);
}
