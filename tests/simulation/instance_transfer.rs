//! The transfer of many instances to a node that starts or leaves an isolation.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::naming::{ClientId, Instance};
use quorate_raft::node::Node;
use quorate_raft::node::alarms::AlarmKind;
use tokio::time::{Instant, sleep};

use crate::disk::CrashMode;
use crate::instances::{instance, service};
use crate::invariant::converged::wait_for_convergence;
use crate::nemesis::set_blocks;
use crate::plan::FIRST_CHURN_SEED;
use crate::run::paused_runtime;
use crate::world::World;

/// The node that receives the instances, and the one with which they are registered.
const RECEIVER: usize = 0;
const OWNER: usize = 1;
const THIRD: usize = 2;
/// With their metadata, these take 20 s at `SLOW`.
const PORTS: Range<u16> = 0..500;
const SLOW: u32 = 100_000;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs a scenario on a cluster of three nodes.
fn check<F: Future<Output = ()> + Send + 'static>(scenario: fn(Arc<World>) -> F) {
    // These seeds have a fast environment.
    for seed in FIRST_CHURN_SEED + 1..FIRST_CHURN_SEED + 3 {
        paused_runtime().block_on(async {
            let world = World::new(seed);
            assert_eq!(world.nodes(), 3);
            let own = Arc::clone(&world);
            let run = async move {
                futures_util::future::join_all((0..3).map(|index| own.restart(index))).await;
                assert!(wait_for_convergence(&own).await);
                scenario(own).await;
            };
            world.spawn(run).await.unwrap();
        });
    }
}

fn node(world: &World, index: usize) -> Node {
    world.running(index).expect("a running node").node
}

/// Registers the instances, waits until they are replicated and saved, and slows all links down.
async fn register_and_slow_down(world: &World) {
    let padding = "x".repeat(4000);
    for port in PORTS {
        let metadata = [("padding", &*padding)].into_iter().collect();
        let instances = [Instance { metadata, ..instance(port) }].into();
        let client = ClientId::for_connection(&port.to_string());
        node(world, OWNER).naming().register(&service("large"), &client, instances, Instant::now());
    }
    sleep(Duration::from_secs(5)).await;
    world.network.change(|_| false, |_, _, link| link.bytes_per_second = Some(SLOW));
}

/// Returns the number of instances in the receiver's next list, and the time until it served that.
async fn next_list(world: &World) -> (usize, Duration) {
    let started = Instant::now();
    let node = node(world, RECEIVER);
    while !(node.has_started() && node.has_instance_lists()) {
        assert!(started.elapsed() < TIMEOUT, "seed {}: no list", world.seed);
        sleep(Duration::from_millis(10)).await;
    }
    (node.naming().view(&service("large")).instances.len(), started.elapsed())
}

fn has_alarm(world: &World) -> bool {
    let alarms = node(world, RECEIVER).alarms_by_kind();
    alarms.keys().any(|kind| matches!(kind, AlarmKind::InstanceTransfer(_)))
}

/// Resets the receiver's connections to these peers at an interval, until the result is dropped.
fn flap(world: &Arc<World>, peers: &'static [usize], interval: Duration) -> impl Drop + use<> {
    let own = Arc::clone(world);
    tokio_util::task::AbortOnDropHandle::new(world.spawn(async move {
        loop {
            sleep(interval).await;
            peers.iter().for_each(|peer| own.network.reset(RECEIVER, *peer));
        }
    }))
}

async fn restart_after_registrations(world: &Arc<World>) {
    world.crash(RECEIVER, CrashMode::ProcessKill).await;
    register_and_slow_down(world).await;
    world.restart(RECEIVER).await;
}

#[test]
fn slow_transfer_finishes_while_node_serves_configs() {
    check(|world| async move {
        restart_after_registrations(&world).await;
        sleep(Duration::from_secs(16)).await;
        let receiver = node(&world, RECEIVER);
        assert!(receiver.has_started() && !receiver.is_ready() && !receiver.has_instance_lists());
        assert!([OWNER, THIRD].iter().all(|peer| node(&world, *peer).has_instance_lists()));
        assert_eq!(next_list(&world).await.0, PORTS.len());
        assert!(!has_alarm(&world));
    });
}

#[test]
fn slow_transfer_continues_after_broken_connections() {
    check(|world| async move {
        let _flapping = flap(&world, &[OWNER, THIRD], Duration::from_secs(5));
        restart_after_registrations(&world).await;
        assert_eq!(next_list(&world).await.0, PORTS.len());
    });
}

#[test]
fn slow_transfer_finishes_from_copy_when_owner_dies() {
    check(|world| async move {
        restart_after_registrations(&world).await;
        sleep(Duration::from_secs(8)).await;
        world.crash(OWNER, CrashMode::ProcessKill).await;
        assert_eq!(next_list(&world).await.0, PORTS.len());
        assert!(!has_alarm(&world));
    });
}

#[test]
fn retries_without_progress_end_wait_with_alarm() {
    check(|world| async move {
        let flapping = flap(&world, &[OWNER, THIRD], Duration::from_secs(1));
        restart_after_registrations(&world).await;
        let (_, waited) = next_list(&world).await;
        assert!(waited < Duration::from_secs(15) && has_alarm(&world), "{waited:?}");
        drop(flapping);
        sleep(Duration::from_secs(45)).await;
        assert_eq!(next_list(&world).await, (PORTS.len(), Duration::ZERO));
        assert!(!has_alarm(&world));
    });
}

#[test]
fn node_waits_for_instances_after_isolation() {
    check(|world| async move {
        let is_cut = |from, to| from != to && (from == RECEIVER || to == RECEIVER);
        set_blocks(&world, is_cut, 1);
        sleep(Duration::from_secs(10)).await;
        register_and_slow_down(&world).await;
        assert_eq!(next_list(&world).await, (0, Duration::ZERO));
        set_blocks(&world, is_cut, -1);
        sleep(Duration::from_secs(4)).await;
        assert_eq!(next_list(&world).await.0, PORTS.len());
    });
}

#[test]
fn full_restart_with_dead_node_waits_for_newer_cache() {
    check(|world| async move {
        world.crash(RECEIVER, CrashMode::ProcessKill).await;
        register_and_slow_down(&world).await;
        for index in [OWNER, THIRD] {
            world.crash(index, CrashMode::ProcessKill).await;
        }
        for index in [RECEIVER, THIRD] {
            world.restart(index).await;
        }
        assert_eq!(next_list(&world).await.0, PORTS.len());
        assert!(node(&world, THIRD).is_ready() && !has_alarm(&world));
    });
}
