//! Tests of restore plans against a model that remembers every state, on the real store.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use quorate_core::command::{
    Command, Proposal, ProposalId, PublishGray, RemoveGray, Transaction, TrimHistory,
};
use quorate_core::content::Md5;
use quorate_core::key::NamespaceId;
use quorate_core::model::gray::GrayRule;
use quorate_core::store::{HistoryMeasure, StateBuilder, Store};
use quorate_core::time::{LogTime, Timestamp};

use super::plan::RestoreOperation;
use super::*;
use crate::domain::operation::scan_cancellation::CancelGuard;

const KEYS: u8 = 4;
const NAMESPACES: [&str; 2] = ["pay", "shop"];
/// The time between two revisions, which exceeds the tolerated clock skew.
const TICK_MS: u64 = 60_000;

type Configs = BTreeMap<GroupKey, RestoredVersion>;

fn key(number: u8) -> GroupKey {
    GroupKey::parse(NAMESPACES[usize::from(number >= 2)], "G", &format!("k{number}")).unwrap()
}

/// Returns one of a few versions, so that some publishes change nothing or only metadata.
fn version(number: u8) -> RestoredVersion {
    RestoredVersion {
        content: format!("v{}", number / 2),
        r#type: "text".to_owned(),
        encrypted_data_key: format!("key{}", number % 2),
        ..RestoredVersion::default()
    }
}

/// A store, and the configs that it had after each revision.
struct RecordedStore {
    store: Store,
    states: BTreeMap<Revision, Configs>,
    now: u64,
}

impl RecordedStore {
    fn at_level(level: u32) -> Self {
        let states = BTreeMap::from([(Revision(0), Configs::new())]);
        let mut recorded = Self { store: Store::default(), states, now: 0 };
        recorded.apply(Command::RaiseLevel { level });
        recorded
    }

    fn apply(&mut self, command: Command) -> Revision {
        self.apply_at(Revision(self.store.revision().0 + 1), command)
    }

    fn apply_at(&mut self, revision: Revision, command: Command) -> Revision {
        self.now += TICK_MS;
        let mut guard = self.store.apply();
        let id = ProposalId::default();
        let time = Timestamp::at(self.now);
        guard.proposal(revision, &Proposal { id, time, command });
        guard.set_applied(1, revision.0 - 1, revision);
        self.states.insert(revision, configs(&guard.snapshot()));
        revision
    }

    fn publish(&mut self, name: u8, number: u8) -> Revision {
        self.apply(Command::Publish(
            version(number).into_publish(key(name), WriteSource::default()),
        ))
    }

    fn remove(&mut self, name: u8) -> Revision {
        self.apply(Command::Remove(Remove::new(key(name), WriteSource::default())))
    }

    fn publish_gray(&mut self, name: u8) -> Revision {
        self.apply(Command::PublishGray(PublishGray {
            key: key(name),
            rule: GrayRule::Tag("t".into()),
            content: Bytes::from_static(b"gray"),
            md5: Md5::compute(b"gray"),
            app: None,
            encrypted_data_key: String::new(),
            source: WriteSource::default(),
            expected: None,
        }))
    }

    fn trim(&mut self, before: u64, versions: u32, limit: u32) -> Revision {
        self.apply(Command::TrimHistory(TrimHistory { before: LogTime(before), versions, limit }))
    }

    fn evict(&mut self, ids: Vec<u64>) {
        if self.store.feature_level() >= quorate_core::model::history::NAMESPACE_FLOOR_LEVEL {
            self.apply(Command::EvictHistory(ids));
        }
    }

    fn plan(&self, target: RestoreTarget) -> Result<RestorePlan, InvalidTarget> {
        self.plan_in(None, target)
    }

    fn plan_in(
        &self,
        namespace: Option<&str>,
        target: RestoreTarget,
    ) -> Result<RestorePlan, InvalidTarget> {
        let namespace = namespace.map(|id| NamespaceId::parse_or_public(id).unwrap());
        let scope = RestoreScope { namespace, group: None, prunes: true };
        let state = self.store.snapshot();
        let guard = CancelGuard::default();
        let caller = Caller::unrestricted();
        let now = LogTime(self.now);
        plan::plan(&state, &caller, &scope, target, now, &guard.cancellation())
    }

