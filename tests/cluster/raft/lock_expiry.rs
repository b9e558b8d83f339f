//! Lock expiry when nodes disagree on how long the cluster has been running.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::time::sleep;

use super::upgrade::old_binary;
use crate::harness::{
    Client, Cluster, Options, READY_TIMEOUT, cluster_command, signal, timed, wait_until,
};

const TTL: Duration = Duration::from_secs(8);
/// The downtime of the nodes. It is longer than the lock's `TTL`, so a clock that counted the
/// outage would expire the lock at once.
const OUTAGE: Duration = Duration::from_secs(9);
/// Maximum delay of a lock's expiry, not counting scheduling delays.
const EXPIRY_SLACK: Duration = Duration::from_secs(3);
/// Tolerance for comparing times, because timestamps in the replicated state are whole
/// milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// A lock whose TTL started between `requested` and `granted`.
struct Lock {
    name: String,
    ttl: Duration,
    requested: Instant,
    granted: Instant,
}

async fn try_acquire(client: &Client, name: &str, owner: &str, ttl: Duration) -> bool {
    let body = json!({"name": name, "owner": owner, "ttlMs": ttl.as_millis()}).to_string();
    let response = client.post_json("/quorate/v1/locks/acquire", &body).await;
    response.is_ok_and(|response| response.status == 200)
}

/// Acquires a lock. Each attempt uses a new name, because a failed attempt may still commit.
async fn acquire(client: &Client, ttl: Duration) -> Lock {
    let started = Instant::now();
    wait_until("a lock", READY_TIMEOUT, async || {
        let name = format!("job-{}", started.elapsed().as_micros());
        let requested = Instant::now();
        let is_granted = try_acquire(client, &name, "first", ttl).await;
        is_granted.then(|| Lock { name, ttl, requested, granted: Instant::now() })
    })
    .await
}

/// Tries to acquire the lock as a second owner, and checks that this succeeds only after the lock's
/// TTL has passed, and not much later.
async fn assert_expires_on_time(client: &Client, lock: &Lock) {
    let due = (lock.granted + lock.ttl).max(Instant::now());
    let second = wait_until("the lock for a second owner", lock.ttl + READY_TIMEOUT, async || {
        try_acquire(client, &lock.name, "second", TTL).await.then_some(())
    });
    let ((), _, scheduling_delay) = timed(second).await;
    let held = lock.requested.elapsed();
    assert!(held + ROUNDING >= lock.ttl, "granted to a second owner after {held:?}");
    assert!(due.elapsed() < EXPIRY_SLACK + scheduling_delay, "expired {:?} late", due.elapsed());
}

/// Pauses node 2, restarts the other two after an outage, acquires a lock and resumes node 2.
async fn acquire_while_one_node_is_paused() -> (Cluster, Lock) {
    let mut cluster = Cluster::start(3).await;
    cluster.wait_for_feature_level().await;
    cluster.wait_converged().await;
    signal("STOP", cluster.nodes());
    cluster.node(0).kill();
    cluster.node(1).kill();
    sleep(OUTAGE).await;
    cluster.start_all();
    cluster.nodes()[0].wait_ready().await;
    let lock = acquire(cluster.client(0), TTL).await;
    cluster.nodes()[2].signal("CONT");
    (cluster, lock)
}

