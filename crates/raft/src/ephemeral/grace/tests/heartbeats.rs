//! Tests of the timeouts of HTTP clients during outages and hangs.

use super::*;

const LEARNER: NodeId = 7;

fn client() -> ClientId {
    ClientId::for_address("127.0.0.1", 80)
}

/// What a node observes in one second.
#[derive(Debug, Clone, Copy)]
struct Second {
    cluster: ClusterState,
    is_ready: bool,
    hanging: Option<HangingMember>,
    has_heartbeat: bool,
}

const HEALTHY: Second =
    Second { cluster: Ready, is_ready: true, hanging: None, has_heartbeat: false };
const NO_MAJORITY: Second = Second { cluster: Minority, is_ready: false, ..HEALTHY };

impl TestNode {
    fn with_heartbeat_client() -> Self {
        let node = Self::new();
        node.0.registry.register(&service(), &client(), [instance(80)].into(), Instant::now());
        node
    }

    /// Returns the seconds in which the only instance becomes unhealthy, and is removed.
    async fn expiry(&self, schedule: impl Fn(u64) -> Second) -> (u64, u64) {
        let mut unhealthy = None;
        for second in 1..1000 {
            let start = Instant::now();
            tokio::time::advance(Duration::from_secs(1)).await;
            let now = Instant::now();
            let Second { cluster, is_ready, hanging, has_heartbeat } = schedule(second);
            hanging.into_iter().for_each(|member| self.0.add_hang(member, start..now));
            if has_heartbeat {
                self.0.registry.heartbeat(&service(), &client(), now);
            }
            self.0.expire(cluster, is_ready, now);
            match self.0.registry.view(&service()).instances.first() {
                None => return (unhealthy.unwrap_or(second), second),
                Some(instance) if !instance.healthy => unhealthy = unhealthy.or(Some(second)),
                Some(_) => {}
            }
        }
        panic!("the instance is never removed");
    }
}

fn hang(member: HangingMember, is_hanging: impl Fn(u64) -> bool) -> impl Fn(u64) -> Second {
    move |second| Second { hanging: is_hanging(second).then_some(member), ..HEALTHY }
}

#[tokio::test(start_paused = true)]
async fn hang_extends_timeouts_by_its_length_up_to_limit() {
    for (length, expected) in [(0, (16, 31)), (4, (20, 35)), (50, (66, 81)), (500, (66, 81))] {
        let schedule = hang(HangingMember::Any, |second| second <= length);
        assert_eq!(TestNode::with_heartbeat_client().expiry(schedule).await, expected);
    }
    let repeated = hang(HangingMember::Any, |second| second % 10 != 0);
    assert_eq!(TestNode::with_heartbeat_client().expiry(repeated).await, (66, 81));
}

#[tokio::test(start_paused = true)]
async fn hang_before_last_heartbeat_extends_nothing() {
    let hang = hang(HangingMember::Any, |second| second <= 40);
    let schedule = |second| Second { has_heartbeat: second == 40, ..hang(second) };
    assert_eq!(TestNode::with_heartbeat_client().expiry(schedule).await, (56, 71));
}

#[tokio::test(start_paused = true)]
async fn hanging_learner_extends_only_timeouts_of_its_clients() {
    for (used, expected) in [(None, (16, 31)), (Some(8), (16, 31)), (Some(LEARNER), (66, 81))] {
        let node = TestNode::with_heartbeat_client();
        let registry = &node.0.registry;
        registry.apply_forwarded_heartbeats(registry.local_set(), &[1], used, Instant::now());
        assert_eq!(node.expiry(hang(HangingMember::Learner(LEARNER), |_| true)).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn hang_extends_only_heartbeat_instances_of_lost_node() {
    let lost = TestNode::with_heartbeat_client().0.registry.parts();
    for (member, expected) in [(HangingMember::Any, 81), (HangingMember::Learner(LEARNER), 45)] {
        let node =
            TestNode(InstanceGrace::new(Arc::new(Registry::new(3, 1, WallClock::new(|| 0))), 100));
        assert!(node.0.registry.restore_orphaned(lost[0].clone(), Instant::now()));
        assert_eq!(node.expiry(hang(member, |_| true)).await.1, expected);
    }
    assert_eq!(TestNode::with_orphans().expiry(hang(HangingMember::Any, |_| true)).await.1, 45);
}

#[tokio::test(start_paused = true)]
async fn outage_marks_silent_instance_only_if_node_is_ready_or_reachable() {
    let after_outage = |during: Second, last_heartbeat, interval| {
        move |second: u64| match second {
            ..=200 => Second {
                has_heartbeat: second <= last_heartbeat && second.is_multiple_of(interval),
                ..during
            },
            _ => HEALTHY,
        }
    };
    let ready = Second { is_ready: true, ..NO_MAJORITY };
    for (schedule, expected) in [
        // A load balancer stops routing after a few probes.
        (after_outage(NO_MAJORITY, 25, 5), 216),
        // The other heartbeats go to a majority.
        (after_outage(NO_MAJORITY, 100, 10), 216),
        (after_outage(NO_MAJORITY, 100, 5), 116),
        (after_outage(ready, 0, 5), 16),
    ] {
        let (unhealthy, removed) = TestNode::with_heartbeat_client().expiry(schedule).await;
        assert_eq!(unhealthy, expected);
        assert!((246..=252).contains(&removed), "removed after {removed} s");
    }
}

#[tokio::test(start_paused = true)]
async fn heartbeat_after_outage_restores_usual_timeouts() {
    let schedule = |second| match second {
        ..=20 => NO_MAJORITY,
        _ => Second { has_heartbeat: second == 21, ..HEALTHY },
    };
    assert_eq!(TestNode::with_heartbeat_client().expiry(schedule).await, (37, 52));
}

#[tokio::test(start_paused = true)]
async fn election_extends_no_timeout() {
    let schedule = |second| match second {
        ..=9 => Second { cluster: Unready, is_ready: false, ..HEALTHY },
        _ => HEALTHY,
    };
    assert_eq!(TestNode::with_heartbeat_client().expiry(schedule).await, (16, 31));
}

#[tokio::test(start_paused = true)]
async fn repeated_outages_do_not_keep_silent_instance_without_bound() {
    let schedule = |second| if second % 10 == 0 { NO_MAJORITY } else { HEALTHY };
    let (_, removed) = TestNode::with_heartbeat_client().expiry(schedule).await;
    assert!((220..250).contains(&removed), "removed after {removed} s");
}
