//! A rollout has one terminal state and a cohort that only grows, and each of its records is
//! replaced at most once. Its keys are locked exactly while it is active, and their formal content
//! changes only on completion.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate::testing::rollout::{RolloutProgress, RolloutState, RolloutStep, StepSelector};
use quorate_core::command::{Cause, ChangeItem, ConfigMetadata, Presence, Publish, WriteSource};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::gray::ClientLabels;
use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::store::State;
use quorate_core::time::{MonotonicTime, Revision};
use tokio::time::Instant;

/// The addresses of the simulated clients.
pub(crate) const ADDRESSES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
pub(crate) const BAKE: Duration = Duration::from_millis(400);

/// Returns the steps of every simulated rollout.
pub(crate) fn steps() -> Vec<RolloutStep> {
    let bake_ms = u64::try_from(BAKE.as_millis()).expect("a short time");
    let selectors = [StepSelector::Count(2), StepSelector::Percent(40), StepSelector::Percent(100)];
    selectors.map(|selector| RolloutStep { selector, bake_ms, manual: false }).into()
}

/// Returns the two keys of a rollout.
pub(crate) fn keys(id: u64) -> [GroupKey; 2] {
    ["x", "y"].map(|it| GroupKey::parse("public", "rollouts", &format!("{id}{it}")).expect("a key"))
}

/// Returns the changes that publish `content` to the keys of a rollout.
pub(crate) fn changes(id: u64, content: &Bytes) -> Vec<ChangeItem> {
    let publish = |key| Publish {
        key,
        content: content.clone(),
        md5: Md5::compute(content),
        content_type: ContentType::Text,
        metadata: ConfigMetadata::default(),
        source: WriteSource::default(),
        expected: None,
        presence: Presence::Any,
        cause: Cause::Publish,
    };
    keys(id).map(publish).map(ChangeItem::Publish).into()
}

pub(crate) fn record_write(
    id: u64,
    progress: &RolloutProgress,
    precondition: Precondition,
) -> KvOp {
    let value = serde_json::to_vec(progress).expect("JSON").into();
    let key = KvKey::new(Table::Rollout, &id.to_string());
    KvOp { key, precondition, mutation: Mutation::Put { value, ttl_ms: None } }
}

/// One version of a rollout's record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimulatedRollout {
    pub(crate) id: u64,
    pub(crate) revision: Revision,
    pub(crate) progress: RolloutProgress,
}

impl SimulatedRollout {
    pub(crate) fn all(state: &State) -> Vec<Self> {
        let entries = state.kv_entries_with_prefix(Table::Rollout, "").map(|(key, entry)| Self {
            id: key.name.parse().expect("an ID"),
            revision: entry.modify_revision,
            progress: serde_json::from_slice(&entry.value).expect("a record"),
        });
        entries.collect()
    }
}

/// A version of a rollout, and the addresses that received the new content under it.
#[derive(Debug)]
struct ObservedVersion {
    progress: RolloutProgress,
    cohort: BTreeSet<&'static str>,
}

/// Everything that was observed about the rollouts of a run.
#[derive(Debug, Default)]
pub(crate) struct RolloutLedger {
    versions: BTreeMap<u64, BTreeMap<Revision, ObservedVersion>>,
    /// The records that an acknowledged transition has replaced.
    replaced: BTreeSet<(u64, Revision)>,
    /// The real time at which a leader first proposed each start of a bake time.
    bake_starts: BTreeMap<(u64, u64), Instant>,
}

impl RolloutLedger {
    /// Records a rollout as one node has it. Returns a violation if its configs disagree with it.
    pub(crate) fn observe(&mut self, state: &State, rollout: &SimulatedRollout) -> Option<String> {
        let SimulatedRollout { id, revision, progress } = *rollout;
        let versions = self.versions.entry(id).or_default();
        if versions.contains_key(&revision) {
            return None;
        }
        let new = Some(Md5::compute(b"new"));
        let [cohort, other_cohort] = keys(id).map(|key| {
            let versions = state.published_versions(&key);
            let has_new = |address: &&str| versions.md5_for(&ClientLabels::new(address, "")) == new;
            ADDRESSES.into_iter().filter(has_new).collect::<BTreeSet<_>>()
        });
        let is_consistent = keys(id).iter().all(|key| {
            state.rollout_of(key) == progress.state.is_active().then_some(id)
                && (state.published_versions(key).formal == new)
                    == (progress.state == RolloutState::Completed)
        });
        let violation = (!is_consistent || cohort != other_cohort)
            .then(|| format!("the configs do not match {rollout:?}"));
        versions.insert(revision, ObservedVersion { progress, cohort });
        violation
    }

    /// Records an acknowledged transition. Returns a violation if another had the same base.
    pub(crate) fn acknowledge(&mut self, id: u64, base: Revision) -> Option<String> {
        let is_first = self.replaced.insert((id, base));
        (!is_first).then(|| format!("two transitions replaced revision {base} of rollout {id}"))
    }

    pub(crate) fn start_bake(&mut self, id: u64, since: MonotonicTime, decided_at: Instant) {
        self.bake_starts.entry((id, since.0)).or_insert(decided_at);
    }

    /// Returns the real time for which a rollout's current step has baked.
    pub(crate) fn baking_time(&self, rollout: &SimulatedRollout) -> Duration {
        let since =
            rollout.progress.baking_since.and_then(|it| self.bake_starts.get(&(rollout.id, it)));
        since.map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Returns the violations between consecutive versions of each rollout.
    pub(crate) fn check(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for (id, versions) in &self.versions {
            for (before, after) in versions.values().zip(versions.values().skip(1)) {
                let is_withdrawn = after.progress.state == RolloutState::RolledBack;
                let has_grown = is_withdrawn || after.cohort.is_superset(&before.cohort);
                let has_advanced = after.progress.step >= before.progress.step;
                if before.progress.state.has_ended() || !has_grown || !has_advanced {
                    violations.push(format!("rollout {id} went from {before:?} to {after:?}"));
                }
            }
        }
        violations
    }
}
