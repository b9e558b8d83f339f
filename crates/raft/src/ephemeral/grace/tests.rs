//! Tests of the grace periods, on a simulated clock.

mod heartbeats;

use quorate_core::time::WallClock;

use super::ClusterState::{Minority, Ready, Rejecting, Unready};
use super::*;

const FLEET: Range<u16> = 0..100;

fn service() -> ServiceKey {
    ServiceKey::new("public", "G", "s").unwrap()
}

fn instance(port: u16) -> Instance {
    Instance {
        ip: "127.0.0.1".into(),
        port,
        cluster: None,
        weight: 1.0,
        enabled: true,
        healthy: true,
        metadata: Default::default(),
        id: Default::default(),
    }
}

fn register(registry: &Registry, connection: &str, port: u16) -> ClientId {
    let client = ClientId::for_connection(&format!("{connection} {port}"));
    registry.register(&service(), &client, [instance(port)].into(), Instant::now());
    client
}

/// A node without mass-removal protection.
struct TestNode(InstanceGrace);

impl TestNode {
    fn new() -> Self {
        Self(InstanceGrace::new(Arc::new(Registry::new(1, 2, WallClock::new(|| 1000))), 100))
    }

    /// Returns a node that has the fleet's instances from a lost node.
    fn with_orphans() -> Self {
        let lost = Registry::new(2, 1, WallClock::new(|| 1000));
        FLEET.for_each(|port| drop(register(&lost, "old", port)));
        let node = Self::new();
        for part in lost.parts() {
            node.0.registry.restore_orphaned(part, Instant::now());
        }
        node
    }

    fn with_disconnected(how: Disconnect) -> Self {
        let node = Self::new();
        for port in FLEET {
            let client = register(&node.0.registry, "old", port);
            node.disconnect(&client, how, Instant::now(), true);
        }
        node
    }

    fn disconnect(
        &self,
        client: &ClientId,
        how: Disconnect,
        last_request: Instant,
        is_current: bool,
    ) {
        let cause = ChangeCause::ConnectionClosed;
        self.0.disconnect(&service(), client, how, cause, last_request, is_current);
    }

    fn listed(&self) -> usize {
        self.0.registry.view(&service()).instances.len()
    }

    async fn run(&self, cluster: ClusterState, seconds: u64) {
        for _ in 0..seconds {
            tokio::time::advance(Duration::from_secs(1)).await;
            self.0.expire(cluster, cluster == Ready, Instant::now());
        }
    }

