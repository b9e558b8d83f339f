//! Single outages of a healthy, idle cluster. Each checks one of the four rules for failures in
//! docs/reference/guarantees.md, in the environment that the seed has drawn.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::long_poll::{PollResult, PolledKey};
use quorate_core::model::gray::ClientLabels;
use quorate_core::watch::ClientMd5;
use quorate_raft::membership::MembershipChange;
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep, timeout};

use super::leaders::{RECOVERY, RETRY_PAUSE, TTL, acquire_new, is_granted};
use super::members::administer;
use super::{leader, set_blocks, stop};
use crate::client;
use crate::disk::CrashMode;
use crate::history::{Action, Outcome};
use crate::invariant::converged::wait_for_convergence;
use crate::locks::CLOCK_TOLERANCE;
use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

/// The interval of handshakes, and the time for one.
const HANDSHAKE_TIME: Duration = Duration::from_secs(3);

/// Runs the outage of this seed.
pub(crate) async fn run(world: &Arc<World>) {
    let random = &mut world.random("outage");
    // A leader whose disk was full transfers leadership unless it allocates a segment first. The
    // nodes report the old leader until a vote is on disk, so they can appear to have converged.
    sleep(world.plan.environment.for_write(Duration::ZERO)).await;
    if !wait_for_convergence(world).await {
        return;
    }
    sleep(HANDSHAKE_TIME).await;
    let Some((leader, _)) = leader(world) else {
        return world.report_violation("the leader was lost without a fault".to_owned());
    };
    trace!(world, "outage {} while n{leader} leads", world.seed % 4);
    match world.seed % 4 {
        0 => lose_leader(world, leader, random).await,
        1 => lose_majority(world, leader, random).await,
        2 => isolate_minority(world, random).await,
        _ => {
            speed_up_follower_clock(world, leader, random).await;
            restart_idle_leader(world).await;
        }
    }
}

fn node(world: &World, index: usize) -> Node {
    world.running(index).expect("a running node").node
}

/// Checks that a node accepts a write within the time for a failover. Returns the lock that it wrote.
async fn check_write(world: &Arc<World>, index: usize) -> Option<(String, Instant)> {
    let (limit, started) = (world.plan.environment.for_failover(RECOVERY), Instant::now());
    let lock = timeout(limit, acquire_new(world, index)).await.ok();
    trace!(world, "the write took {:?}", started.elapsed());
    if lock.is_none() {
        world.report_violation(format!("a connected majority accepts no write for {limit:?}"));
    }
    lock
}

/// A majority that can communicate and write to disk elects a leader and accepts writes.
async fn lose_leader(world: &Arc<World>, leader: usize, random: &mut Random) {
    match random.below(world.plan.environment.voters.min(3)) {
        0 => stop(world, leader, random).await,
        1 => set_blocks(world, |from, to| (from == leader) != (to == leader), 1),
        _ => assert!(world.crash(leader, CrashMode::PowerLoss).await),
    }
    check_write(world, (leader + 1) % world.nodes()).await;
}

