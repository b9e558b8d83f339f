//! Faults that test leader changes: an outage during which only one node's monotonic clock keeps
//! running, and a partial partition.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::command::Outcome;
use quorate_raft::membership::MembershipChange;
use tokio::time::{Instant, sleep, timeout};

use super::members::administer;
use super::{leader, set_blocks};
use crate::disk::CrashMode;
use crate::locks::{CLOCK_TOLERANCE, acquire};
use crate::random::Random;
use crate::world::World;

/// Time for which the clients work undisturbed before a fault that may last for the rest of the
/// run.
const WARM_UP: Duration = Duration::from_secs(2);
pub(super) const TTL: Duration = Duration::from_secs(6);
/// How late a lock may expire.
const EXPIRY_SLACK: Duration = Duration::from_secs(1);
/// How long a connected majority may take to accept a write.
pub(super) const RECOVERY: Duration = Duration::from_secs(6);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn is_granted(world: &Arc<World>, node: usize, name: &str) -> bool {
    acquire(world, node, name, TTL).await.is_some_and(|reply| reply.outcome == Outcome::Done)
}

/// Acquires a lock and returns its name and the time of the request. Each attempt uses a new name,
/// because a failed attempt may still commit.
pub(super) async fn acquire_new(world: &Arc<World>, node: usize) -> (String, Instant) {
    loop {
        let (name, requested) = (format!("{:?}", world.trace.elapsed()), Instant::now());
        if is_granted(world, node, &name).await {
            return (name, requested);
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Pauses one node while the others are down and then restart, so that only the paused node's
/// monotonic clock includes the outage. A lock acquired before that node resumes must still last
/// its full TTL, whichever node leads.
pub(super) async fn paused_outage(world: &Arc<World>, paused: usize, random: &mut Random) {
    sleep(WARM_UP).await;
    let Some(id) = world.running(paused).map(|running| running.node.id()) else { return };
    let others: Vec<_> = (0..world.nodes()).filter(|index| *index != paused).collect();
    world.simulated_host(paused).set_paused(true);
    world.sync_paused_nodes();
    for index in &others {
        world.crash(*index, CrashMode::ProcessKill).await;
    }
    sleep(random.millis(2000..5000)).await;
    for index in &others {
        world.restart(*index).await;
    }
    let acquired = timeout(RECOVERY, acquire_new(world, others[0])).await;
    let granted = Instant::now();
    world.simulated_host(paused).set_paused(false);
    world.sync_paused_nodes();
    let Ok((name, requested)) = acquired else {
        return world.report_violation("the restarted majority accepts no write".to_owned());
    };
    if random.per_mille(600) {
        sleep(random.millis(0..2000)).await;
        drop(administer(world, others[0], MembershipChange::Transfer { to: Some(id) }).await);
    }
    let due = (granted + TTL).max(Instant::now());
    while !is_granted(world, random.below(world.nodes()), &name).await {
        if due.elapsed() > EXPIRY_SLACK {
            return world.report_violation(format!("lock {name} outlives its TTL"));
        }
        sleep(RETRY_PAUSE).await;
    }
    if requested.elapsed() + CLOCK_TOLERANCE < TTL {
        world.report_violation(format!(
            "lock {name} has a second owner after {:?}",
            requested.elapsed()
        ));
    }
}

/// Of five voters, one is down and the leader reaches only one follower. That follower and the
/// remaining two are a connected majority, and must elect a leader.
pub(super) async fn partial_partition(world: &Arc<World>) {
    sleep(WARM_UP).await;
    let Some((old, _)) = leader(world) else { return };
    let [down, bridge, cut_off] = [1, 2, 3].map(|offset| (old + offset) % world.nodes());
    let is_cut =
        |from: usize, to: usize| (from == old) != (to == old) && from != bridge && to != bridge;
    world.crash(down, CrashMode::ProcessKill).await;
    set_blocks(world, is_cut, 1);
    if timeout(RECOVERY, acquire_new(world, cut_off)).await.is_err() {
        world.report_violation(format!("no write while n{old} leads and reaches only n{bridge}"));
    }
    set_blocks(world, is_cut, -1);
    world.restart(down).await;
}
