//! The tests that run the seeds with real SDKs.

use super::scenario::{FIRST_RANDOM_SEED, Script};
use crate::check;

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn heartbeat_instances_stay_healthy_while_one_node_is_paused() {
    check(Script::PausedNode.seeds(1), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn instances_stay_listed_while_disks_of_majority_are_stalled() {
    check(Script::StalledDisks.seeds(1), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn newer_cache_files_win_when_node_with_old_one_starts_first() {
    check(Script::OldCacheStartsFirst.seeds(1), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn old_cache_file_revives_no_instance_on_running_cluster() {
    check(Script::OldCacheReturnsAlone.seeds(1), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn heartbeat_instances_stay_healthy_after_crash_of_majority() {
    check(Script::CrashedMajority.seeds(1), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn repeated_pauses_keep_no_stopped_instance() {
    check(Script::RepeatedPauses.seeds(1), false);
}

#[test]
#[ignore = "seeds: simulates minutes with real SDKs"]
fn node_that_was_just_cut_off_acknowledges_at_most_one_heartbeat() {
    check(FIRST_RANDOM_SEED + 532..FIRST_RANDOM_SEED + 533, false);
}

#[test]
#[ignore = "seeds: simulates pairs of faults with real SDKs"]
fn subscribers_keep_live_instances_under_two_faults() {
    check(FIRST_RANDOM_SEED..FIRST_RANDOM_SEED + 2, false);
}

#[test]
#[ignore = "simulation: simulates more pairs of faults with real SDKs"]
fn subscribers_keep_live_instances_for_extended_seeds() {
    check(FIRST_RANDOM_SEED + 2..FIRST_RANDOM_SEED + 53, false);
}
