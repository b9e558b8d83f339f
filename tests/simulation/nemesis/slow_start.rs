//! Restarts of a node that cannot fetch its peers' instances quickly.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::{leader, set_blocks};
use crate::disk::CrashMode;
use crate::instances::run_connected_instance;
use crate::invariant::instances::PROPAGATION_TIME;
use crate::network::Link;
use crate::world::World;

/// Each restart leaves an orphaned record set on the peers, which costs the next start one call.
const RESTARTS: usize = 12;
/// The latency of a frame on a slow link. A call takes three frames.
const SLOW_FRAME_MILLIS: (u64, u64) = (140, 150);
/// The port of the instance that registers while the node is down.
const NEW_INSTANCE: u16 = 20;

/// Starts a node that must wait for slow peers, and then one that must not wait for a silent peer.
/// The periodic check reports a node that is ready without the new instance.
pub(super) async fn run(world: &Arc<World>) {
    let (leader, _) = leader(world).expect("a leader before the first fault");
    let [restarted, silent] = [1, 2].map(|step| (leader + step) % world.nodes());
    for _ in 0..RESTARTS {
        world.crash(restarted, CrashMode::ProcessKill).await;
        world.restart(restarted).await;
        sleep(Duration::from_millis(500)).await;
    }
    world.crash(restarted, CrashMode::ProcessKill).await;
    drop(world.spawn(run_connected_instance(Arc::clone(world), NEW_INSTANCE)));
    sleep(PROPAGATION_TIME).await;

    set_latency(world, restarted, SLOW_FRAME_MILLIS);
    restart_and_expect_ready(world, restarted, Duration::from_secs(14)).await;
    set_latency(world, restarted, Link::default().millis);

    let is_cut = |from, to| from != to && (from == silent || to == silent);
    set_blocks(world, is_cut, 1);
    world.crash(restarted, CrashMode::ProcessKill).await;
    restart_and_expect_ready(world, restarted, Duration::from_secs(8)).await;
    set_blocks(world, is_cut, -1);
}

fn set_latency(world: &World, index: usize, millis: (u64, u64)) {
    let change = |from, to, link: &mut Link| {
        if from == index || to == index {
            link.millis = millis;
        }
    };
    world.network.change(|_| false, change);
}

async fn restart_and_expect_ready(world: &Arc<World>, index: usize, limit: Duration) {
    world.restart(index).await;
    sleep(limit).await;
    if !world.running(index).is_some_and(|running| running.node.is_ready()) {
        world.report_violation(format!("n{index} is not ready {limit:?} after its start"));
    }
}
