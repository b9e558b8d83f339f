//! Merges the orphaned record sets of a peer or of the cache file into this node's.
//!
//! An orphaned set has no owner to sync with, and its version does not show which records have expired.
//! One fact decides instead: the node that was more recently part of a working cluster knows which
//! orphans remain. If neither was, the higher version wins.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::naming::Registry;
use quorate_core::naming::registry::node_records::{Delta, SetId};
use tokio::time::Instant;

use super::grace::InstanceGrace;

/// Nodes notice the same fault up to this far apart. It is much shorter than the grace period, so
/// nothing that was orphaned by the fault expires within it.
pub(super) const TOLERANCE: Duration = Duration::from_secs(10);

/// Returns whether one time is clearly later than another. `None` is never.
pub(super) fn is_later(time: Option<Instant>, other: Option<Instant>) -> bool {
    time > other.map(|it| it + TOLERANCE)
}

/// The merge of one source's orphaned sets.
pub(super) struct OrphanMerge<'a> {
    registry: &'a Registry,
    grace: &'a InstanceGrace,
    /// The last time at which the source was part of a working cluster.
    source_current_at: Option<Instant>,
    is_source_later: bool,
    /// This node's sets that the source knows better, and has not mentioned yet.
    outdated: BTreeSet<SetId>,
    /// Whether each set is accepted, as decided at its first part.
    accepted: BTreeMap<SetId, bool>,
}

impl<'a> OrphanMerge<'a> {
    pub(super) fn new(
        registry: &'a Registry,
        grace: &'a InstanceGrace,
        source_current_at: Option<Instant>,
    ) -> Self {
        let is_source_later =
            is_later(source_current_at, grace.adopt_current_at(source_current_at));
        let is_outdated = |(_, since): &(SetId, Option<Instant>)| {
            is_source_later && since.is_some() && is_later(source_current_at, *since)
        };
        let outdated =
            registry.peer_sets().into_iter().filter(is_outdated).map(|it| it.0).collect();
        let accepted = BTreeMap::new();
        Self { registry, grace, source_current_at, is_source_later, outdated, accepted }
    }

    /// Returns whether the source was part of a working cluster more recently than this node.
    pub(super) const fn is_source_later(&self) -> bool {
        self.is_source_later
    }

    /// Returns whether this node may lack something of a source's set that was orphaned at `since`.
    pub(super) fn is_wanted(
        grace: &InstanceGrace,
        source_current_at: Option<Instant>,
        set: SetId,
        since: Instant,
    ) -> bool {
        !is_later(grace.current_at(), source_current_at.max(Some(since)))
            && !grace.has_dropped(set, since, Instant::now())
    }

    /// Merges one part of a set that was orphaned at `since`. The parts of a set must be in order.
    pub(super) fn add(&mut self, part: Delta, since: Instant) {
        let set = part.set;
        let is_accepted = match self.accepted.get(&set) {
            Some(false) => false,
            Some(true) => self.registry.restore_orphaned(part, since),
            None if self.outdated.remove(&set) => self.registry.replace_orphaned(part, since),
            None => {
                Self::is_wanted(self.grace, self.source_current_at, set, since)
                    && self.registry.restore_orphaned(part, since)
            }
        };
        self.accepted.insert(set, is_accepted);
    }

    /// Keeps this node's copy of a set that the source has, but has not sent.
    pub(super) fn keep(&mut self, set: SetId) {
        self.outdated.remove(&set);
    }

    /// Drops the sets that the source has already removed. Call it after the last part.
    pub(super) fn finish(self) {
        self.outdated.into_iter().for_each(|set| self.registry.drop_orphaned(set));
    }
}
