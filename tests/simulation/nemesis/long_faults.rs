//! Faults that outlast every timer, with checks of what clients see meanwhile.

use std::sync::Arc;
use std::time::Duration;

use quorate_raft::node::alarms::AlarmKind;
use tokio::time::{Instant, sleep, sleep_until};

use super::{crash, leader, set_blocks};
use crate::client;
use crate::disk::CrashMode;
use crate::history::{Action, Outcome};
use crate::invariant::instances::check_node;
use crate::invariant::no_missed_change::check_current;
use crate::random::Random;
use crate::world::World;

/// Longer than the 3 minutes for which an unreachable node's instances are retained at most.
const DURATION: Duration = Duration::from_secs(200);
/// Time limit for the clients of a faulty node to receive a change.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay before a fault, in which the instances register and the writers finish.
const WARM_UP: Duration = Duration::from_secs(25);

/// Changes every key on a healthy node, and checks that all listeners follow.
async fn check_listeners(world: &Arc<World>, healthy: usize) {
    let deadline = Instant::now() + FAILOVER_TIMEOUT;
    for key in 0..world.keys.len() {
        let running = world.running(healthy).expect("a healthy node");
        let action = Action::Publish(world.history.lock().next_value());
        let written = client::write_once(world, 1002, healthy, running, key, action, WARM_UP).await;
        if !matches!(written, Outcome::Done(_)) {
            world.report_violation(format!("a write to the majority ended with {written:?}"));
        }
    }
    sleep_until(deadline).await;
    check_current(world, healthy);
}

/// Breaks the link between two followers in one direction or both, and later restarts one of them.
pub(super) async fn broken_link(world: &Arc<World>, random: &mut Random) {
    sleep(WARM_UP).await;
    let (leader, _) = leader(world).expect("a leader before the first fault");
    let ends = [1, 2].map(|step| (leader + step) % world.nodes());
    let is_one_way = world.seed.is_multiple_of(2);
    let is_cut = |from, to| [from, to] == ends || !is_one_way && [to, from] == ends;
    set_blocks(world, is_cut, 1);
    check_listeners(world, leader).await;
    sleep(DURATION - FAILOVER_TIMEOUT).await;
    let [one, other] = ends.map(|index| world.running(index).expect("a running node").node);
    if !one.is_ready() || !one.alarms_by_kind().contains_key(&AlarmKind::BrokenLink(other.id())) {
        world.report_violation(format!("n{} is not ready or reports no broken link", ends[0]));
    }
    drop((one, other));
    crash(world, ends[0], random).await;
    sleep(Duration::from_secs(50)).await;
    set_blocks(world, is_cut, -1);
}

/// Keeps updates from one node: by a partition, a one-way partition or a full disk. Another node
/// crashes as soon as that ends.
pub(super) async fn stale_node(world: &Arc<World>, index: usize, random: &mut Random) {
    sleep(WARM_UP).await;
    let (kind, healthy) = (world.seed % 3, (index + 1) % world.nodes());
    let set = |is_on: bool| {
        let is_cut =
            |from, to| from != to && (kind > 0 && to == index || kind > 1 && from == index);
        set_blocks(world, is_cut, if is_on { 1 } else { -1 });
        world.simulated_host(index).disk.lock().faults.is_full = is_on && kind == 0;
    };
    set(true);
    check_listeners(world, healthy).await;
    sleep(DURATION - FAILOVER_TIMEOUT).await;
    check_node(world, index);
    set(false);
    sleep(random.millis(1..3000)).await;
    crash(world, healthy, random).await;
}

/// Separates all nodes from each other, and reconnects one of them later than the others. For
/// odd seeds, only one node keeps running meanwhile.
pub(super) async fn no_quorum(world: &Arc<World>, last: usize) {
    sleep(WARM_UP).await;
    set_blocks(world, |from, to| from != to, 1);
    let survivor = (last + 1) % world.nodes();
    let stopped = (0..world.nodes()).filter(|index| world.seed % 2 == 1 && *index != survivor);
    let stopped: Vec<_> = stopped.collect();
    for index in &stopped {
        world.crash(*index, CrashMode::PowerLoss).await;
    }
    sleep(DURATION).await;
    (0..world.nodes()).filter(|it| world.is_up(*it)).for_each(|index| check_node(world, index));
    set_blocks(world, |from, to| from != last && to != last, -1);
    for index in stopped {
        world.restart(index).await;
    }
    sleep(Duration::from_secs(10)).await;
    set_blocks(world, |_, _| true, -1);
}
