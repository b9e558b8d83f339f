//! Membership changes made by a simulated operator.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft::membership::{Change, MembershipError};
use tokio::time::{Instant, sleep, timeout};

use super::leader;
use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

/// Deadline for a membership change on one node.
const CHANGED_WITHIN: Duration = Duration::from_secs(5);
/// Time limit for a lost node's replacement to become a voter, allowing for concurrent faults.
const REPLACED_WITHIN: Duration = Duration::from_secs(90);

/// Requests a membership change on a node, if it is up.
pub(super) async fn administer(
    world: &Arc<World>,
    index: usize,
    change: Change,
) -> Option<Result<String, MembershipError>> {
    let node = world.running(index)?.node;
    let deadline = Instant::now() + CHANGED_WITHIN;
    let asked = async move { node.administer(change, deadline).await };
    let asked = world.host(index).run(asked).expect("a simulated host");
    // The node may be killed or paused.
    timeout(CHANGED_WITHIN * 5, asked).await.ok()?.ok()
}

/// Wipes a node's disk. The new node at that address must become a voter, and the old ID must be
/// removed.
pub(super) async fn replace(world: &Arc<World>, index: usize, random: &mut Random) {
    let Some(running) = world.running(index) else { return };
    // Losing two of three disks could lose acknowledged writes.
    if world.is_replacing.swap(true, Ordering::Relaxed) {
        return;
    }
    let old = running.node.id();
    drop(running);
    world.lose_disk(index).await;
    sleep(random.millis(20..2000)).await;
    world.restart(index).await;
    let is_removed = random.per_mille(500);
    let replaced = async {
        while !has_successor(world, index, old) {
            sleep(random.millis(100..600)).await;
            let Some(new) = world.running(index).map(|running| running.node.id()) else { continue };
            let change = if is_removed {
                Change::Remove { ids: BTreeSet::from([old]) }
            } else {
                Change::Replace { old, new }
            };
            let told = administer(world, random.below(world.nodes()), change).await;
            trace!(world, "replacing n{index}: {told:?}");
        }
    };
    if timeout(REPLACED_WITHIN, replaced).await.is_err() {
        world.broken(format!("n{index} did not become a voter again after losing its disk"));
    }
    world.is_replacing.store(false, Ordering::Relaxed);
}

/// Returns whether the new node is a voter and the old ID is no longer a member.
fn has_successor(world: &World, index: usize, old: u64) -> bool {
    let Some(new) = world.running(index).map(|running| running.node.id()) else { return false };
    let Some((_, status)) = leader(world) else { return false };
    let votes = status.members.iter().any(|member| member.id == new && member.is_voter);
    votes && status.members.iter().all(|member| member.id != old)
}
