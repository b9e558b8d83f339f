//! Requests to change the membership or the leader, and their results.

use std::collections::BTreeSet;

use crate::types::{Member, NodeId};

/// A membership change or leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds the running node at an address as a learner. The node must not belong to a cluster. It
    /// is promoted to voter when it has caught up, unless `stays_learner` is set.
    Add {
        /// The node's peer address.
        address: String,
        /// Whether to exclude the node from automatic promotion.
        stays_learner: bool,
    },
    /// Adds a node that requested to join, as a learner.
    Admit {
        /// The node's ID.
        id: NodeId,
        /// The node's addresses.
        member: Member,
    },
    /// Removes members permanently.
    Remove {
        /// The IDs of the members.
        ids: BTreeSet<NodeId>,
    },
    /// Replaces a voter with a learner in one change.
    Replace {
        /// The voter to remove permanently.
        old: NodeId,
        /// The learner that becomes a voter.
        new: NodeId,
    },
    /// Transfers leadership.
    Transfer {
        /// The target voter, or `None` for the most suitable one.
        to: Option<NodeId>,
    },
}

/// A failed membership change.
#[derive(Debug, Clone, thiserror::Error)]
pub enum MembershipError {
    /// No leader accepted the change before the deadline. Nothing was changed.
    #[error("no leader")]
    NoLeader,
    /// The change is not possible in the current state. The message includes the remedy.
    #[error("{0}")]
    Rejected(String),
    /// The change was started and may have been applied. Check the cluster status.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
}

/// The result of attempting a change on one node.
#[derive(Debug, Clone)]
pub(crate) enum ChangeOutcome {
    /// The change was applied. Holds its description.
    Applied(String),
    /// The change was rejected, for this reason.
    Rejected(String),
    /// Another node leads, or is about to.
    NotLeader,
    /// The change was started, and its outcome is unknown.
    Unknown(String),
}
