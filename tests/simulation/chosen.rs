//! Dedicated seeds for faults that random seeds rarely time correctly, or that must run with few
//! other faults.

use crate::check;
use crate::plan::{Fault, seeds_of};

#[test]
fn names_that_a_killed_process_left_are_durable_before_they_are_trusted() {
    check(seeds_of(Fault::HalfNamed), false);
}

#[test]
fn a_leader_without_space_hands_over() {
    check(seeds_of(Fault::FullLeader), false);
}

#[test]
fn what_a_snapshot_contradicts_stays_away_when_the_power_goes() {
    check(seeds_of(Fault::Overruled), false);
}

#[test]
fn lost_disks_are_replaced_and_nothing_is_lost() {
    check(seeds_of(Fault::LostDisk), false);
}

#[test]
fn lock_lasts_its_ttl_when_paused_node_returns_after_outage() {
    check(seeds_of(Fault::PausedOutage), false);
}

#[test]
fn connected_majority_elects_leader_in_partial_partition() {
    check(seeds_of(Fault::PartialPartition), false);
}
