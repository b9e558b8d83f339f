//! A leader whose disk is reverted to an older copy. Together with the nodes that were down since the
//! copy was taken, it is a majority that lacks acknowledged writes.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::leaders::{RECOVERY, acquire_new};
use super::{leader, set_blocks};
use crate::disk::CrashMode;
use crate::invariant::converged::wait_for_convergence;
use crate::network::Link;
use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

/// The latency of a frame to or from an intact node. A handshake then takes longer than an early
/// election, but less than the election timeout.
const SLOW_MILLIS: (u64, u64) = (90, 100);

/// The returning nodes that cannot reach the intact ones. The others must prevent the loss alone.
#[derive(Debug, Clone, Copy)]
enum CutOff {
    Neither,
    Copy,
    Lagging,
}

/// Reverts the leader's disk while the nodes with the newer writes are reachable. One of those must
/// become the leader.
pub(super) async fn revert_leader(world: &Arc<World>, random: &mut Random) {
    sleep(random.millis(1000..2000)).await;
    let Some((reverted, _)) = leader(world) else { return };
    let others: Vec<_> = (1..world.nodes()).map(|step| (reverted + step) % world.nodes()).collect();
    let (lagging, intact) = others.split_at(world.nodes() / 2);
    for index in lagging {
        world.crash(*index, CrashMode::ProcessKill).await;
    }
    let copy = world.dir.path().join("copy");
    copy_dir(world.data_dir(reverted), &copy);
    // The clients may have stopped, and the copy must lack at least one write.
    check_write(world, intact[0]).await;
    sleep(random.millis(1500..2500)).await;
    world.lose_disk(reverted).await;
    fs::rename(copy, world.data_dir(reverted)).expect("restore the copy");
    if random.per_mille(500) {
        // A restart makes the intact nodes forget the leader's previous process.
        for index in intact {
            world.crash(*index, CrashMode::ProcessKill).await;
            world.restart(*index).await;
        }
    }

    // Each of three consecutive seeds has its own case.
    let cut_off = [CutOff::Neither, CutOff::Copy, CutOff::Lagging][(world.seed % 3) as usize];
    trace!(world, "n{reverted} has an outdated copy, cut off: {cut_off:?}");
    let is_cut_off = |index: usize| match cut_off {
        CutOff::Neither => false,
        CutOff::Copy => index == reverted,
        CutOff::Lagging => lagging.contains(&index),
    };
    let is_cut = |from: usize, to: usize| {
        is_cut_off(from) && intact.contains(&to) || is_cut_off(to) && intact.contains(&from)
    };
    set_latency(world, intact, SLOW_MILLIS);
    set_blocks(world, is_cut, 1);
    join_all(lagging.iter().chain([&reverted]).map(|index| world.restart(*index))).await;
    sleep(random.millis(1000..1500)).await;
    set_latency(world, intact, Link::default().millis);
    check_write(world, intact[0]).await;
    set_blocks(world, is_cut, -1);
    wait_for_convergence(world).await;
}

async fn check_write(world: &Arc<World>, intact: usize) {
    if timeout(RECOVERY, acquire_new(world, intact)).await.is_err() {
        world.report_violation(format!("the intact node n{intact} accepts no write"));
    }
}

fn set_latency(world: &World, nodes: &[usize], millis: (u64, u64)) {
    world.network.change(
        |_| false,
        |from, to, link| {
            if nodes.contains(&from) || nodes.contains(&to) {
                link.millis = millis;
            }
        },
    );
}

/// Copies a directory. No node runs meanwhile, so the copy is consistent, like a disk snapshot.
fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir(to).expect("a directory for the copy");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("a file");
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("copy a file");
        }
    }
}
