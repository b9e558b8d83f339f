//! The first election after all nodes restart.

use std::sync::Arc;
use std::time::Duration;

use crate::disk::CrashMode;
use crate::invariant::converged::wait_for_convergence;
use crate::nemesis::{leader, set_blocks};
use crate::plan::FIRST_CHURN_SEED;
use crate::run::paused_runtime;
use crate::world::World;

/// Shorter than the minimum election timeout.
const ELECTION_TIME: Duration = Duration::from_millis(390);
/// The minimum election timeout, for which the nodes await a silent peer, and `ELECTION_TIME`. Raft's
/// own timer fires only after 1.2 s on the former followers.
const DELAYED_ELECTION_TIME: Duration = Duration::from_millis(400 + 390);

/// The fate of one follower in a restart of all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Follower {
    Restarts,
    RefusesConnections,
    NeverResponds,
}

#[test]
fn full_restart_elects_leader_in_new_term_before_election_timeout() {
    check_restart(Follower::Restarts, ELECTION_TIME);
}

#[test]
fn full_restart_does_not_await_stopped_follower() {
    check_restart(Follower::RefusesConnections, ELECTION_TIME);
}

#[test]
fn full_restart_awaits_silent_follower_for_one_election_timeout() {
    check_restart(Follower::NeverResponds, DELAYED_ELECTION_TIME);
}

fn check_restart(follower: Follower, limit: Duration) {
    // These seeds have a fast environment.
    for seed in FIRST_CHURN_SEED + 1..FIRST_CHURN_SEED + 4 {
        paused_runtime().block_on(async {
            let world = World::new(seed);
            world.spawn(restart_idle_cluster(Arc::clone(&world), follower, limit)).await.unwrap();
        });
    }
}

async fn start(world: &Arc<World>, nodes: impl Iterator<Item = usize>) {
    futures_util::future::join_all(nodes.map(|index| world.restart(index))).await;
}

async fn restart_idle_cluster(world: Arc<World>, follower: Follower, limit: Duration) {
    start(&world, 0..world.nodes()).await;
    assert!(wait_for_convergence(&world).await);
    let (old_leader, before) = leader(&world).unwrap();
    let chosen = (old_leader + 1) % world.nodes();
    for index in 0..world.nodes() {
        world.crash(index, CrashMode::ProcessKill).await;
    }
    if follower == Follower::NeverResponds {
        set_blocks(&world, |from, to| from == chosen || to == chosen, 1);
    }
    let restarts = |index: &usize| *index != chosen || follower == Follower::Restarts;
    start(&world, (0..world.nodes()).filter(restarts)).await;
    tokio::time::sleep(limit).await;
    let term = leader(&world).map(|(_, status)| status.term);
    assert!(term > Some(before.term), "seed {}: term {} became {term:?}", world.seed, before.term);
}
