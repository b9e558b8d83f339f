//! Fault injection. Injects the faults of the plan and heals each after a random duration.

mod disks;
mod leaders;
mod log_damage;
mod long_faults;
pub(crate) mod members;
pub(crate) mod outages;
mod outdated_copy;
mod slow_start;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft::membership::MembershipChange;
use quorate_raft::node::status::{Role, Status};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use self::disks::{full_leader, install_conflicting_snapshot};
use self::leaders::{partial_partition, paused_outage};
use self::members::{administer, replace};
use crate::disk::CrashMode;
use crate::network::Link;
use crate::plan::Fault;
use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

/// Maximum number of concurrent faults when the plan has several kinds.
const MAX_CONCURRENT_FAULTS: usize = 3;
/// Time limit for a graceful shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

/// Injects faults for the duration of the plan's `safety_phase`, then waits for the active ones to
/// end.
pub(crate) async fn run(world: Arc<World>) {
    let mut random = world.random("nemesis");
    let mut active: Vec<tokio::task::JoinHandle<()>> = Vec::new();
    let max_concurrent = if world.plan.faults.len() > 1 { MAX_CONCURRENT_FAULTS } else { 1 };
    let mut count = 0;
    while !world.is_over.load(Ordering::Relaxed) {
        sleep(
            random.millis(world.plan.fault_interval_millis.0..world.plan.fault_interval_millis.1),
        )
        .await;
        active.retain(|fault| !fault.is_finished());
        if active.len() >= max_concurrent || world.is_over.load(Ordering::Relaxed) {
            continue;
        }
        count += 1;
        let fault = *random.pick(&world.plan.faults);
        let fault_random = world.random(&format!("fault {count}"));
        active.push(world.spawn(inject(Arc::clone(&world), fault, fault_random)));
    }
    for fault in active {
        if let Err(error) = fault.await {
            world.report_violation(format!("fault task failed: {error}"));
        }
    }
}

/// Clears all faults and starts every node.
pub(crate) async fn heal(world: &Arc<World>) {
    trace!(world, "all faults stop");
    for index in 0..world.nodes() {
        world.simulated_host(index).set_paused(false);
        world.simulated_host(index).disk.lock().faults = Default::default();
    }
    world.network.change(|_| false, |_, _, link| *link = Link::default());
    for index in 0..world.nodes() {
        world.restart(index).await;
    }
}

