//! This node's state in a cluster ID conflict. [`super`] detects and resolves conflicts.

use std::sync::atomic::{AtomicBool, Ordering};

/// The flags that keep a node from serving during a cluster ID conflict.
#[derive(Debug, Default)]
pub(crate) struct ConflictState {
    /// Whether a conflict awaits an operator's decision, or a changed `peers` setting has not been
    /// checked for conflicts yet.
    is_unresolved: AtomicBool,
    /// Whether an operator has decided to set this node's data aside.
    is_leaving: AtomicBool,
}

impl ConflictState {
    /// Returns whether a conflict awaits an operator's decision, or a changed `peers` setting has
    /// not been checked for conflicts yet.
    pub(super) fn is_unresolved(&self) -> bool {
        self.is_unresolved.load(Ordering::Relaxed)
    }

    pub(super) fn set_unresolved(&self, is_unresolved: bool) {
        self.is_unresolved.store(is_unresolved, Ordering::Relaxed);
    }

    /// Returns whether this node is leaving its cluster.
    pub(in crate::membership) fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::SeqCst)
    }

    pub(super) fn set_leaving(&self, is_leaving: bool) {
        self.is_leaving.store(is_leaving, Ordering::SeqCst);
    }

    /// Returns whether clients may access this node's data.
    pub(crate) fn may_serve(&self) -> bool {
        !self.is_unresolved() && !self.is_leaving()
    }
}
