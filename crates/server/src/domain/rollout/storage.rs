//! The KV entries of rollouts. A record's name has a prefix for its phase, so that the controller
//! reads only the rollouts that it drives.

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::codec::{decode_proposal, encode_command};
use quorate_core::command::{ChangeItem, Command};
use quorate_core::failpoint;
use quorate_core::key::GroupKey;
use quorate_core::model::kv::{KvEntry, KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;

use super::gates::baseline::StepBaseline;
use super::progress::RolloutState;
use super::record::{PlannedChange, PlannedOperation, Rollout};
use crate::domain::events::retention::{self, RetainedRecords};
use crate::domain::operation::kv;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::rollout::storage";
/// Maximum number of retained rollouts that have ended, in one namespace.
const MAX_ENDED: usize = 1000;
/// The cluster retains as many ended rollouts as this number of full namespaces.
const FULL_NAMESPACES: usize = 4;
/// Maximum size of the records and contents of the pending rollouts, and of the ended ones.
pub(super) const MAX_PHASE_BYTES: usize = 64 << 20;
/// The feature level from which a rejected rollout keeps its contents. An older node would report
/// them as rolled back.
const REJECTED_CONTENTS_LEVEL: u32 = 12;
/// A restored cluster's IDs continue after a multiple of this number, which keeps them easy to type.
const RESTORED_ID_STEP: u64 = 100_000;

/// A group of states whose records share a name prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RolloutPhase {
    Pending,
    Active,
    Ended,
}

impl RolloutPhase {
    pub(crate) const ALL: [Self; 3] = [Self::Pending, Self::Active, Self::Ended];

    pub(crate) const fn from_state(state: RolloutState) -> Self {
        if state.has_ended() {
            Self::Ended
        } else if state.is_active() {
            Self::Active
        } else {
            Self::Pending
        }
    }

    const fn prefix(self) -> &'static str {
        match self {
            Self::Pending => "pending\u{2}",
            Self::Active => "active\u{2}",
            Self::Ended => "ended\u{2}",
        }
    }

    pub(super) fn key(self, id: u64) -> KvKey {
        KvKey::new(Table::Rollout, &format!("{}{id:020}", self.prefix()))
    }

    /// Iterates over the IDs and entries of the rollouts in this phase, oldest first.
    pub(crate) fn entries(self, state: &State) -> impl Iterator<Item = (u64, &Arc<KvEntry>)> {
        state.kv_entries_with_prefix(Table::Rollout, self.prefix()).filter_map(
            move |(key, entry)| Some((key.name.strip_prefix(self.prefix())?.parse().ok()?, entry)),
        )
    }

    /// Iterates over the rollouts in this phase, oldest first.
    pub(crate) fn rollouts(self, state: &State) -> impl Iterator<Item = StoredRollout> {
        self.entries(state).filter_map(|(_, entry)| StoredRollout::decode(entry))
    }
}

/// A rollout as read from the state.
#[derive(Debug, Clone)]
pub(crate) struct StoredRollout {
    pub(crate) rollout: Rollout,
    /// The revision of the record's last write, which each update expects.
    pub(crate) revision: Revision,
    /// The revision at which the rollout entered its phase.
    pub(crate) phase_revision: Revision,
}

impl StoredRollout {
    pub(crate) fn decode(entry: &KvEntry) -> Option<Self> {
        let rollout = serde_json::from_slice(&entry.value)
            .inspect_err(|error| { tracing::warn!(target: LOG_TARGET, %error, "cannot decode a rollout record") })
            .ok()?;
        Some(Self {
            rollout,
            revision: entry.modify_revision,
            phase_revision: entry.create_revision,
        })
    }

    pub(crate) fn find(state: &State, id: u64) -> Option<Self> {
        let entry = RolloutPhase::ALL.iter().find_map(|phase| state.kv_entry(&phase.key(id)))?;
        Self::decode(entry)
    }

    /// Returns the revision that published the changes, if the rollout has completed.
    pub(crate) fn completed_revision(&self) -> Option<Revision> {
        (self.rollout.progress.state == RolloutState::Completed).then_some(self.phase_revision)
    }

    /// Returns the revision that published one change, if the rollout has completed.
    pub(super) fn published_revision(&self, change: &PlannedChange) -> Option<Revision> {
        let is_creation = change.operation == PlannedOperation::Create;
        let early = self.rollout.creation_revision.filter(|_| is_creation);
        early.map(Revision).or_else(|| self.completed_revision())
    }
}

/// Returns the configs that a rollout changes. It checks no permission, so the result is only for the
/// audit log.
pub(crate) fn config_keys(node: &Node, id: u64) -> Option<Vec<GroupKey>> {
    StoredRollout::find(&node.store().snapshot(), id).map(|stored| stored.rollout.keys())
}

