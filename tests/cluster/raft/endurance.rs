//! Kills random nodes every few seconds under write load. At the end, every node must have every
//! acknowledged write and no rejected write.

use std::time::{Duration, Instant};

use crate::harness::{Cluster, Options, TestRng, Writers};

const WRITERS: usize = 12;
/// Number of acknowledged writes to wait for between the cluster's recovery and the next kill.
const WRITES_BETWEEN_KILLS: u64 = 200;
/// Time limit for an election, a restart and `WRITES_BETWEEN_KILLS` writes on a busy machine.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum acknowledged writes per second of the configured duration. The test runs longer until it
/// reaches that total.
const MIN_WRITES_PER_SECOND: u64 = 20;

/// Chooses the nodes to kill next.
fn victims(seed: &mut TestRng, leader: usize) -> Vec<usize> {
    match seed.below(8) {
        0..3 => vec![leader],
        3..5 => vec![(leader + 1) % 3],
        5 => vec![(leader + 2) % 3],
        6 => vec![leader, (leader + 1) % 3],
        _ => vec![0, 1, 2],
    }
}

#[tokio::test]
#[ignore = "faults: a minute of faults under load"]
async fn cluster_loses_no_write_under_random_kills() {
    let seconds = std::env::var("QUORATE_ENDURANCE_SECONDS").ok();
    let seconds = seconds.map_or(60, |text| text.parse().expect("a number of seconds"));
    let min_writes = seconds * MIN_WRITES_PER_SECOND;
    let mut seed = TestRng::new("endurance");
    let mut cluster = Cluster::start_with(3, &Options::small_log()).await;
    let writers = Writers::start(&cluster.clients(), WRITERS);
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut kills = 0;
    while Instant::now() < end || writers.acknowledged() < min_writes {
        writers.progress(WRITES_BETWEEN_KILLS, RECOVERY_TIMEOUT).await;
        let leader = cluster.leader().await;
        let victims = victims(&mut seed, leader);
        println!("kill {victims:?}, leader {leader}, {} acknowledged", writers.acknowledged());
        if victims.len() == 3 {
            cluster.kill_all();
        }
        victims.iter().for_each(|at| cluster.node(*at).kill());
        kills += victims.len();
        if victims.len() == 1 && seed.below(2) == 0 {
            // Let the other two nodes advance before the killed node returns.
            writers.progress(WRITES_BETWEEN_KILLS, RECOVERY_TIMEOUT).await;
        }
        for at in seed.permutation(victims.len()) {
            cluster.node(victims[at]).start();
        }
        cluster.wait_ready().await;
    }
    let history = writers.stop().await;
    println!("{kills} kills");
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for client in cluster.clients() {
        history.check(&client).await;
    }
    // The state on disk must match the state in memory.
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for client in cluster.clients() {
        history.check(&client).await;
    }
    assert!(kills > 0, "no node was killed");
}