/// No node is ready without a majority. `invariant::reads` checks meanwhile that all serve reads.
async fn lose_majority(world: &Arc<World>, leader: usize, random: &mut Random) {
    let voters = world.plan.environment.voters;
    let first = leader + usize::from(random.per_mille(700));
    for index in first..=first + voters / 2 {
        world.crash(index % voters, CrashMode::PowerLoss).await;
    }
    sleep(Duration::from_secs(9)).await;
    for _ in 0..20 {
        let is_ready = |index: &usize| world.running(*index).is_some_and(|it| it.node.is_ready());
        if let Some(index) = (0..world.nodes()).find(is_ready) {
            return world.report_violation(format!("n{index} is ready without a majority"));
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// A listener with the majority's version is not notified by the minority, even while that catches up.
async fn isolate_minority(world: &Arc<World>, random: &mut Random) {
    let (environment, key) = (&world.plan.environment, &world.keys[0]);
    let (voters, writer) = (environment.voters, random.below(environment.voters));
    let is_cut = |index: usize| index >= voters || (index + voters - writer) % voters > voters / 2;
    set_blocks(world, |from, to| is_cut(from) != is_cut(to), 1);
    sleep(Duration::from_millis(1200) + environment.link_latency * 6).await;
    check_write(world, writer).await;
    for _ in 0..2 {
        let action = Action::Publish(world.history.lock().next_value());
        let running = world.running(writer).expect("a running node");
        let limit = environment.for_failover(RECOVERY);
        let written = client::write_once(world, 1003, writer, running, 0, action, limit).await;
        if !matches!(written, Outcome::Done(_)) {
            return world
                .report_violation(format!("a write to the majority ended with {written:?}"));
        }
    }
    let md5 = ClientMd5::Digest(node(world, writer).store().md5(key).expect("a config"));
    let heals_after = random.millis(0..12_000);
    let deadline = Instant::now() + heals_after + environment.for_write(RECOVERY);
    let listen = async |index| {
        let (node, polled) = (node(world, index), PolledKey { key: key.clone(), md5, tag: 0 });
        let poll = node.polls().open(vec![polled], ClientLabels::default()).expect("a free slot");
        world.listeners.lock().probed_nodes.insert(index);
        let is_notified = !poll.changed(|key| node.store().md5(key)).is_empty()
            || matches!(poll.wait(deadline).await, PollResult::Changed { .. });
        world.listeners.lock().probed_nodes.remove(&index);
        if is_notified {
            world.report_violation(format!("n{index} moves a listener back to an older version"));
        }
    };
    let heal = async {
        sleep(heals_after).await;
        set_blocks(world, |from, to| is_cut(from) != is_cut(to), -1);
    };
    let listeners = (0..world.nodes()).filter(|index| is_cut(*index)).map(listen);
    tokio::join!(biased; futures_util::future::join_all(listeners), heal);
}

/// A follower's clock does not shorten a lock, whichever voter leads next.
async fn speed_up_follower_clock(world: &Arc<World>, leader: usize, random: &mut Random) {
    check_write(world, leader).await;
    let follower = leader + 1 + random.below(world.nodes().max(2) - 1);
    for _ in 0..15 {
        world.simulated_host(follower % world.nodes()).gain(Duration::from_secs(1));
        sleep(Duration::from_millis(200)).await;
    }
    sleep(HANDSHAKE_TIME).await;
    let Some((name, requested)) = check_write(world, leader).await else { return };
    drop(administer(world, leader, MembershipChange::Transfer { to: None }).await);
    let is_held = || requested.elapsed() + CLOCK_TOLERANCE < TTL;
    while is_held() {
        if is_granted(world, random.below(world.nodes()), &name).await && is_held() {
            let held = requested.elapsed();
            return world.report_violation(format!("a lock has a second owner after {held:?}"));
        }
        sleep(RETRY_PAUSE * 10).await;
    }
}

/// A token that has expired in an idle cluster stays expired on every node when the leader restarts.
async fn restart_idle_leader(world: &Arc<World>) {
    // A single voter is a majority, whose stop is an exception to the rule.
    if world.plan.environment.voters == 1 || !wait_for_convergence(world).await {
        return;
    }
    sleep(Duration::from_secs(15)).await;
    let times = || {
        let nodes = (0..world.nodes()).filter_map(|index| world.running(index));
        nodes.filter(|it| it.node.has_started()).map(|it| it.node.monotonic_time())
    };
    let (expired, (leader, _)) = (times().min(), leader(world).expect("a leader"));
    world.crash(leader, CrashMode::ProcessKill).await;
    world.restart(leader).await;
    let recover = async {
        check_write(world, leader).await;
        sleep(HANDSHAKE_TIME).await;
    };
    let went_back = async {
        while times().all(|time| Some(time) >= expired) {
            sleep(RETRY_PAUSE).await;
        }
    };
    tokio::select! {
        biased;
        () = went_back => world.report_violation("an expired token is valid again".to_owned()),
        () = recover => {}
    }
}
