//! The advice for an operator whose node has lost data, or has data that the cluster cannot use.
//!
//! An empty node gets its data from the other voters. The only voter would serve an empty cluster
//! instead, so every message that could reach it takes its wording from here.

use std::fmt;
use std::path::Path;

use crate::log::watermark::WatermarkRecord;

/// The remedy for the permanent loss of a quorum. It follows a condition such as "if their data is
/// lost". The backups come first, because a running node may have its data only in memory.
pub const RECOVERY_ADVICE: &str = "keep this node's data, which may be newer than any backup: save \
     each running node's data with `quorate backup --stale FILE`, then stop all nodes and run `quorate \
     cluster recover --data-dir DIR` on the surviving node with the highest revision, or restore its \
     backup if its data directory is lost";

const REJOIN: &str = "move the node's data directory aside and start it with an empty one, so that \
     it rejoins with a new ID";
const RECOVER: &str = "keep the data directory and run `quorate cluster recover --data-dir DIR`, or \
     restore a backup if that has a higher revision than the command's --dry-run shows";

/// The advice for a node whose data is unusable, which depends on its cluster's membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LostDataAdvice {
    /// The cluster has another voter.
    HasOtherVoters,
    /// No other voter has a copy of the data.
    OnlyVoter,
    /// The membership is unknown, so the advice covers both cases.
    UnknownMembership,
}

impl LostDataAdvice {
    /// Returns the advice for the membership that a node's watermark records.
    pub(crate) const fn for_watermark(record: &WatermarkRecord) -> Self {
        if record.has_peers { Self::HasOtherVoters } else { Self::OnlyVoter }
    }

    /// Returns the advice for a node that cannot start. Blocking.
    pub(crate) fn for_data_dir(data_dir: &Path) -> Self {
        let record = WatermarkRecord::read_of_any_node(data_dir).ok().flatten();
        record.as_ref().map_or(Self::UnknownMembership, Self::for_watermark)
    }

    /// Returns the remedy for a diverged node.
    pub(crate) fn after_divergence(self) -> String {
        format!(
            "its data may hold the only copy of a write, so save it with `quorate backup --stale`; \
             then stop the node; {self}"
        )
    }
}

impl fmt::Display for LostDataAdvice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HasOtherVoters => write!(
                f,
                "if the other voters have a leader, {REJOIN}. Otherwise, keep all data and run \
                 `quorate cluster recover --data-dir DIR` on the node with the highest revision"
            ),
            Self::OnlyVoter => write!(f, "the node is the only voter, so {RECOVER}"),
            Self::UnknownMembership => write!(
                f,
                "if the node is the only voter, {RECOVER}. If there are other voters and they have \
                 a leader, {REJOIN}"
            ),
        }
    }
}
