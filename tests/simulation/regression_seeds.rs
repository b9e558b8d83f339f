//! Seeds dedicated to one kind of fault. Random seeds rarely inject these faults at the right
//! moment, or combine them with too many others.

use crate::check;
use crate::plan::{Fault, dedicated_seeds};

#[test]
#[ignore = "seeds: runs three seeds"]
fn restart_syncs_directory_after_kill_during_rename() {
    check(dedicated_seeds(Fault::HalfNamed), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn leader_transfers_leadership_when_disk_is_full() {
    check(dedicated_seeds(Fault::FullLeader), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn log_truncation_survives_power_loss_after_snapshot_install() {
    check(dedicated_seeds(Fault::Overruled), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn node_replacement_keeps_writes_after_disk_loss() {
    check(dedicated_seeds(Fault::LostDisk), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn lock_lasts_its_ttl_when_paused_node_returns_after_outage() {
    check(dedicated_seeds(Fault::PausedOutage), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn connected_majority_elects_leader_in_partial_partition() {
    check(dedicated_seeds(Fault::PartialPartition), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn acknowledged_writes_survive_log_damage_and_faults_during_repair() {
    check(dedicated_seeds(Fault::LostEntries), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn acknowledged_writes_survive_outdated_copy_of_leader() {
    check(dedicated_seeds(Fault::OutdatedLeader), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn instances_stay_listed_while_one_link_is_broken() {
    check(dedicated_seeds(Fault::BrokenLink), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn clients_leave_node_that_receives_no_updates() {
    check(dedicated_seeds(Fault::StaleNode), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn instances_stay_listed_while_no_node_has_quorum() {
    check(dedicated_seeds(Fault::NoQuorum), false);
}

#[test]
#[ignore = "seeds: runs three seeds"]
fn starting_node_waits_only_for_instances_of_responding_peers() {
    check(dedicated_seeds(Fault::SlowStart), false);
}

#[test]
#[ignore = "simulation: runs additional seeds with log damage and long faults"]
fn damage_and_long_faults_are_survived_for_extended_seeds() {
    use Fault::{BrokenLink, LostEntries, NoQuorum, OutdatedLeader, StaleNode};
    for (fault, count) in
        [(LostEntries, 40), (OutdatedLeader, 9), (BrokenLink, 4), (StaleNode, 6), (NoQuorum, 4)]
    {
        let first = dedicated_seeds(fault).end;
        check(first..first + count, false);
    }
}