    /// Returns a plan as text such as `Create k1, Unknown k2`.
    fn summary(&self, revision: Revision) -> String {
        let plan = self.plan(RestoreTarget::Revision(revision)).unwrap();
        let changes = plan.changes.iter().map(|(key, it)| (format!("{:?}", it.operation), key));
        let unknown = plan.unknown.iter().map(|(key, _)| ("Unknown".to_owned(), key));
        let rows = changes.chain(unknown).map(|(what, key)| format!("{what} {}", key.data_id()));
        rows.collect::<Vec<_>>().join(", ")
    }

    /// Returns the configs after applying a plan to a copy of the state.
    fn restored(&self, plan: &RestorePlan) -> Configs {
        let state = self.store.snapshot();
        let expected = plan.changes.iter().map(|(key, change)| ExpectedRevision {
            key: key.clone(),
            revision: (change.operation != RestoreOperation::Create)
                .then_some(Revision(change.expected_revision)),
        });
        let expected: Vec<_> = expected.collect();
        let item = |expected| RestoreItem { expected, origin: VersionOrigin::History };
        let items = expected.iter().cloned().map(item).collect();
        let changes =
            build_batch_in(&state, plan.revision, items, &WriteSource::default()).unwrap();
        let transaction = Transaction { expected, changes, ..Transaction::default() };
        configs(&state.dry_run(&Command::Transaction(Box::new(transaction))).1)
    }
}

fn configs(state: &State) -> Configs {
    state.configs().map(|(key, entry)| (key.clone(), entry.into())).collect()
}

#[derive(Debug, Clone)]
enum HistoryStep {
    Publish(u8, u8),
    Remove(u8),
    /// Publishes two configs and removes a third under one revision.
    Atomic(u8, u8),
    PublishGray(u8),
    RemoveGray(u8),
    /// More publishes, formal or gray, than the history keeps of one config.
    Burst(u8, bool),
    TrimByAge {
        ticks: u64,
        limit: u32,
    },
    TrimByVersions {
        versions: u32,
        limit: u32,
    },
    /// Evicts entries as the leader does, until this percentage of the size remains.
    TrimBySize(u64),
    /// Evicts the oldest entries of a config, because the proofs must hold for any selection.
    Evict(u8, usize),
    Upgrade,
    /// Loads the state from its rows, as a restart or a backup does.
    Reload,
}

fn steps() -> impl Strategy<Value = Vec<HistoryStep>> {
    let step = prop_oneof![
        30 => (0..KEYS, 0..6_u8).prop_map(|(name, number)| HistoryStep::Publish(name, number)),
        16 => (0..KEYS).prop_map(HistoryStep::Remove),
        8 => (0..KEYS, 0..6_u8).prop_map(|(name, number)| HistoryStep::Atomic(name, number)),
        8 => (0..KEYS).prop_map(HistoryStep::PublishGray),
        4 => (0..KEYS).prop_map(HistoryStep::RemoveGray),
        1 => (0..KEYS, any::<bool>()).prop_map(|(name, is_gray)| HistoryStep::Burst(name, is_gray)),
        4 => (0..20_u64, 1..20_u32).prop_map(|(ticks, limit)| HistoryStep::TrimByAge { ticks, limit }),
        5 => (1..5_u32, 1..20_u32)
            .prop_map(|(versions, limit)| HistoryStep::TrimByVersions { versions, limit }),
        5 => (30..100_u64).prop_map(HistoryStep::TrimBySize),
        5 => (0..KEYS, 1..5_usize).prop_map(|(name, count)| HistoryStep::Evict(name, count)),
        4 => Just(HistoryStep::Upgrade),
        2 => Just(HistoryStep::Reload),
    ];
    prop::collection::vec(step, 1..40)
}

