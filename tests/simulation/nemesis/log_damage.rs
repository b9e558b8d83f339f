//! Damage to the durable records of a stopped node's log. The node must repair itself.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft::log::{self, LogError};
use tokio::time::sleep;

use super::{crash, partition, power_loss};
use crate::disk::{CrashMode, flip_bit};
use crate::invariant::converged::wait_for_convergence;
use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

/// Kills a node and flips a durable bit in its log, unless another disk is already damaged.
pub(super) async fn bit_flip(world: &Arc<World>, index: usize, random: &mut Random) {
    let target = world.simulated_host(index).disk.lock().corruptible_offset(random);
    let Some((file, at)) = target.filter(|_| world.is_up(index)) else { return };
    if world.is_replacing.swap(true, Ordering::Relaxed) {
        return;
    }
    world.crash(index, CrashMode::ProcessKill).await;
    if world.has_log_file(index, file.metadata().map(|it| it.ino()).unwrap_or_default()) {
        world.allow_log_damage(index);
        flip_bit(&file, at, u32::try_from(random.below(8)).unwrap_or_default())
            .expect("flip a bit");
        trace!(world, "n{index} has a flipped bit at offset {at}");
        if !matches!(log::verify(&world.log_dir(index)), Err(LogError::Corrupt { .. })) {
            world.report_violation(format!("the flipped bit of n{index} at {at} is not detected"));
        }
    }
    world.restart(index).await;
    while !world.is_over.load(Ordering::Relaxed) {
        if world.running(index).is_some_and(|it| it.node.is_ready()) {
            return world.is_replacing.store(false, Ordering::Relaxed);
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Lets a bare majority acknowledge writes, and damages the log of one of its nodes. That node then
/// runs with only the nodes that missed the writes. Further faults interrupt its repair.
pub(super) async fn lose_entries(world: &Arc<World>, damaged: usize, random: &mut Random) {
    let others: Vec<_> = (1..world.nodes()).map(|step| (damaged + step) % world.nodes()).collect();
    let (lagging, intact) = others.split_at(world.nodes() / 2);
    for index in lagging {
        world.crash(*index, CrashMode::PowerLoss).await;
    }
    sleep(random.millis(3000..5000)).await;
    for index in intact {
        world.crash(*index, CrashMode::PowerLoss).await;
    }
    let mode = *random.pick(&[CrashMode::ProcessKill, CrashMode::TornPowerLoss]);
    if mode != CrashMode::ProcessKill {
        // Damage to only the last second before a power loss cannot be detected.
        sleep(Duration::from_millis(1500)).await;
    }
    world.crash(damaged, mode).await;
    damage(world, damaged, random);
    for index in lagging.iter().chain([&damaged]) {
        world.restart(*index).await;
    }
    sleep(random.millis(2000..4000)).await;
    crash(world, damaged, random).await;
    for index in intact {
        world.restart(*index).await;
    }
    sleep(random.millis(1..1500)).await;
    match random.below(3) {
        0 => power_loss(world, random).await,
        1 => partition(world, random, Duration::from_secs(3)).await,
        _ => {
            world.crash(damaged, CrashMode::ProcessKill).await;
            damage(world, damaged, random);
            world.restart(damaged).await;
        }
    }
    wait_for_convergence(world).await;
}

fn damage(world: &World, index: usize, random: &mut Random) {
    world.allow_log_damage(index);
    let dir = world.log_dir(index);
    world.simulated_host(index).disk.lock().flush(&dir);
    let files = fs::read_dir(&dir).expect("a log").map(|entry| entry.expect("a file").path());
    let newest = files.filter(|path| path.extension().is_some_and(|it| it == "seg")).max();
    let newest = newest.expect("a segment");
    let mut bytes = fs::read(&newest).expect("a segment");
    let cut = random.below(bytes.iter().rposition(|byte| *byte != 0).expect("a header"));
    let kind = random.below(4);
    trace!(world, "n{index} has log damage of kind {kind} at offset {cut}");
    bytes[cut..].fill(0);
    let damaged = match kind {
        0 => fs::remove_dir_all(dir),
        1 => fs::remove_file(newest),
        2 => fs::write(newest, &bytes[..cut]),
        _ => fs::write(newest, bytes),
    };
    damaged.expect("damage the log");
}