/// Returns the selected rollouts that have ended with a cause, either since a time or with unrecovered
/// clients, newest first. A rollout that completes its steps has no cause.
pub(crate) fn recent_or_unrecovered(
    state: &State,
    since_ms: u64,
    is_selected: impl Fn(&KvEntry) -> bool,
) -> Vec<StoredRollout> {
    let mut ended: Vec<_> = RolloutPhase::Ended.entries(state).map(|(_, entry)| entry).collect();
    let cause = memchr::memmem::Finder::new(r#""cause":{"#);
    ended.retain(|entry| cause.find(&entry.value).is_some() && is_selected(entry));
    ended.sort_unstable_by_key(|entry| std::cmp::Reverse(entry.create_revision));
    // Searching an old record is much faster than decoding it.
    let finder = memchr::memmem::Finder::new(r#""unrecovered":[""#);
    let mut is_recent = true;
    let found = ended.into_iter().filter_map(|entry| {
        let is_wanted = is_recent || finder.find(&entry.value).is_some();
        let stored = is_wanted.then(|| StoredRollout::decode(entry))??;
        is_recent &= stored.rollout.ended >= Some(since_ms);
        (is_recent || stored.rollout.has_unrecovered()).then_some(stored)
    });
    found.collect()
}

/// Returns the size of a rollout's record and contents.
pub(super) fn size(state: &State, id: u64, record: &KvEntry) -> usize {
    record.value.len() + state.kv_entry(&contents_key(id)).map_or(0, |entry| entry.value.len())
}

/// Returns the ID of the next rollout, and the write that takes it. Every creation makes this
/// write, so concurrent creations cannot exceed a limit or repeat a request ID.
pub(super) fn take_next_id(state: &State) -> (u64, KvOp) {
    advance_last_id(state, |last| last + 1)
}

/// Returns the write with which a restored cluster skips the IDs that the original cluster may have
/// issued after `state`. Old logs name those IDs in commands such as `config revert --rollout-id`.
pub(crate) fn skip_ids_for_restore(state: &State) -> KvOp {
    advance_last_id(state, |last| (last + RESTORED_ID_STEP / 2).next_multiple_of(RESTORED_ID_STEP))
        .1
}

/// Returns the new value of the ID counter, and the write that stores it.
fn advance_last_id(state: &State, advance: impl FnOnce(u64) -> u64) -> (u64, KvOp) {
    let key = KvKey::new(Table::Rollout, "last-id");
    let entry = state.kv_entry(&key);
    let last = entry.and_then(|entry| serde_json::from_slice::<u64>(&entry.value).ok());
    let id = advance(last.unwrap_or_default());
    (id, kv::put(key, &id, entry.map(|entry| entry.modify_revision)))
}

pub(super) fn contents_key(id: u64) -> KvKey {
    KvKey::new(Table::RolloutContent, &format!("changes\u{2}{id:020}"))
}

/// Encodes a rollout's changes in the format of the Raft log.
pub(super) fn encode_contents(items: &[ChangeItem]) -> Bytes {
    encode_command(&Command::Changes(items.to_vec()))
}

/// Returns whether a rollout that ends in `state` keeps its contents. They are in no history, and
/// people need them to find the defect, and to recognize it when it is submitted again.
pub(super) fn keeps_contents(state: RolloutState, feature_level: u32) -> bool {
    state == RolloutState::RolledBack
        || state == RolloutState::Rejected && feature_level >= REJECTED_CONTENTS_LEVEL
}

/// Returns a rollout's changes. They are stored until it ends, or longer: see [`keeps_contents`].
pub(super) fn contents(state: &State, id: u64) -> Option<Vec<ChangeItem>> {
    let proposal = decode_proposal(state.kv_entry(&contents_key(id))?.value.clone()).ok()?;
    if let Command::Changes(items) = proposal.command { Some(items) } else { None }
}

pub(super) fn baseline_key(id: u64) -> KvKey {
    KvKey::new(Table::RolloutContent, &format!("baseline\u{2}{id:020}"))
}

/// Returns the baseline of a rollout's current step.
pub(super) fn baseline(state: &State, id: u64) -> StepBaseline {
    let entry = state.kv_entry(&baseline_key(id));
    entry.and_then(|entry| serde_json::from_slice(&entry.value).ok()).unwrap_or_default()
}

pub(super) const fn delete(key: KvKey) -> KvOp {
    KvOp { key, precondition: Precondition::Any, mutation: Mutation::Delete }
}

/// Returns the writes that remove the ended rollouts over a namespace's limit or the cluster's
/// limits. A namespace loses those that ended first.
pub(super) fn evictions(state: &State) -> Vec<KvOp> {
    let max_ended = failpoint::bound("ended-rollouts", MAX_ENDED);
    let mut ended: Vec<_> = RolloutPhase::Ended.entries(state).collect();
    ended.sort_unstable_by_key(|(_, entry)| entry.create_revision);
    let mut records = RetainedRecords::new();
    for (id, entry) in ended {
        let namespace = retention::namespace_of(&entry.value);
        records.entry(namespace).or_default().push((id, size(state, id, entry)));
    }
    let mut ids = Vec::new();
    for queue in records.values_mut() {
        ids.extend(queue.drain(..queue.len().saturating_sub(max_ended)).map(|(id, _)| id));
    }
    ids.extend(retention::excess(records, FULL_NAMESPACES * max_ended, MAX_PHASE_BYTES));
    ids.into_iter()
        .flat_map(|id| [RolloutPhase::Ended.key(id), contents_key(id)])
        .map(delete)
        .collect()
}
