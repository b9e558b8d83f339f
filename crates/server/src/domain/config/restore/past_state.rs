//! Reconstructs the configs at an earlier revision from the current state and its history.
//!
//! The history has holes. The age limit removes its oldest entries, and version and size limits remove
//! the oldest entries of one config, counting those of its gray releases. The entries that remain of
//! a config are therefore always its newest ones. docs/decisions/point-in-time-restore.md has the
//! argument for each rule.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use bytes::Bytes;
use quorate_core::key::{GroupKey, KeyBounds, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::history::{HistoryPayload, Operation};
use quorate_core::store::{HistoryEntry, State};
use quorate_core::time::{LogTime, Revision};
use serde::{Deserialize, Serialize};

use crate::auth::Caller;
use crate::codec::date::iso8601;
use crate::domain::config::history;
use crate::domain::operation::key_ranges::{ANY, KeyRanges};
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// The least amount by which `quorate backup restore` raises the revision by default.
const MIN_CLUSTER_RESTORE_BUMP: u64 = 1_000_000_000;
/// The highest revision at which a new cluster is expected to start its history.
const MAX_BOOTSTRAP_REVISION: Revision = Revision(100);

/// The moment to restore to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreTarget {
    Revision(Revision),
    Time(LogTime),
}

/// The reason a target does not name one state.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTarget {
    #[error("revision {target} does not exist: the latest revision is {latest}")]
    FutureRevision { target: Revision, latest: Revision },
    #[error("cannot restore to {}: the cluster's time is only {}", iso8601(.target.0), iso8601(.now.0))]
    FutureTime { target: LogTime, now: LogTime },
    #[error(
        "cannot restore to {}: the history starts at {}. Restore from a backup that was taken soon \
         after that time",
        iso8601(.target.0),
        iso8601(.start.0)
    )]
    BeforeHistory { target: LogTime, start: LogTime },
    #[error(
        "the time is ambiguous, because the leader's clock was changed: it could mean any revision \
         from {first} to {last}. Specify a revision"
    )]
    AmbiguousTime { first: Revision, last: Revision },
    #[error(
        "this cluster does not have revision {target}: it was restored from a backup whose last \
         config change is at revision {last}. Specify revision {last}, or restore from a later backup"
    )]
    LostInClusterRestore { target: Revision, last: Revision },
}

/// The reason a config's version at the target is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum UnknownReason {
    /// Entries that the config may have had after the target were trimmed.
    Trimmed,
    /// The entry is corrupt on this node's disk.
    Unreadable,
}

/// A config at the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PastVersion {
    /// The config has not been written since.
    Current(ConfigEntry),
    /// The version that a history entry stores.
    Stored {
        entry: ConfigEntry,
        history_id: u64,
    },
    Absent,
    Unknown(UnknownReason),
}

impl PastVersion {
    /// Returns the content, if the config is known to have existed.
    pub fn content(&self) -> Option<Bytes> {
        match self {
            Self::Current(entry) | Self::Stored { entry, .. } => Some(entry.content()),
            Self::Absent | Self::Unknown(_) => None,
        }
    }
}

/// The configs of a state as they were at an earlier revision.
#[derive(Debug)]
pub struct PastState<'a> {
    state: &'a State,
    revision: Revision,
    /// The revision after which no entry is missing from the history. Finding it takes a scan, which
    /// most lookups of one version do not need.
    gapless_after: OnceLock<Revision>,
}

impl<'a> PastState<'a> {
    /// Resolves the target. `now` is the latest time for which `state` is known to be current.
    ///
    /// # Errors
    /// [`InvalidTarget`].
    pub fn new(
        state: &'a State,
        target: RestoreTarget,
        now: LogTime,
    ) -> Result<Self, InvalidTarget> {
        let revision = match target {
            RestoreTarget::Revision(revision) => check_revision(state, revision)?,
            RestoreTarget::Time(time) => resolve_time(state, time, now.max(state.header().time))?,
        };
        Ok(Self { state, revision, gapless_after: OnceLock::new() })
    }

    fn gapless_after(&self) -> Revision {
        *self.gapless_after.get_or_init(|| gapless_after(self.state))
    }

