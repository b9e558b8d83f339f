//! The position at which a plan continues.

use quorate_core::key::GroupKey;

/// A document that a plan examines. The derived order is that of the scan.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PlanCursor {
    Config(GroupKey),
    /// A config's gray release, by its name.
    Gray(GroupKey, String),
    /// The content that the open rollout with this ID has for a config.
    Rollout(u64, GroupKey),
}
