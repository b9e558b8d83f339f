//! Finds the retained rollout that made a change in the history. The history does not store it, so
//! the revisions of the rollouts' records identify their changes.

use std::collections::BTreeSet;

use quorate_core::key::GroupKey;
use quorate_core::store::{HistoryEntry, State};
use quorate_core::time::Revision;

use super::record::{PlannedChange, PlannedOperation};
use super::storage::{RolloutPhase, StoredRollout};
use crate::auth::Caller;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::policy::strategy::timing::REVERT_WINDOW_HOURS;

/// The rollouts that may have published at some revisions.
pub(crate) struct RolloutOrigins(Vec<StoredRollout>);

impl RolloutOrigins {
    /// Finds the rollouts for these history entries. Access is not checked here.
    pub(super) fn find<'a>(state: &State, entries: impl Iterator<Item = &'a HistoryEntry>) -> Self {
        let revisions: BTreeSet<_> = entries.map(|entry| entry.revision).collect();
        let Some(oldest) = revisions.first() else { return Self(Vec::new()) };
        // Searching a record is much faster than decoding it.
        let created_early = memchr::memmem::Finder::new(r#""creationRevision":"#);
        let records = [RolloutPhase::Active, RolloutPhase::Ended]
            .into_iter()
            .flat_map(|phase| phase.entries(state))
            .map(|(_, record)| record);
        let has_created = |record: &[u8]| {
            let mut found = created_early.find_iter(record);
            found.any(|at| {
                let value = record.get(at + created_early.needle().len()..).unwrap_or_default();
                let number = serde_json::Deserializer::from_slice(value).into_iter::<u64>().next();
                number
                    .is_some_and(|number| number.is_ok_and(|it| revisions.contains(&Revision(it))))
            })
        };
        let candidates = records.filter(|record| {
            revisions.contains(&record.create_revision)
                || record.create_revision > *oldest && has_created(&record.value)
        });
        Self(candidates.filter_map(|record| StoredRollout::decode(record)).collect())
    }

    /// Like [`Self::find`], without the rollouts that the caller may not see.
    pub(crate) fn find_visible<'a>(
        snapshot: &QuerySnapshot,
        caller: &Caller,
        entries: impl Iterator<Item = &'a HistoryEntry>,
    ) -> Self {
        let mut found = Self::find(&snapshot.state, entries);
        found.0.retain(|stored| stored.rollout.is_listed_for(caller));
        found
    }

    /// Returns the rollout that published the change of a history entry.
    pub(crate) fn of(&self, entry: &HistoryEntry) -> Option<&StoredRollout> {
        let [namespace, group, data_id] = entry.key.parts();
        self.0.iter().filter(|stored| stored.rollout.namespace == namespace).find(|stored| {
            stored.rollout.changes.iter().any(|change| {
                published_revision(stored, change) == Some(entry.revision)
                    && change.data_id == data_id
                    && change.group == group
            })
        })
    }
}

/// Returns the revision at which a change reached all clients. A running rollout has published only
/// its creations.
fn published_revision(stored: &StoredRollout, change: &PlannedChange) -> Option<Revision> {
    if stored.rollout.progress.state.is_active() {
        return (change.operation == PlannedOperation::Create).then_some(stored.phase_revision);
    }
    stored.published_revision(change)
}

/// Iterates over the history of a config without its gray releases, newest first.
fn formal_history<'a>(
    state: &'a State,
    key: &GroupKey,
) -> impl Iterator<Item = &'a HistoryEntry> + use<'a> {
    state.config_history(key).map(|entry| &**entry).filter(|entry| entry.gray_name().is_none())
}

/// Returns the revision that reverted a rollout, if the history still has it. A revert requires
/// unchanged configs, so it is the change that follows the rollout's own.
pub(super) fn revert_revision(state: &State, stored: &StoredRollout) -> Option<Revision> {
    stored.rollout.reverted.as_ref()?;
    let following = |(key, change): (GroupKey, &PlannedChange)| {
        let published = stored.published_revision(change)?;
        let mut next = None;
        for entry in formal_history(state, &key) {
            if entry.revision == published {
                return next;
            }
            next = Some(entry.revision);
        }
        None
    };
    stored.rollout.keys().into_iter().zip(&stored.rollout.changes).filter_map(following).max()
}

/// Returns whether a revision is a rollout's revert, made no longer ago than a revert is possible.
pub(crate) fn is_recent_revert(state: &State, revision: Revision, now_ms: u64) -> bool {
    let written = state.history_after(Revision(revision.0.saturating_sub(1)));
    let replaced: Vec<_> = written
        .take_while(|entry| entry.revision == revision)
        .filter_map(|entry| formal_history(state, &entry.key).find(|it| it.revision < revision))
        .collect();
    let origins = RolloutOrigins::find(state, replaced.iter().copied());
    let Some(stored) = replaced.iter().find_map(|entry| origins.of(entry)) else { return false };
    let is_recent = |time: u64| now_ms.saturating_sub(time) <= REVERT_WINDOW_HOURS * 60 * 60 * 1000;
    stored.rollout.reverted.as_ref().is_some_and(|it| is_recent(it.time))
        && revert_revision(state, stored) == Some(revision)
}