    /// Returns the state from which the past is reconstructed.
    pub const fn current(&self) -> &'a State {
        self.state
    }

    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the time of the last change at or before the target, unless it may have been trimmed.
    pub fn last_change(&self) -> Option<LogTime> {
        let last = last_entry_at(self.state, self.revision);
        let next = self.state.history_after(self.revision).next();
        last.filter(|last| {
            last.revision == self.revision || next.is_none_or(|next| next.id == last.id + 1)
        })
        .map(|entry| entry.time)
    }

    /// Returns the first revision for which [`Self::keys`] misses nothing. A config that was deleted
    /// before it has left no trace.
    pub fn complete_from(&self, within: Option<&NamespaceId>) -> Revision {
        let loss = self.state.history_loss(|it| within.is_none_or(|id| id.as_str() == it));
        loss.floor.revision.min(self.gapless_after())
    }

    /// Returns the keys that exist now or have a history entry after the target.
    pub fn keys(&self, within: Option<&NamespaceId>) -> BTreeSet<&'a GroupKey> {
        let current = self.state.configs_between(KeyBounds::default(), within).map(|(key, _)| key);
        let Some(namespace) = within else {
            return current
                .chain(self.state.history_after(self.revision).map(|it| &it.key))
                .collect();
        };
        let ranges = KeyRanges::new(&Caller::unrestricted(), Some(namespace), [ANY, ANY]);
        let next = self.state.history_after(self.revision).next().map_or(u64::MAX, |it| it.id);
        let ids = ranges.iter().flat_map(|range| self.state.history_ids_in_range(range));
        let changed = ids.filter(|id| *id >= next).filter_map(|id| self.state.history(id));
        current.chain(changed.map(|entry| &entry.key)).collect()
    }

    /// Returns a config's version at the target. Blocks if it must be read from disk.
    pub fn version(&self, key: &GroupKey) -> PastVersion {
        let current = self.state.config(key);
        if let Some(current) = current.filter(|it| it.modify_revision() <= self.revision) {
            return PastVersion::Current(current.clone());
        }
        let mut oldest_first = self.state.config_history(key).rev();
        let next = oldest_first.find(|it| it.revision > self.revision && it.gray_name().is_none());
        match next {
            Some(next) if next.operation != Operation::Insert => self.replaced_version(next),
            // The entries of its gray releases have displaced those of the config.
            None if current.is_some() => PastVersion::Unknown(UnknownReason::Trimmed),
            Some(_) | None if self.has_all_later_entries(key) => PastVersion::Absent,
            Some(_) | None => PastVersion::Unknown(UnknownReason::Trimmed),
        }
    }

    /// Returns the version that an update or deletion after the target replaced, if that version was
    /// written by the target. It was then current in between, whatever else the history has lost.
    fn replaced_version(&self, next: &HistoryEntry) -> PastVersion {
        let Ok(record) = history::read(next) else {
            return PastVersion::Unknown(UnknownReason::Unreadable);
        };
        match &record.payload {
            HistoryPayload::Formal(entry) if entry.modify_revision() <= self.revision => {
                PastVersion::Stored { entry: entry.clone(), history_id: next.id }
            }
            HistoryPayload::Formal(_) | HistoryPayload::Gray(_) => {
                PastVersion::Unknown(UnknownReason::Trimmed)
            }
        }
    }

    /// Returns whether the history has every write to a config after the target.
    fn has_all_later_entries(&self, key: &GroupKey) -> bool {
        let oldest = self.state.config_history(key).next_back();
        // A config that lost entries above the floor still has as many as the limit left it.
        let is_below_limits = || {
            let loss = self.state.history_loss(|namespace| namespace == key.namespace());
            let size_limit = loss.fewest_kept.filter(|_| self.revision < loss.shortened);
            let count = self.state.config_history(key).count() as u64;
            self.state.lowest_version_limit().is_some_and(|lowest| {
                self.revision >= loss.floor.revision.max(lowest.since)
                    && count < lowest.versions
                    && size_limit.is_none_or(|kept| count < kept)
            })
        };
        oldest.is_some_and(|oldest| oldest.revision <= self.revision)
            || is_below_limits()
            || self.revision >= self.gapless_after()
    }
}

