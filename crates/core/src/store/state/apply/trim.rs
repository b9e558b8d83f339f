//! Removes history entries by age, count and size, and records the losses.

use std::sync::Arc;

use crate::command::{Outcome, Reply, TrimHistory};
use crate::model::history::{self, HistoryFloor};
use crate::store::HistoryEntry;
use crate::store::state::{Applied, HistoryLoss, HistoryMeasure, RowChange, State};
use crate::time::{LogTime, Revision};

/// Maximum history entries that one command trims, regardless of its own limit.
const MAX_TRIMMED: u32 = 10_000;
/// The size at which apply evicts by itself, because writes have outrun the leader's evictions.
const HARD_MAX_BYTES: u64 = history::MAX_BYTES + history::MAX_BYTES / 8;

/// Returns the per-config version limit of `trim`, if it is stricter than the limit that apply
/// always enforces.
fn version_limit(trim: TrimHistory) -> Option<usize> {
    Some(trim.versions as usize).filter(|versions| (1..history::MAX_VERSIONS).contains(versions))
}

impl State {
    /// Returns whether the command would remove anything, or `None` if
    /// [`Self::track_version_limit`] must be called first.
    pub(in crate::store) fn would_trim(&self, trim: TrimHistory) -> Option<bool> {
        let is_known = version_limit(trim)
            .is_none_or(|max_versions| self.history_index.tracks_version_limit(max_versions));
        is_known.then(|| !self.ids_to_trim(TrimHistory { limit: 1, ..trim }).is_empty())
    }

    /// Starts tracking the configs that exceed the version limit of `trim`. Scans all configs if
    /// the limit changed.
    pub(in crate::store) fn track_version_limit(&mut self, trim: TrimHistory) {
        if let Some(max_versions) = version_limit(trim) {
            self.history_index.track_version_limit(max_versions);
        }
    }

    /// Returns the IDs of the history entries to remove.
    fn ids_to_trim(&self, trim: TrimHistory) -> Vec<u64> {
        let limit = trim.limit.min(MAX_TRIMMED) as usize;
        let mut removed = self.written_before(trim.before, limit);
        if let Some(versions) = version_limit(trim) {
            let remaining = limit.saturating_sub(removed.len());
            let first = removed.last().copied().unwrap_or_default();
            let over_limit = self.history_index.over_limit().flat_map(|key| {
                let excess = self.history_index.count_for_key(key).saturating_sub(versions);
                self.history_index.ids_for_key(key).take(excess)
            });
            let over_limit: Vec<u64> =
                over_limit.filter(|id| *id > first).take(remaining).collect();
            removed.extend(over_limit);
        }
        removed
    }

    /// Returns the IDs of up to `limit` of the oldest entries written before `date`.
    fn written_before(&self, date: LogTime, limit: usize) -> Vec<u64> {
        let mut old = Vec::new();
        let mut confirmed = 0;
        for record in self.history_index.all().take(MAX_TRIMMED as usize) {
            // An entry dated in the future was written under a wrong clock, so its age is unknown.
            // Remove it only if a later entry is old enough.
            let is_future = record.time > self.header.time;
            if confirmed >= limit || (record.time >= date && !is_future) {
                break;
            }
            old.push(record.id);
            confirmed = if is_future { confirmed } else { old.len() };
        }
        old.truncate(confirmed.min(limit));
        old
    }

    pub(super) fn trim_history(&mut self, revision: Revision, trim: TrimHistory) -> Applied {
        let mut applied = Applied::default();
        self.track_version_limit(trim);
        let limit = trim.limit.min(MAX_TRIMMED) as usize;
        let expired = self.written_before(trim.before, limit);
        if let Some(newest) = expired.last() {
            self.history_index.raise_floor(*newest);
        }
        let ids = self.ids_to_trim(trim);
        if ids.len() > expired.len() {
            let lowest = &mut self.history_index.lowest_limit.versions;
            *lowest = u64::from(trim.versions).min(*lowest);
        }
        for id in ids {
            self.remove_history(id, &mut applied);
        }
        self.history_index.losses.forget_below(self.history_index.floor);
        reply_with_count(revision, applied)
    }

    pub(super) fn evict_history(&mut self, revision: Revision, ids: &[u64]) -> Applied {
        let mut applied = Applied::default();
        let mut evicted = Vec::new();
        for &id in ids {
            // Readers rely on the newest entry, and on configs losing their oldest entries first.
            let index = &self.history_index;
            let oldest = index.get(id).and_then(|entry| index.ids_for_key(&entry.key).next());
            if oldest == Some(id) && id != index.last_id() {
                evicted.extend(self.remove_history(id, &mut applied));
            }
        }
        for entry in evicted {
            let HistoryEntry { id, revision, time, .. } = *entry;
            let mut loss = HistoryLoss::up_to(id);
            match self.history_index.count_for_key(&entry.key) {
                0 => loss.floor = HistoryFloor { id, revision, time },
                kept => (loss.shortened, loss.fewest_kept) = (revision, Some(kept as u64)),
            }
            self.history_index.losses.record(entry.key.namespace(), loss);
        }
        reply_with_count(revision, applied)
    }

    /// Enforces the size limit after an entry was added. The newest entry always stays.
    pub(super) fn limit_history_size(&mut self, applied: &mut Applied) {
        let measure = HistoryMeasure::Applied;
        if !self.has_namespace_floors() {
            while self.history_size(measure) > history::MAX_BYTES && self.history_count() > 1 {
                let Some(oldest) = self.all_history().next().map(|entry| entry.id) else { break };
                self.history_index.raise_floor(oldest);
                self.remove_history(oldest, applied);
            }
        } else if self.history_size(measure) > HARD_MAX_BYTES {
            let ids = self.select_history_evictions(measure, history::MAX_BYTES);
            applied.changes.extend(self.evict_history(applied.reply.revision, &ids).changes);
        }
    }

    pub(super) fn remove_history(
        &mut self,
        id: u64,
        applied: &mut Applied,
    ) -> Option<Arc<HistoryEntry>> {
        let entry = self.history_index.remove(id)?;
        self.extra.subtract(entry.digest());
        applied.changes.push(RowChange::History(id, None));
        if self.has_namespace_floors() && id > self.history_index.floor.id {
            self.history_index.losses.record(entry.key.namespace(), HistoryLoss::up_to(id));
        }
        Some(entry)
    }
}

/// Sets a reply whose version is the number of removed entries.
fn reply_with_count(revision: Revision, applied: Applied) -> Applied {
    let version = applied.changes.len() as u64;
    Applied { reply: Reply { revision, version, outcome: Outcome::Done }, ..applied }
}
