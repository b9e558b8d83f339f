//! The first election after all nodes restart.

use std::sync::Arc;
use std::time::Duration;

use crate::disk::CrashMode;
use crate::invariant::converged::wait_for_convergence;
use crate::nemesis::leader;
use crate::plan::FIRST_CHURN_SEED;
use crate::run::paused_runtime;
use crate::world::World;

/// Shorter than the minimum election timeout.
const ELECTION_TIME: Duration = Duration::from_millis(390);

#[test]
fn full_restart_elects_leader_in_new_term_before_election_timeout() {
    // These seeds have a fast environment.
    for seed in FIRST_CHURN_SEED + 1..FIRST_CHURN_SEED + 4 {
        paused_runtime().block_on(async {
            let world = World::new(seed);
            world.spawn(restart_idle_cluster(Arc::clone(&world))).await.unwrap();
        });
    }
}

async fn start_all(world: &Arc<World>) {
    futures_util::future::join_all((0..world.nodes()).map(|index| world.restart(index))).await;
}

async fn restart_idle_cluster(world: Arc<World>) {
    start_all(&world).await;
    assert!(wait_for_convergence(&world).await);
    let (_, before) = leader(&world).unwrap();
    for index in 0..world.nodes() {
        world.crash(index, CrashMode::ProcessKill).await;
    }
    start_all(&world).await;
    tokio::time::sleep(ELECTION_TIME).await;
    let term = leader(&world).map(|(_, status)| status.term);
    assert!(term > Some(before.term), "seed {}: term {} became {term:?}", world.seed, before.term);
}
