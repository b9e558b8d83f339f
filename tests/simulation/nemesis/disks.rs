//! Disk faults on the leader: a full disk, and a power loss right after installing a snapshot.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::command::Command;
use tokio::time::{Instant, sleep, timeout};

use super::{leader, leaders, set_blocks};
use crate::client;
use crate::disk::CrashMode;
use crate::random::Random;
use crate::world::{World, key};

/// Time limit for a leader with a full disk to transfer leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Fills the leader's disk and checks that another node becomes leader.
pub(super) async fn full_leader(world: &Arc<World>) {
    let Some((full, _)) = leader(world) else { return };
    world.simulated_host(full).disk.lock().faults.is_full = true;
    let transferred = async {
        while leaders(world).all(|(leader, _)| leader == full) {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(TRANSFER_TIMEOUT, transferred).await.is_err() {
        world.report_violation(format!("n{full} is still leader with a full disk"));
    }
    world.simulated_host(full).disk.lock().faults.is_full = false;
}

/// Interval for polling a node's state.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Time limit for each step of `install_conflicting_snapshot`.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);
/// Number of entries that the isolated leader appends. It exceeds the number that the other nodes
/// commit meanwhile, so that the deposed leader's log extends past their snapshot.
const UNREPLICATED_ENTRIES: usize = 1000;
/// Size of the filler writes that make the other nodes purge their logs.
const FILLER_BYTES: usize = 2000;

/// Makes a deposed leader install a snapshot that conflicts with its log, then cuts its power. The
/// log truncation must be durable before the snapshot is applied.
pub(super) async fn install_conflicting_snapshot(world: &Arc<World>, random: &mut Random) {
    let Some((old, status)) = leader(world) else { return };
    let shared = status.last_index.unwrap_or_default();
    let is_cut = |from: usize, to: usize| (from == old) != (to == old);
    set_blocks(world, is_cut, 1);
    for _ in 0..UNREPLICATED_ENTRIES {
        propose(world, old, Command::Checkpoint);
    }
    let is_log_purged = async {
        loop {
            sleep(random.millis(20..60)).await;
            if let Some((next, status)) = leaders(world).find(|(leader, _)| *leader != old) {
                if status.purged_index > Some(shared) {
                    return;
                }
                propose(world, next, filler());
            }
        }
    };
    let is_log_purged = timeout(STEP_TIMEOUT, is_log_purged).await.is_ok();
    // Slow down syncs, so that a sync completes before the power loss only if the node waits for
    // it.
    world.simulated_host(old).disk.lock().faults.sync_millis = Some((400, 500));
    set_blocks(world, is_cut, -1);
    let revision = |index| world.running(index).map(|it| it.node.store().revision());
    let before = revision(old);
    let snapshot_installed = async {
        while revision(old) == before {
            sleep(POLL_INTERVAL).await;
        }
    };
    if is_log_purged && timeout(STEP_TIMEOUT, snapshot_installed).await.is_ok() {
        world.crash(old, CrashMode::PowerLoss).await;
    }
    world.simulated_host(old).disk.lock().faults.sync_millis = None;
    world.restart(old).await;
}

/// Returns a large write to a key that no client uses.
fn filler() -> Command {
    let content = Bytes::from(vec![b'x'; FILLER_BYTES]);
    client::publish(key(usize::MAX), content, None)
}

/// Proposes a command on a node without waiting for the result.
fn propose(world: &Arc<World>, index: usize, command: Command) {
    let Some(running) = world.running(index) else { return };
    let deadline = Instant::now() + Duration::from_secs(1);
    let proposed = async move { running.node.propose(command, deadline).await };
    drop(world.host(index).run(proposed));
}