/// Returns one config's version at a revision. Access is not checked here. Blocking.
///
/// # Errors
/// [`InvalidTarget`].
pub(crate) fn version_at(
    QuerySnapshot { state }: &QuerySnapshot,
    key: &GroupKey,
    revision: Revision,
) -> Result<PastVersion, InvalidTarget> {
    let version_at = |revision| {
        let past = PastState::new(state, RestoreTarget::Revision(revision), state.header().time);
        past.map(|past| past.version(key))
    };
    // The history of a new cluster starts a few revisions after its bootstrap. Nothing was trimmed
    // from those revisions.
    let floor = state.history_floor();
    let is_bootstrap =
        floor.id == 0 && revision < floor.revision && floor.revision <= MAX_BOOTSTRAP_REVISION;
    if is_bootstrap && version_at(floor.revision)? == PastVersion::Absent {
        return Ok(PastVersion::Absent);
    }
    version_at(revision)
}

/// Returns the revision after which the IDs of the history entries are consecutive.
fn gapless_after(state: &State) -> Revision {
    let mut newest_first = state.all_history().rev();
    let Some(mut first) = newest_first.next() else { return state.history_floor().revision };
    let oldest = state.all_history().next().unwrap_or(first);
    // The count shows without a scan that no ID is missing.
    if first.id - oldest.id + 1 == state.history_count() as u64 {
        first = oldest;
    } else {
        for entry in newest_first {
            if entry.id + 1 != first.id {
                break;
            }
            first = entry;
        }
    }
    let floor = state.history_floor();
    // A missing entry can have the same revision as the one after it.
    if first.id == floor.id + 1 { floor.revision.min(first.revision) } else { first.revision }
}

/// Returns the newest history entry at or before a revision.
fn last_entry_at(state: &State, revision: Revision) -> Option<&HistoryEntry> {
    let next = state.history_after(revision).next().map_or(u64::MAX, |entry| entry.id);
    state.history_before(next).next().map(|entry| &**entry)
}

fn check_revision(state: &State, target: Revision) -> Result<Revision, InvalidTarget> {
    let latest = state.header().revision;
    if target > latest {
        return Err(InvalidTarget::FutureRevision { target, latest });
    }
    // A restored cluster skips the revisions that the original one issued after the backup.
    let last = last_entry_at(state, target);
    let last = last.map_or(state.history_floor().revision, |entry| entry.revision);
    let next = state.history_after(target).next().map_or(latest, |entry| entry.revision);
    let is_skipped = target > last
        && next.0 - last.0 >= MIN_CLUSTER_RESTORE_BUMP
        && next.0 - target.0 >= MIN_CLUSTER_RESTORE_BUMP / 2;
    if is_skipped { Err(InvalidTarget::LostInClusterRestore { target, last }) } else { Ok(target) }
}

/// Returns the revision of the last change at or before a time. If that change was trimmed, an earlier
/// revision is returned, at which the config that it changed is unknown.
fn resolve_time(state: &State, target: LogTime, now: LogTime) -> Result<Revision, InvalidTarget> {
    if target > now {
        return Err(InvalidTarget::FutureTime { target, now });
    }
    let floor = state.history_floor();
    let last = state.all_history().rfind(|entry| entry.time <= target).map(|entry| entry.revision);
    let last = last.or((floor.time <= target).then_some(floor.revision));
    let last = last.ok_or(InvalidTarget::BeforeHistory { target, start: floor.time })?;
    // An entry dated after `now` was written under a wrong clock, so its date is ignored.
    let is_later = |entry: &&std::sync::Arc<HistoryEntry>| entry.time > target && entry.time <= now;
    let first_later = state.all_history().find(is_later).map(|entry| entry.revision);
    let before = |revision: Revision| Revision(revision.0.saturating_sub(1));
    if let Some(first) = first_later.filter(|first| *first <= last) {
        return Err(InvalidTarget::AmbiguousTime { first: before(first), last });
    }
    if state.history_after(last).next().is_some_and(|next| next.time > now) {
        let end = first_later.map_or(state.header().revision, before);
        return Err(InvalidTarget::AmbiguousTime { first: last, last: end });
    }
    Ok(last)
}