async fn inject(world: Arc<World>, fault: Fault, mut random: Random) {
    let random = &mut random;
    let index = random.below(world.nodes());
    let duration = random.millis(300..6000);
    trace!(world, "fault {fault:?} n{index} {duration:?}");
    match fault {
        Fault::Partition => partition(&world, random, duration).await,
        Fault::OneWay => {
            let (to, is_inbound) = (random.below(world.nodes()), random.per_mille(500));
            let is_all = random.per_mille(500);
            let cut = |one: usize, other: usize| {
                let (one, other) = if is_inbound { (other, one) } else { (one, other) };
                one == index && (is_all || other == to) && one != other
            };
            block(&world, cut, duration).await;
        }
        Fault::Slow => {
            let max_millis = random.within(30..400);
            degrade_links(&world, duration, |link| link.millis = (5, max_millis)).await;
        }
        Fault::Lossy => {
            let lost = random.within(20..300);
            degrade_links(&world, duration, |link| link.loss_per_mille = lost).await;
        }
        Fault::Doubled => {
            let doubled = random.within(50..500);
            degrade_links(&world, duration * 2, |link| link.duplicate_per_mille = doubled).await;
        }
        Fault::Reset => world.network.reset(index, random.below(world.nodes())),
        Fault::Crash => crash(&world, index, random).await,
        Fault::PowerLoss => power_loss(&world, random).await,
        Fault::HalfNamed => kill_during_rename(&world, index, random).await,
        Fault::VoterCrash => voter_crash(&world, random).await,
        Fault::Stop => stop(&world, index, random).await,
        Fault::Pause => {
            world.simulated_host(index).set_paused(true);
            world.sync_paused_nodes();
            sleep(duration).await;
            world.simulated_host(index).set_paused(false);
            world.sync_paused_nodes();
        }
        Fault::ClockJump => {
            let by = i64::try_from(random.within(1000..86_400_000)).unwrap_or_default();
            world.instances.lock().has_clock_jumped = true;
            world.jump_clock(index, if random.per_mille(500) { by } else { -by });
        }
        Fault::DiskFull | Fault::DiskNearlyFull => {
            let is_nearly = fault == Fault::DiskNearlyFull;
            let set = |on: bool| {
                let mut disk = world.simulated_host(index).disk.lock();
                if is_nearly { disk.faults.is_nearly_full = on } else { disk.faults.is_full = on }
            };
            set(true);
            sleep(duration).await;
            set(false);
        }
        Fault::SyncFails => {
            world.allow_failure(index, true);
            world.simulated_host(index).disk.lock().faults.sync_fails = true;
            sleep(duration).await;
            world.simulated_host(index).disk.lock().faults.sync_fails = false;
        }
        Fault::SlowDisk => {
            let max_millis = random.within(50..600);
            world.simulated_host(index).disk.lock().faults.sync_millis = Some((20, max_millis));
            sleep(duration).await;
            world.simulated_host(index).disk.lock().faults.sync_millis = None;
        }
        Fault::BitFlip => log_damage::bit_flip(&world, index, random).await,
        Fault::LostEntries => log_damage::lose_entries(&world, index, random).await,
        Fault::OutdatedLeader => outdated_copy::revert_leader(&world, random).await,
        Fault::BrokenLink => long_faults::broken_link(&world, random).await,
        Fault::StaleNode => long_faults::stale_node(&world, index, random).await,
        Fault::NoQuorum => long_faults::no_quorum(&world, index).await,
        Fault::SlowStart => slow_start::run(&world).await,
        Fault::FullLeader => full_leader(&world).await,
        Fault::Overruled => install_conflicting_snapshot(&world, random).await,
        Fault::PausedOutage => paused_outage(&world, index, random).await,
        Fault::PartialPartition => partial_partition(&world).await,
        Fault::LostDisk => replace(&world, index, random).await,
        Fault::Transfer => {
            drop(administer(&world, index, MembershipChange::Transfer { to: None }).await)
        }
    }
    trace!(world, "fault {fault:?} n{index} is over");
}

async fn partition(world: &Arc<World>, random: &mut Random, duration: Duration) {
    let sides: Vec<bool> = (0..world.nodes()).map(|_| random.per_mille(500)).collect();
    trace!(world, "sides {sides:?}");
    block(world, |one, other| sides[one] != sides[other], duration).await;
}

/// Blocks the selected links for `duration`. Blocks are counted, so a link reopens when its last fault
/// ends.
async fn block(world: &Arc<World>, cut: impl Fn(usize, usize) -> bool, duration: Duration) {
    set_blocks(world, &cut, 1);
    sleep(duration).await;
    set_blocks(world, &cut, -1);
}

pub(crate) fn set_blocks(world: &Arc<World>, cut: impl Fn(usize, usize) -> bool, by: i32) {
    world.network.change(
        |index| world.simulated_host(index).is_paused(),
        |from, to, link| {
            if cut(from, to) {
                link.blocks = (link.blocks + by).max(0);
            }
        },
    );
}

/// Degrades all links for `duration`.
async fn degrade_links(world: &Arc<World>, duration: Duration, worsen: impl Fn(&mut Link)) {
    world
        .network
        .change(|index| world.simulated_host(index).is_paused(), |_, _, link| worsen(link));
    sleep(duration).await;
    world.network.change(
        |index| world.simulated_host(index).is_paused(),
        |_, _, link| *link = Link { blocks: link.blocks, ..Link::default() },
    );
}

fn loss(random: &mut Random) -> CrashMode {
    *random.pick(&[
        CrashMode::PowerLoss,
        CrashMode::TornPowerLoss,
        CrashMode::TornPowerLoss,
        CrashMode::ProcessKill,
    ])
}

