//! Seeds dedicated to one kind of fault. Random seeds rarely inject these faults at the right
//! moment, or combine them with too many others.

use crate::check;
use crate::plan::{Fault, dedicated_seeds};

#[test]
fn restart_syncs_directory_after_kill_during_rename() {
    check(dedicated_seeds(Fault::HalfNamed), false);
}

#[test]
fn leader_transfers_leadership_when_disk_is_full() {
    check(dedicated_seeds(Fault::FullLeader), false);
}

#[test]
fn log_truncation_survives_power_loss_after_snapshot_install() {
    check(dedicated_seeds(Fault::Overruled), false);
}

#[test]
fn node_replacement_keeps_writes_after_disk_loss() {
    check(dedicated_seeds(Fault::LostDisk), false);
}

#[test]
fn lock_lasts_its_ttl_when_paused_node_returns_after_outage() {
    check(dedicated_seeds(Fault::PausedOutage), false);
}

#[test]
fn connected_majority_elects_leader_in_partial_partition() {
    check(dedicated_seeds(Fault::PartialPartition), false);
}
