//! The tests that run the seeds with real SDKs.

use super::scenario::{FIRST_RANDOM_SEED, FIRST_ROUTINE_SEED, Script};
use crate::check;

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn heartbeat_instances_stay_healthy_while_one_node_is_paused() {
    check(Script::PausedNode.seed(0), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn instances_stay_listed_while_disks_of_majority_are_stalled() {
    check(Script::StalledDisks.seed(0), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn newer_cache_files_win_when_node_with_old_one_starts_first() {
    check(Script::OldCacheStartsFirst.seed(0), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn old_cache_file_revives_no_instance_on_running_cluster() {
    check(Script::OldCacheReturnsAlone.seed(0), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn heartbeat_instances_stay_healthy_after_crash_of_majority() {
    check(Script::CrashedMajority.seed(0), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn repeated_pauses_keep_no_stopped_instance() {
    check(Script::RepeatedPauses.seed(0), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn node_that_was_just_cut_off_acknowledges_at_most_one_heartbeat() {
    check(FIRST_RANDOM_SEED + 532..FIRST_RANDOM_SEED + 533, false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn go_client_registers_again_after_rejection() {
    check(Script::RejectedReconnect.seed(0), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn deregistration_after_reconnect_removes_instance_of_stopped_node() {
    check(Script::DrainedHost.seed(0), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn deregistration_after_move_removes_instance() {
    check(Script::MovedClients.seed(0), false);
}

#[test]
#[ignore = "seeds: simulates pairs of faults with real SDKs"]
fn subscribers_keep_live_instances_under_two_faults() {
    check(FIRST_RANDOM_SEED..FIRST_RANDOM_SEED + 1, false);
}

#[test]
#[ignore = "simulation: simulates more pairs of faults with real SDKs"]
fn subscribers_keep_live_instances_for_extended_seeds() {
    check(FIRST_RANDOM_SEED + 1..FIRST_RANDOM_SEED + 53, false);
}

#[test]
#[ignore = "simulation: simulates routine operations with real SDKs"]
fn routine_operations_keep_live_instances_and_drop_stopped_ones() {
    check(FIRST_ROUTINE_SEED..FIRST_ROUTINE_SEED + 30, false);
}
