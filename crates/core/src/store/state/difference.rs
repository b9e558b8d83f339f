//! Computes the row changes between two states. The maps share structure, so the cost is
//! proportional to the difference.

use std::sync::Arc;

use imbl::ordmap::DiffItem;

use super::{RowChange, State};
use crate::key::GroupKey;
use crate::kind::gray::{Gray, Releases};
use crate::store::Stub;

/// Returns the key of a diff item and its value in the newer map.
fn later<'a, K, V>(item: &DiffItem<'a, 'a, K, V>) -> (&'a K, Option<&'a V>) {
    match *item {
        DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
            (key, Some(value))
        }
        DiffItem::Remove(key, _) => (key, None),
    }
}

fn gray_changes(
    key: &GroupKey,
    before: Option<&Releases>,
    now: Option<&Releases>,
) -> Vec<RowChange> {
    let change = |gray: &Arc<Gray>, kept| RowChange::Gray(key.clone(), gray.name.clone(), kept);
    let is_gone = |gray: &&Arc<Gray>| now.is_none_or(|now| now.named(&gray.name).is_none());
    let gone = before.into_iter().flat_map(Releases::iter).filter(is_gone);
    let kept = now.into_iter().flat_map(Releases::iter);
    let kept = kept.map(|gray| change(gray, Some(Arc::clone(gray))));
    gone.map(|gray| change(gray, None)).chain(kept).collect()
}

impl State {
    /// Returns the changes from `before` to this state, excluding history.
    pub(in crate::store) fn changes_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = RowChange> + 'a {
        let configs = before.configs.diff(&self.configs).map(|it| later(&it));
        let configs = configs.map(|(key, datum)| RowChange::Config(key.clone(), datum.cloned()));
        let origins = before.origins.diff(&self.origins).map(|it| later(&it));
        let origins = origins.map(|(id, origin)| RowChange::Origin(*id, origin.cloned()));
        let grays = before.grays.diff(&self.grays).flat_map(|it| {
            let (key, now) = later(&it);
            gray_changes(key, before.grays.get(key), now)
        });
        let namespaces = before.namespaces.diff(&self.namespaces).map(|it| later(&it));
        let namespaces =
            namespaces.map(|(id, kept)| RowChange::Namespace(id.clone(), kept.cloned()));
        let cells = before.cells.diff(&self.cells).map(|it| later(&it));
        let cells = cells.map(|(key, cell)| RowChange::Cell(key.clone(), cell.cloned()));
        configs.chain(origins).chain(grays).chain(namespaces).chain(cells)
    }

    /// Returns the index of the last applied log entry, or 0 if there is none.
    pub(in crate::store) fn applied_index(&self) -> u64 {
        self.header.applied.map_or(0, |(_, index)| index)
    }

    /// Iterates over the history entries starting at `id`, oldest first.
    pub(in crate::store) fn history_from(&self, id: u64) -> impl Iterator<Item = &Arc<Stub>> {
        self.past.from(id)
    }
}