fn perform(recorded: &mut RecordedStore, step: &HistoryStep) {
    let source = WriteSource::default;
    match *step {
        HistoryStep::Publish(name, number) => drop(recorded.publish(name, number)),
        HistoryStep::Remove(name) => drop(recorded.remove(name)),
        HistoryStep::Atomic(name, number) => {
            let publish =
                |name| ChangeItem::Publish(version(number).into_publish(key(name), source()));
            let remove = ChangeItem::Remove(Remove::new(key((name + 2) % KEYS), source()));
            recorded.apply(Command::Changes(vec![
                publish(name),
                remove,
                publish((name + 1) % KEYS),
            ]));
        }
        HistoryStep::PublishGray(name) => drop(recorded.publish_gray(name)),
        HistoryStep::RemoveGray(name) => {
            let remove = RemoveGray { key: key(name), name: "tag_t".to_owned(), source: source() };
            recorded.apply(Command::RemoveGray(remove));
        }
        HistoryStep::Burst(name, is_gray) => {
            for number in 0..101 {
                if is_gray {
                    recorded.publish_gray(name)
                } else {
                    recorded.publish(name, number)
                };
            }
        }
        HistoryStep::TrimByAge { ticks, limit } => {
            recorded.trim(recorded.now.saturating_sub(ticks * TICK_MS), 0, limit);
        }
        HistoryStep::TrimByVersions { versions, limit } => drop(recorded.trim(0, versions, limit)),
        HistoryStep::TrimBySize(percent) => {
            let state = recorded.store.snapshot();
            let target = state.history_bytes() * percent / 100;
            recorded.evict(state.select_history_evictions(HistoryMeasure::Stored, target));
        }
        HistoryStep::Evict(name, count) => {
            let state = recorded.store.snapshot();
            recorded.evict(
                state.config_history(&key(name)).rev().take(count).map(|it| it.id).collect(),
            );
        }
        HistoryStep::Upgrade => {
            let current = recorded.store.feature_level();
            let level = [8, 9].into_iter().find(|level| *level > current).unwrap_or(11);
            recorded.apply(Command::RaiseLevel { level });
        }
        HistoryStep::Reload => {
            let state = recorded.store.snapshot();
            let mut builder = StateBuilder::default();
            state.rows().for_each(|row| builder.row(row.unwrap()).unwrap());
            recorded.store = Store::new(builder.finish(&state.header_record()).unwrap());
            assert_eq!(recorded.store.snapshot().hash(), state.hash());
        }
    }
}

/// Feature level 2 records no history, level 8 no floor, and level 9 one floor for all namespaces.
#[test]
fn restore_matches_model_or_reports_unknown_for_random_histories() {
    let config = ProptestConfig { cases: 600, failure_persistence: None, ..Default::default() };
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let scopes = prop::option::of(prop::sample::select(NAMESPACES.to_vec()));
    let inputs = (prop::sample::select(vec![2, 8, 9, 9, 11, 11]), scopes, steps());
    let result = TestRunner::new_with_rng(config, rng).run(&inputs, |(level, namespace, steps)| {
        let mut recorded = RecordedStore::at_level(level);
        let mut targets = vec![Revision(1)];
        for step in &steps {
            perform(&mut recorded, step);
            targets.push(recorded.store.revision());
        }
        let state = recorded.store.snapshot();
        let has_lost_nothing = level > 2 && state.history_floor().id == 0 && {
            let newest = state.all_history().next_back();
            newest.map_or(0, |entry| entry.id) == state.history_count() as u64
        };
        for revision in targets {
            let time = LogTime(revision.0 * TICK_MS + TICK_MS / 2).min(LogTime(recorded.now));
            for target in [RestoreTarget::Revision(revision), RestoreTarget::Time(time)] {
                let plan = match recorded.plan_in(namespace, target) {
                    Err(InvalidTarget::BeforeHistory { .. }) if level < 9 || !has_lost_nothing => {
                        continue;
                    }
                    planned => planned.unwrap(),
                };
                let restored = recorded.restored(&plan);
                let model = &recorded.states[&revision];
                let is_complete = plan.revision >= plan.complete_from;
                let is_exact = is_complete && plan.unknown.is_empty();
                prop_assert!(
                    is_exact || level < 9 || !has_lost_nothing,
                    "{:?}: {:?}",
                    target,
                    plan
                );
                let is_selected = |key: &GroupKey| namespace.is_none_or(|id| id == key.namespace());
                for key in (0..KEYS).map(key).filter(is_selected) {
                    let is_reported = plan.unknown.iter().any(|(unknown, _)| *unknown == key)
                        || !is_complete
                            && !restored.contains_key(&key)
                            && state.config(&key).is_none();
                    let is_right = restored.get(&key) == model.get(&key);
                    prop_assert!(is_right || is_reported, "{} at {:?}: {:?}", key, target, plan);
                }
            }
        }
        Ok(())
    });
    result.unwrap();
}