async fn crash(world: &Arc<World>, index: usize, random: &mut Random) {
    let loss = loss(random);
    if !world.is_up(index) {
        return;
    }
    world.crash(index, loss).await;
    sleep(random.millis(20..4000)).await;
    world.restart(index).await;
}

/// The time that `kill_during_rename` waits for the node to have an unsynced rename.
const RENAME_TIMEOUT: Duration = Duration::from_secs(4);

/// Kills a node during an unsynced rename, restarts it, then cuts its power. The restarted process
/// sees the new name and must sync it before relying on it.
async fn kill_during_rename(world: &Arc<World>, index: usize, random: &mut Random) {
    let rename_pending = async {
        while !world.simulated_host(index).disk.lock().has_unsynced_rename() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    if timeout(RENAME_TIMEOUT, rename_pending).await.is_err() || !world.is_up(index) {
        return;
    }
    world.crash(index, CrashMode::ProcessKill).await;
    sleep(random.millis(20..200)).await;
    world.restart(index).await;
    sleep(random.millis(50..2000)).await;
    if world.is_up(index) {
        world.crash(index, CrashMode::PowerLoss).await;
        sleep(random.millis(20..1000)).await;
        world.restart(index).await;
    }
}

/// Returns each node that considers itself leader, with its status. This can include a deposed
/// leader.
fn leaders(world: &World) -> impl Iterator<Item = (usize, Status)> {
    let status = |index| world.running(index).map(|running| running.node.status());
    let all = (0..world.nodes()).filter_map(move |index| Some((index, status(index)?)));
    all.filter(|(_, status)| status.role == Role::Leader)
}

/// Returns the first node that considers itself leader.
pub(crate) fn leader(world: &World) -> Option<(usize, Status)> {
    leaders(world).next()
}

/// The time that `voter_crash` waits for a node to cast a vote.
const VOTE_TIMEOUT: Duration = Duration::from_secs(4);

/// Kills the leader, then cuts the power of the first node that votes. The vote must be durable.
async fn voter_crash(world: &Arc<World>, random: &mut Random) {
    let Some((leader, status)) = leader(world) else { return };
    let (sender, voted) = oneshot::channel();
    *world.vote_waiter.lock() = Some((status.term, sender));
    world.crash(leader, CrashMode::ProcessKill).await;
    if let Ok(Ok(vote)) = timeout(VOTE_TIMEOUT, voted).await
        && world.is_up(vote.voter)
    {
        world.crash(vote.voter, CrashMode::PowerLoss).await;
        world.check_vote_persisted(&vote);
        sleep(random.millis(20..1000)).await;
        world.restart(vote.voter).await;
    }
    world.restart(leader).await;
}

/// Cuts the power of all nodes, or all but one, almost simultaneously, then restarts them in turn.
async fn power_loss(world: &Arc<World>, random: &mut Random) {
    let spared = random.per_mille(300).then(|| random.below(world.nodes()));
    let victims: Vec<usize> = (0..world.nodes()).filter(|index| Some(*index) != spared).collect();
    let loss = loss(random);
    for index in &victims {
        if world.is_up(*index) {
            world.crash(*index, loss).await;
        }
        if random.per_mille(300) {
            sleep(random.millis(1..30)).await;
        }
    }
    for index in victims {
        sleep(random.millis(20..1500)).await;
        world.restart(index).await;
    }
}

async fn stop(world: &Arc<World>, index: usize, random: &mut Random) {
    let Some(running) = world.running(index) else { return };
    let node = running.node.clone();
    drop(running);
    let task = async move {
        node.transfer_leadership().await;
        node.stop().await;
    };
    let stopped = world.host(index).run(task).expect("a simulated host");
    world.mark_stopping(index);
    let stopped = timeout(SHUTDOWN_TIMEOUT, stopped).await;
    if stopped.is_err() && world.is_up(index) {
        trace!(world, "n{index} did not stop in time");
    }
    if world.is_up(index) {
        world.crash(index, loss(random)).await;
    }
    sleep(random.millis(20..2000)).await;
    world.restart(index).await;
}
