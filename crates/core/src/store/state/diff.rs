//! Computes the row changes between two states. The maps share structure, so the cost is
//! proportional to the difference.

use std::sync::Arc;

use imbl::ordmap::DiffItem;

use super::{RowChange, State};
use crate::key::GroupKey;
use crate::model::gray::{GrayRelease, GrayReleases};
use crate::store::HistoryEntry;

/// Returns the key of a diff item and its value in the newer map.
fn newer_side<'a, K, V>(item: &DiffItem<'a, 'a, K, V>) -> (&'a K, Option<&'a V>) {
    match *item {
        DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
            (key, Some(value))
        }
        DiffItem::Remove(key, _) => (key, None),
    }
}

fn gray_changes(
    key: &GroupKey,
    before: Option<&GrayReleases>,
    now: Option<&GrayReleases>,
) -> Vec<RowChange> {
    let change =
        |gray: &Arc<GrayRelease>, current| RowChange::Gray(key.clone(), gray.name.clone(), current);
    let is_removed = |gray: &&Arc<GrayRelease>| now.is_none_or(|now| now.get(&gray.name).is_none());
    let removed = before.into_iter().flat_map(GrayReleases::iter).filter(is_removed);
    let current = now.into_iter().flat_map(GrayReleases::iter);
    let current = current.map(|gray| change(gray, Some(Arc::clone(gray))));
    removed.map(|gray| change(gray, None)).chain(current).collect()
}

impl State {
    /// Returns the changes from `before` to this state, excluding history.
    pub(in crate::store) fn changes_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = RowChange> + 'a {
        let configs = before.configs.diff(&self.configs).map(|it| newer_side(&it));
        let configs = configs.map(|(key, config)| RowChange::Config(key.clone(), config.cloned()));
        let origins = before.origins.diff(&self.origins).map(|it| newer_side(&it));
        let origins = origins.map(|(id, origin)| RowChange::Origin(*id, origin.cloned()));
        let grays = before.grays.diff(&self.grays).flat_map(|it| {
            let (key, now) = newer_side(&it);
            gray_changes(key, before.grays.get(key), now)
        });
        let namespaces = before.namespaces.diff(&self.namespaces).map(|it| newer_side(&it));
        let namespaces =
            namespaces.map(|(id, value)| RowChange::Namespace(id.clone(), value.cloned()));
        let kv_entries = before.kv_entries.diff(&self.kv_entries).map(|it| newer_side(&it));
        let kv_entries = kv_entries.map(|(key, entry)| RowChange::Kv(key.clone(), entry.cloned()));
        configs.chain(origins).chain(grays).chain(namespaces).chain(kv_entries)
    }

    /// Returns the index of the last applied log entry, or 0 if there is none.
    pub(in crate::store) fn applied_index(&self) -> u64 {
        self.header.applied.map_or(0, |(_, index)| index)
    }

    /// Iterates over the history entries starting at `id`, oldest first.
    pub(in crate::store) fn history_from(
        &self,
        id: u64,
    ) -> impl Iterator<Item = &Arc<HistoryEntry>> {
        self.history_index.from(id)
    }
}