#[test]
fn recreated_config_is_unknown_after_version_limit_was_lowered() {
    let mut recorded = RecordedStore::at_level(9);
    let target = recorded.publish(0, 0);
    recorded.remove(0);
    recorded.publish(0, 2);
    recorded.trim(0, 1, 100);
    recorded.trim(0, 100, 100);
    assert_eq!(recorded.summary(target), "Unknown k0");
}

#[test]
fn recreated_config_is_unknown_after_eviction_and_other_namespace_is_exact() {
    for is_evicted_first in [true, false] {
        let mut recorded = RecordedStore::at_level(11);
        let target = recorded.publish(2, 0);
        recorded.publish(0, 0);
        recorded.remove(2);
        recorded.publish(1, 0);
        if is_evicted_first {
            recorded.evict(vec![1, 3]);
        }
        recorded.publish(2, 2);
        recorded.evict(vec![1, 3]);
        assert_eq!(recorded.summary(target), "Remove k0, Remove k1, Unknown k2");
        let plans =
            NAMESPACES.map(|id| recorded.plan_in(Some(id), RestoreTarget::Revision(target)));
        assert_eq!(plans.map(|it| it.unwrap().complete_from <= target), [true, !is_evicted_first]);
    }
}

#[test]
fn deleted_config_is_unknown_after_gray_entries_displaced_its_own() {
    let mut recorded = RecordedStore::at_level(9);
    let target = recorded.publish(0, 0);
    recorded.remove(0);
    perform(&mut recorded, &HistoryStep::Burst(0, true));
    assert_eq!(recorded.summary(target), "Unknown k0");
}

#[test]
fn busy_config_does_not_make_others_unknown() {
    let mut recorded = RecordedStore::at_level(9);
    recorded.publish(0, 0);
    recorded.publish(1, 0);
    let target = recorded.publish(2, 0);
    recorded.publish(3, 0);
    recorded.publish(1, 0);
    recorded.remove(2);
    perform(&mut recorded, &HistoryStep::Burst(0, false));
    assert_eq!(recorded.summary(target), "Create k2, Remove k3, Unknown k0");
}

#[test]
fn time_resolves_after_all_earlier_history_has_expired() {
    let mut recorded = RecordedStore::at_level(9);
    let created = recorded.publish(0, 0);
    recorded.trim(u64::MAX, 0, 100);
    let time = LogTime(recorded.now);
    recorded.remove(0);
    let plan = recorded.plan(RestoreTarget::Time(time)).unwrap();
    assert_eq!((plan.revision, plan.complete_from), (created, created));
    assert_eq!(recorded.restored(&plan), recorded.states[&created]);
    let early = recorded.plan(RestoreTarget::Time(LogTime(TICK_MS)));
    assert!(matches!(early, Err(InvalidTarget::BeforeHistory { .. })), "{early:?}");
    let late = recorded.plan(RestoreTarget::Time(LogTime(recorded.now + 1)));
    assert!(matches!(late, Err(InvalidTarget::FutureTime { .. })), "{late:?}");
}

#[test]
fn time_is_rejected_if_clock_was_set_back_across_it() {
    let mut recorded = RecordedStore::at_level(9);
    let first = recorded.publish(0, 0);
    let time = LogTime(recorded.now + 1);
    recorded.publish(0, 2);
    recorded.now -= 2 * TICK_MS;
    let last = recorded.publish(0, 4);
    recorded.now += 5 * TICK_MS;
    let error = recorded.plan(RestoreTarget::Time(time)).unwrap_err();
    assert_eq!(error, InvalidTarget::AmbiguousTime { first, last });
}

#[test]
fn revision_is_rejected_if_cluster_restore_skipped_it() {
    let mut recorded = RecordedStore::at_level(9);
    let last = recorded.publish(0, 0);
    let restarted = recorded.apply_at(Revision(1_800_000_000_000_000), Command::Checkpoint);
    recorded.remove(0);
    let target = Revision(last.0 + 50);
    let error = recorded.plan(RestoreTarget::Revision(target)).unwrap_err();
    assert_eq!(error, InvalidTarget::LostInClusterRestore { target, last });
    assert_eq!([last, restarted].map(|it| recorded.summary(it)), ["Create k0", "Create k0"]);
}