    /// Runs on a ready cluster, in which `returning` gives the ports that register in each second.
    /// Returns the second in which the last port of the fleet, which never returns, is removed.
    async fn removal_second(&self, returning: impl Fn(u16) -> Range<u16>) -> u16 {
        for second in 0..1000 {
            for port in returning(second) {
                register(&self.0.registry, &format!("new {second}"), port);
            }
            self.0.expire(Ready, true, Instant::now());
            let instances = self.0.registry.view(&service()).instances;
            if instances.iter().all(|it| it.port != FLEET.end - 1) {
                return second;
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        u16::MAX
    }
}

const fn nobody(_second: u16) -> Range<u16> {
    0..0
}

/// Returns a schedule in which `count` further ports return every ten seconds, until `last`.
fn waves(count: u16, last: u16) -> impl Fn(u16) -> Range<u16> {
    move |second| {
        let start = second / 10 * count;
        if second % 10 == 0 && second <= last { start..start + count } else { 0..0 }
    }
}

#[tokio::test(start_paused = true)]
async fn grace_period_counts_from_end_of_outage() {
    for (outage, seconds) in
        [(Minority, 10), (Minority, 130), (Minority, 900), (Rejecting, 300), (Unready, 11)]
    {
        for (how, grace) in [(Some(Disconnect::Moved), 65), (None, 45)] {
            let node = how.map_or_else(TestNode::with_orphans, TestNode::with_disconnected);
            node.run(outage, seconds).await;
            node.run(Unready, 60).await;
            assert_eq!(node.listed(), FLEET.len());
            assert_eq!(node.removal_second(nobody).await, grace);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn returning_clients_extend_grace_period_up_to_limit() {
    for (count, last, expected) in [(5, 100, 115), (5, 500, 180)] {
        for node in [TestNode::with_orphans(), TestNode::with_disconnected(Disconnect::Moved)] {
            node.run(Minority, 10).await;
            assert_eq!(node.removal_second(waves(count, last)).await, expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn other_registrations_do_not_extend_grace_period() {
    let trickle = waves(2, 500);
    let same_addresses = |_second| 0..20;
    let new_addresses = |second| 1000 + second..1001 + second;
    let schedules: [&dyn Fn(u16) -> Range<u16>; 3] = [&trickle, &same_addresses, &new_addresses];
    for schedule in schedules {
        let node = TestNode::with_orphans();
        node.0.begin_outage(Instant::now());
        assert_eq!(node.removal_second(schedule).await, 45);
    }
}

#[tokio::test(start_paused = true)]
async fn loss_of_one_node_is_not_extended() {
    let node = TestNode::with_orphans();
    // The election of another leader.
    node.run(Unready, 5).await;
    assert_eq!(node.removal_second(waves(10, 80)).await, 40);
    let node = TestNode::with_disconnected(Disconnect::Moved);
    assert_eq!(node.removal_second(waves(10, 80)).await, 65);
}

#[tokio::test(start_paused = true)]
async fn outage_does_not_keep_clients_that_left_for_other_reasons() {
    assert_eq!(TestNode::with_disconnected(Disconnect::Closed).listed(), 0);
    for (how, seconds) in [(Disconnect::Reauthentication, 15), (Disconnect::JavaReconnect, 4)] {
        let node = TestNode::with_disconnected(how);
        node.run(Minority, seconds - 1).await;
        assert_eq!(node.listed(), FLEET.len());
        node.run(Minority, 1).await;
        assert_eq!(node.listed(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn starting_node_continues_outage_of_its_peer() {
    for (age, expected) in [(0, 45), (10, 35), (100, 15)] {
        let node = TestNode::with_orphans();
        tokio::time::advance(Duration::from_secs(600)).await;
        node.0.adopt_outage(Some(Duration::from_secs(age)), Instant::now());
        assert_eq!(node.removal_second(nobody).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn repeated_elections_are_no_outage() {
    let node = TestNode::with_orphans();
    for _ in 0..4 {
        node.run(Unready, 9).await;
        node.run(Ready, 1).await;
    }
    assert_eq!(node.removal_second(nobody).await, 5);
}

#[tokio::test(start_paused = true)]
async fn repeated_outages_keep_instances_for_three_available_minutes() {
    for node in [TestNode::with_orphans(), TestNode::with_disconnected(Disconnect::Moved)] {
        // The check that ends an outage does not count as available time.
        for _ in 0..5 {
            node.run(Minority, 20).await;
            node.run(Ready, 31).await;
        }
        node.run(Minority, 20).await;
        assert_eq!(node.removal_second(nobody).await, 30);
    }
}

#[tokio::test(start_paused = true)]
async fn later_pauses_do_not_extend_grace_period() {
    let node = TestNode::new();
    let client = register(&node.0.registry, "old", FLEET.end - 1);
    node.disconnect(&client, Disconnect::Closed, Instant::now(), false);
    for _ in 0..2 {
        let paused_at = Instant::now();
        tokio::time::advance(Duration::from_secs(4)).await;
        node.0.resume(paused_at, Instant::now(), true);
        node.run(Ready, 16).await;
    }
    assert_eq!(node.removal_second(nobody).await, 5);
}

#[tokio::test(start_paused = true)]
async fn pause_counts_only_if_majority_kept_running() {
    for (has_majority_run, expected) in [(true, 0), (false, 45)] {
        let node = TestNode::new();
        let client = register(&node.0.registry, "old", FLEET.end - 1);
        let paused_at = Instant::now();
        tokio::time::advance(Duration::from_secs(50)).await;
        node.disconnect(&client, Disconnect::Closed, Instant::now(), false);
        node.0.resume(paused_at, Instant::now(), has_majority_run);
        assert_eq!(node.removal_second(nobody).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn connection_given_up_in_pause_gets_grace_period_when_closed_after_outage() {
    for (has_majority_run, is_used, expected) in
        [(false, false, 36), (false, true, 0), (true, false, 0)]
    {
        let node = TestNode::new();
        let client = register(&node.0.registry, "old", FLEET.end - 1);
        let resumed = Instant::now();
        node.0.resume(resumed, resumed, has_majority_run);
        node.run(Minority, 100).await;
        node.run(Ready, 10).await;
        let last_request = if is_used { Instant::now() } else { resumed };
        node.disconnect(&client, Disconnect::Closed, last_request, true);
        assert_eq!(node.removal_second(nobody).await, expected);
    }
}
