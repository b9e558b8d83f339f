//! The config that holds a namespace's change policy. Apply never parses it, and only checks that
//! each write was decided under its current revision.

use crate::key::GroupKey;

/// Group of a namespace's policy.
pub const POLICY_GROUP: &str = "QUORATE";
/// Data ID of a namespace's policy.
pub const POLICY_DATA_ID: &str = "policy.json";

/// Returns whether `key` names the policy of its namespace.
#[must_use]
pub fn is_policy_key(key: &GroupKey) -> bool {
    // Comparing the suffix first avoids splitting the key of every other config.
    key.as_str().ends_with(POLICY_DATA_ID)
        && key.data_id() == POLICY_DATA_ID
        && key.group() == POLICY_GROUP
}
