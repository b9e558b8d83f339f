//! The version and feature level of this release, and the oldest ones that it works with.

/// The highest feature level that this release supports.
///
/// - 1: release 0.1
/// - 2: the feature level itself, retired nodes and checkpoints
/// - 3: history, gray releases, namespaces and atomic changes
/// - 4: KV entries
/// - 5: gray releases that are withdrawn when their config is removed
/// - 6: monotonic cluster time stored separately from the date
/// - 7: access control
/// - 8: notes on config changes
/// - 9: transactions, rollouts, policies, label rules, events and cluster operations
/// - 10: rollouts by application, probe gates, chat webhooks and endpoint headers
/// - 11: eviction of history entries and events by namespace
/// - 12: ended periods of weekly freezes
pub const FEATURE_LEVEL: u32 = 12;

/// The feature level that every write may assume. A cluster whose data has a lower level rises to this
/// one before it accepts a write. Lower levels only affect how stored entries are applied.
pub const FLOOR_LEVEL: u32 = 11;

/// The version that this node reports to peers and operators.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The oldest release whose nodes may be peers of this node, and servers of this CLI. The stored data
/// of every release opens regardless.
pub const OLDEST_SUPPORTED_RELEASE: &str = "0.8.0";

/// Returns whether a reported version is [`OLDEST_SUPPORTED_RELEASE`] or later. A missing or
/// malformed version is not.
#[must_use]
pub fn is_supported_release(release: &str) -> bool {
    version_numbers(release) >= version_numbers(OLDEST_SUPPORTED_RELEASE)
}

/// Parses `MAJOR.MINOR.PATCH`, and ignores a suffix such as `-rc.1`.
fn version_numbers(release: &str) -> Option<[u64; 3]> {
    let numbers = release.split(['-', '+']).next()?.split('.');
    let numbers: Option<Vec<u64>> = numbers.map(|number| number.parse().ok()).collect();
    numbers?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_number() {
        for release in [RELEASE, OLDEST_SUPPORTED_RELEASE, "0.8.1", "0.10.0", "1.0.0-rc.1"] {
            assert!(is_supported_release(release), "{release}");
        }
        for release in ["0.7.0", "0.7.12", "0.2.0", "", "0.8", "unknown"] {
            assert!(!is_supported_release(release), "{release}");
        }
    }
}
