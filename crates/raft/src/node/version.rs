//! The version and feature level of this release.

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
pub const FEATURE_LEVEL: u32 = 11;

/// The version that this node reports to peers and operators.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");