async fn transfer_leadership(cluster: &Cluster, to: usize) {
    let id = cluster.client(to).state().await.unwrap().node_id;
    wait_until("the leadership transfer", READY_TIMEOUT, async || {
        let leader = cluster.leader().await;
        if leader != to {
            // Ignore a failed transfer, because the loop retries it.
            drop(cluster_command(cluster.client(leader), &["transfer-leader", &id]).await);
        }
        (leader == to).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "faults: waits for locks to expire"]
async fn lock_lasts_its_ttl_when_paused_node_returns_after_majority_restart() {
    let (cluster, lock) = acquire_while_one_node_is_paused().await;
    assert_expires_on_time(cluster.client(0), &lock).await;
}

#[tokio::test]
#[ignore = "faults: waits for locks to expire"]
async fn lock_lasts_its_ttl_when_paused_node_becomes_leader() {
    let (cluster, lock) = acquire_while_one_node_is_paused().await;
    transfer_leadership(&cluster, 2).await;
    assert_expires_on_time(cluster.client(2), &lock).await;
}

/// No log entry records idle time, so the restarted nodes must learn it from the third node.
#[tokio::test]
#[ignore = "faults: waits for locks to expire"]
async fn lock_expires_on_time_when_majority_of_idle_cluster_restarts() {
    let mut cluster = Cluster::start(3).await;
    cluster.wait_for_feature_level().await;
    let lock = acquire(cluster.client(0), TTL).await;
    cluster.wait_converged().await;
    sleep(TTL - Duration::from_secs(2)).await;
    cluster.node(0).kill();
    cluster.node(1).kill();
    cluster.start_all();
    cluster.wait_ready().await;
    transfer_leadership(&cluster, 0).await;
    assert_expires_on_time(cluster.client(0), &lock).await;
}

/// C source of a shim that adds milliseconds to the monotonic clock: the size of the file `CLOCK_GAIN`.
const SHIM: &str = r#"
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
  struct stat file;
  if (clock != CLOCK_MONOTONIC || stat(getenv("CLOCK_GAIN"), &file)) file.st_size = 0;
  int result = syscall(SYS_clock_gettime, clock, time);
  long nanos = time->tv_nsec + file.st_size * 1000000;
  time->tv_sec += nanos / 1000000000;
  time->tv_nsec = nanos % 1000000000;
  return result;
}
"#;

#[tokio::test]
#[ignore = "faults: waits for locks to expire"]
async fn lock_lasts_its_ttl_after_clock_of_follower_has_gained() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("shim.c"), SHIM).unwrap();
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o", "shim.so", "shim.c"]).current_dir(&dir);
    assert!(cc.status().expect("a C compiler").success(), "{cc:?}");
    let gain = fs::File::create(dir.path().join("gain")).unwrap();
    let mut cluster = Cluster::prepare(3, &Options::default().stable_leader()).await;
    let env = |name: &str, file: &str| format!("{name}={}/{file}", dir.path().display());
    let wrapper = vec!["env".to_owned(), env("LD_PRELOAD", "shim.so"), env("CLOCK_GAIN", "gain")];
    cluster.node(2).set_wrapper(wrapper);
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_for_feature_level().await;
    transfer_leadership(&cluster, 0).await;
    acquire(cluster.client(0), TTL).await;
    // The clock runs at three times its rate for 7.5 s, which spans several handshakes.
    for step in 1..=75 {
        gain.set_len(step * 200).unwrap();
        sleep(Duration::from_millis(100)).await;
    }
    let lock = acquire(cluster.client(0), TTL).await;
    transfer_leadership(&cluster, 1).await;
    assert_expires_on_time(cluster.client(1), &lock).await;
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn lock_lasts_its_ttl_through_rolling_upgrade() {
    for first in 0..3 {
        let mut cluster = Cluster::prepare(3, &Options::default()).await;
        (0..3).for_each(|at| cluster.node(at).set_binary(&old_binary()));
        cluster.start_all();
        cluster.wait_ready().await;
        let (leader, lock) = (cluster.leader().await, acquire(cluster.client(0), TTL * 3).await);
        // No entry records this idle time, so it must pass from the old nodes to the new ones.
        sleep(TTL).await;
        for at in (0..3).map(|step| (leader + first + step) % 3) {
            cluster.node(at).stop().await;
            cluster.node(at).use_current_binary();
            cluster.node(at).start();
            cluster.wait_ready().await;
        }
        assert_expires_on_time(cluster.client(0), &lock).await;
    }
}
