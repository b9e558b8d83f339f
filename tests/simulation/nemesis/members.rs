//! Membership changes made by a simulated operator.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft::membership::{MembershipChange, MembershipError};
use tokio::time::{Instant, sleep, timeout};

use super::leader;
use crate::random::Random;
use crate::trace::trace;
use crate::world::{World, address};

/// Deadline for a membership change on one node.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for a lost node's replacement to become a voter, allowing for concurrent faults.
const REPLACE_TIMEOUT: Duration = Duration::from_secs(90);

/// Requests a membership change on a node, if it is up.
pub(crate) async fn administer(
    world: &Arc<World>,
    index: usize,
    change: MembershipChange,
) -> Option<Result<String, MembershipError>> {
    let node = world.running(index)?.node;
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    let request = async move { node.change_membership(change, deadline).await };
    let request = world.host(index).run(request).expect("a simulated host");
    // Time out, because the node may be killed or paused before it responds.
    timeout(CHANGE_TIMEOUT * 5, request).await.ok()?.ok()
}

/// Adds the nodes that are not voters as learners.
pub(crate) async fn add_learners(world: &Arc<World>) {
    let added = async {
        for index in world.plan.environment.voters..world.nodes() {
            while world.running(index).is_some_and(|it| it.node.members().len() <= index) {
                let change = MembershipChange::Add { address: address(index), stays_learner: true };
                drop(administer(world, 0, change).await);
                sleep(Duration::from_millis(300)).await;
            }
        }
    };
    if timeout(REPLACE_TIMEOUT, added).await.is_err() {
        world.report_violation("a learner could not be added".to_owned());
    }
}

/// Wipes a node's disk. The new node at that address must become a voter, and the old ID must be
/// removed.
pub(super) async fn replace(world: &Arc<World>, index: usize, random: &mut Random) {
    let Some(running) = world.running(index) else { return };
    // Replace only one node at a time, because losing two of three disks could lose acknowledged
    // writes.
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
        while !is_replaced(world, index, old) {
            sleep(random.millis(100..600)).await;
            let Some(new) = world.running(index).map(|running| running.node.id()) else { continue };
            let change = if is_removed {
                MembershipChange::Remove { ids: BTreeSet::from([old]) }
            } else {
                MembershipChange::Replace { old, new }
            };
            let result = administer(world, random.below(world.nodes()), change).await;
            trace!(world, "replacing n{index}: {result:?}");
        }
    };
    if timeout(REPLACE_TIMEOUT, replaced).await.is_err() {
        world.report_violation(format!(
            "n{index} did not become a voter again after losing its disk"
        ));
    }
    world.is_replacing.store(false, Ordering::Relaxed);
}

/// Returns whether the new node is a voter and the old ID is no longer a member.
fn is_replaced(world: &World, index: usize, old: u64) -> bool {
    let Some(new) = world.running(index).map(|running| running.node.id()) else { return false };
    let Some((_, status)) = leader(world) else { return false };
    let votes = status.members.iter().any(|member| member.id == new && member.is_voter);
    votes && status.members.iter().all(|member| member.id != old)
}
