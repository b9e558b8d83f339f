//! The replicated record of the history entries that each namespace has lost.

use std::sync::Arc;

use imbl::OrdMap;

use crate::model::history::{HistoryFloor, MAX_NAMESPACE_FLOORS};
use crate::proto;
use crate::time::{LogTime, Revision};

/// The name under which a loss is recorded that can concern any namespace.
pub(in crate::store::state) const ANY_NAMESPACE: &str = "";

/// The entries that one or more namespaces have lost. A config always loses its oldest entry first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HistoryLoss {
    /// Above this floor, the latest change of every config is still in the history.
    pub floor: HistoryFloor,
    /// No entry with a higher ID has been removed.
    pub removed_id: u64,
    /// The revision of the newest entry that a size limit removed from a config that kept others.
    pub shortened: Revision,
    /// The lowest number of entries that such a config kept.
    pub fewest_kept: Option<u64>,
}

impl HistoryLoss {
    pub(in crate::store::state) fn up_to(removed_id: u64) -> Self {
        Self { removed_id, ..Self::default() }
    }

    fn merge(self, other: &Self) -> Self {
        Self {
            floor: self.floor.max(other.floor),
            removed_id: self.removed_id.max(other.removed_id),
            shortened: self.shortened.max(other.shortened),
            fewest_kept: self.fewest_kept.into_iter().chain(other.fewest_kept).min(),
        }
    }
}

/// The losses above the cluster's history floor, by namespace. Empty below feature level 11.
#[derive(Debug, Clone, Default)]
pub(in crate::store::state) struct NamespaceLosses(OrdMap<Arc<str>, HistoryLoss>);

impl NamespaceLosses {
    pub(in crate::store::state) fn record(&mut self, namespace: &str, loss: HistoryLoss) {
        if let Some(known) = self.0.get_mut(namespace) {
            *known = known.merge(&loss);
            return;
        }
        self.0.insert(namespace.into(), loss);
        let named = self.0.iter().filter(|(name, _)| name.as_ref() != ANY_NAMESPACE);
        if self.0.len() > MAX_NAMESPACE_FLOORS
            && let Some((name, &oldest)) = named.min_by_key(|(_, loss)| loss.removed_id)
        {
            let name = Arc::clone(name);
            self.0.remove(&name);
            self.record(ANY_NAMESPACE, oldest);
        }
    }

    /// Adds the losses of the selected namespaces to `base`.
    pub(in crate::store::state) fn merged(
        &self,
        base: HistoryLoss,
        selects: impl Fn(&str) -> bool,
    ) -> HistoryLoss {
        let selected =
            self.0.iter().filter(|(name, _)| name.as_ref() == ANY_NAMESPACE || selects(name));
        selected.map(|(_, loss)| loss).fold(base, HistoryLoss::merge)
    }

    /// Forgets the losses that the cluster's floor covers.
    pub(in crate::store::state) fn forget_below(&mut self, floor: HistoryFloor) {
        for (name, mut loss) in std::mem::take(&mut self.0) {
            loss.fewest_kept = loss.fewest_kept.filter(|_| loss.shortened > floor.revision);
            if loss.removed_id > floor.id {
                self.0.insert(name, loss);
            }
        }
    }

    pub(in crate::store::state) fn to_wire(&self) -> Vec<proto::HistoryLoss> {
        let to_wire = |(name, loss): (&Arc<str>, &HistoryLoss)| proto::HistoryLoss {
            namespace: name.as_ref().to_owned(),
            floor_id: loss.floor.id,
            floor_revision: loss.floor.revision.0,
            floor_time_ms: loss.floor.time.0,
            removed_id: loss.removed_id,
            shortened_revision: loss.shortened.0,
            fewest_kept: loss.fewest_kept,
        };
        self.0.iter().map(to_wire).collect()
    }

    pub(in crate::store::state) fn from_wire(losses: Vec<proto::HistoryLoss>) -> Self {
        let from_wire = |wire: proto::HistoryLoss| {
            let revision = Revision(wire.floor_revision);
            let time = LogTime(wire.floor_time_ms);
            let loss = HistoryLoss {
                floor: HistoryFloor { id: wire.floor_id, revision, time },
                removed_id: wire.removed_id,
                shortened: Revision(wire.shortened_revision),
                fewest_kept: wire.fewest_kept,
            };
            (wire.namespace, loss)
        };
        Self(losses.into_iter().map(from_wire).collect())
    }
}
