//! Keeps the history within its size limits, and raises the alarms about them.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::command::Command;
use quorate_core::failpoint;
use quorate_core::model::history;
use quorate_core::store::{HistoryEntry, HistoryMeasure, State};
use tokio::time::Instant;

use super::{HistoryTrimmer, TRIM_BATCH};
use crate::blocking::spawn_blocking;
use crate::node::alarms::{Alarm, AlarmKind};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An eviction frees this fraction of the limit, because its selection scans the whole history.
const SLACK_DIVISOR: u64 = 16;
/// Maximum number of entries that one command evicts.
const EVICTION_BATCH: usize = 10_000;
/// Writes that use up the slack within this time replace the whole history within the three days
/// for which a rollout can be reverted. Slower evictions are normal in a busy cluster.
const RAPID_GROWTH_MS: u64 = 72 * 3_600_000 / SLACK_DIVISOR;
/// Time for which the alarm lasts after an eviction.
const ALARM_TIME: Duration = Duration::from_mins(15);
const GROWTH_ALARM: AlarmKind = AlarmKind::Capacity("history");
const MEMORY_ALARM: AlarmKind = AlarmKind::Capacity("history index");

/// The limit on the memory of the history index. A lower memory limit, which may be a mistake, stops
/// the history's growth but does not shrink it.
#[derive(Debug, Default)]
struct IndexLimit {
    /// The limit that the voters' memory allows, or `None` before the first check.
    allowed: Option<u64>,
    /// The size that the index had when `allowed` fell below it, or else 0.
    held: u64,
}

impl IndexLimit {
    /// Returns the size above which entries are evicted.
    fn update(&mut self, allowed: u64, size: u64) -> u64 {
        let is_lowered = self.allowed.replace(allowed).is_none_or(|before| allowed < before);
        if size <= allowed {
            self.held = 0;
        } else if is_lowered {
            self.held = size;
        }
        // An eviction from this size ends at `held`.
        allowed.max(self.held + self.held / (SLACK_DIVISOR - 1))
    }
}

impl HistoryTrimmer {
    pub(super) async fn trim_by_size(&self) {
        let mut index_limit = IndexLimit::default();
        let mut alarm_ends = Instant::now();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if Instant::now() >= alarm_ends {
                self.alarms.set(GROWTH_ALARM, None, Duration::ZERO);
            }
            // A node that is still replaying its log does not know the size of the history.
            if !self.readiness.has_caught_up() || !self.readiness.is_ready() {
                continue;
            }
            let limits = [
                (HistoryMeasure::Stored, failpoint::bound("history-bytes", history::MAX_BYTES)),
                (HistoryMeasure::Memory, self.check_memory(&mut index_limit)),
            ];
            for (measure, limit) in limits {
                if let Some(alarm) = self.enforce(measure, limit).await {
                    self.alarms.set(GROWTH_ALARM, Some(alarm), Duration::ZERO);
                    alarm_ends = Instant::now() + ALARM_TIME;
                }
            }
        }
    }

    /// Returns the limit of the index, and reports a voter that has too little memory for it. The
    /// median voter sets the limit, so that a minority cannot cause a deletion.
    fn check_memory(&self, index_limit: &mut IndexLimit) -> u64 {
        let reports = self.peers.local.quota.report();
        let limit_of = |id| {
            reports.iter().find(|it| it.node_id == id).map_or(u64::MAX, |it| it.history_index_bytes)
        };
        let voters = self.peers.members().into_iter().filter(|it| it.is_voter);
        let mut voters: Vec<_> = voters.map(|it| (limit_of(it.id), it.member.peer)).collect();
        voters.sort_unstable();
        let allowed = voters.get(voters.len() / 2).map_or(u64::MAX, |(bytes, _)| *bytes);
        let size = self.replica.store.with_state(|it| it.history_size(HistoryMeasure::Memory));
        let limit = index_limit.update(allowed, size);
        // The margin covers machines of one type that report slightly different amounts of memory.
        let needed = size.min(limit) - size.min(limit) / SLACK_DIVISOR;
        let alarm = voters.first().filter(|(bytes, _)| *bytes < needed).map(|(bytes, voter)| {
            let size = size >> 20;
            let bytes = bytes >> 20;
            Alarm::new(
                format!(
                    "the history index uses {size} MiB, but the memory limit of voter {voter} \
                     allows only {bytes} MiB, so that voter can run out of memory"
                ),
                "raise its memory limit, or lower history_keep or history_versions",
            )
        });
        self.alarms.set(MEMORY_ALARM, alarm, Duration::ZERO);
        limit
    }

    /// Removes entries if this node leads and the history exceeds the limit. Returns an alarm if
    /// rapid growth was the cause.
    async fn enforce(&self, measure: HistoryMeasure, limit: u64) -> Option<Alarm> {
        let store = &self.replica.store;
        if !self.leadership.is_leader() || store.with_state(|it| it.history_size(measure)) <= limit
        {
            return None;
        }
        if !store.with_state(State::has_namespace_floors) {
            while let Some(trim) =
                store.with_state(|it| it.history_excess(measure, limit, TRIM_BATCH))
                && self.leadership.is_leader()
                && self.trim_once(trim).await
            {}
            return None;
        }
        let state = store.snapshot();
        let plan = spawn_blocking(move || plan_eviction(&state, measure, limit));
        let (ids, alarm) = plan.await.ok()??;
        for batch in ids.chunks(EVICTION_BATCH) {
            if self.remove(Command::EvictHistory(batch.to_vec())).await.is_none() {
                break;
            }
        }
        alarm
    }
}

/// Returns the IDs to evict, and an alarm if the history grows rapidly. Blocking.
fn plan_eviction(
    state: &State,
    measure: HistoryMeasure,
    limit: u64,
) -> Option<(Vec<u64>, Option<Alarm>)> {
    let slack = limit / SLACK_DIVISOR;
    let ids = state.select_history_evictions(measure, limit - slack);
    let evicted = ids.iter().filter_map(|id| state.history(*id)).map(AsRef::as_ref);
    let largest = main_namespace(evicted, measure)?;
    // The largest namespace may be a healthy one, so the newest entries identify the cause.
    let mut bytes = 0;
    let mut since = 0;
    let newest = state.all_history().rev().map(AsRef::as_ref).take_while(|entry| {
        let is_needed = bytes < slack;
        if is_needed {
            bytes += measure.of(entry);
            since = entry.time.0;
        }
        is_needed
    });
    let growing = main_namespace(newest, measure)?;
    tracing::info!(entries = ids.len(), largest, growing, "history is full, evicting entries");
    let alarm = (state.header().time.0.saturating_sub(since) < RAPID_GROWTH_MS).then(|| {
        Alarm::new(
            format!(
                "the history is full and grows rapidly, mostly in namespace {growing:?}. Entries \
                 younger than history_keep are being deleted, mostly in namespace {largest:?}"
            ),
            "stop the application that keeps publishing",
        )
    });
    Some((ids, alarm))
}

/// Returns the namespace with the largest share of the entries.
fn main_namespace<'a>(
    entries: impl Iterator<Item = &'a HistoryEntry>,
    measure: HistoryMeasure,
) -> Option<&'a str> {
    let mut sizes = BTreeMap::new();
    for entry in entries {
        *sizes.entry(entry.key.namespace()).or_insert(0) += measure.of(entry);
    }
    sizes.into_iter().max_by_key(|(_, bytes)| *bytes).map(|(namespace, _)| namespace)
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{
        Cause, ConfigMetadata, Presence, Proposal, ProposalId, Publish, WriteSource,
    };
    use quorate_core::content::{ContentType, Md5};
    use quorate_core::key::GroupKey;
    use quorate_core::time::{Revision, Timestamp};

    use super::*;

    #[test]
    fn lower_limit_stops_growth_without_shrinking() {
        let mut limit = IndexLimit::default();
        assert_eq!(limit.update(2000, 100), 2000);
        assert_eq!(limit.update(2000, 2500), 2000, "growth does not raise the limit");
        assert_eq!([1500, 1700, 1500].map(|size| limit.update(500, size)), [1600; 3]);
        assert_eq!([400, 900].map(|size| limit.update(500, size)), [500; 2]);
        assert_eq!(IndexLimit::default().update(500, 1500), 1600, "after a restart");
    }

    #[test]
    fn alarm_names_growing_namespace_unless_growth_is_slow() {
        let alarm = |interval_ms: u64| {
            let mut state = State::default().dry_run(&Command::RaiseLevel { level: 11 }).1;
            for number in 2..100 {
                let command = Command::Publish(Publish {
                    key: GroupKey::parse(if number < 80 { "pay" } else { "shop" }, "G", "a")
                        .unwrap(),
                    content: "x".into(),
                    md5: Md5::compute(b"x"),
                    content_type: ContentType::Text,
                    metadata: ConfigMetadata::default(),
                    source: WriteSource::default(),
                    expected: None,
                    presence: Presence::Any,
                    cause: Cause::Publish,
                });
                let id = ProposalId::default();
                let time = Timestamp::at(number * interval_ms);
                state.apply(Revision(number), &Proposal { id, time, command });
            }
            plan_eviction(&state, HistoryMeasure::Stored, state.history_bytes() - 1).unwrap().1
        };
        let condition = alarm(60_000).unwrap().condition;
        assert!(condition.contains(r#"rapidly, mostly in namespace "shop""#), "{condition}");
        assert!(condition.contains(r#"deleted, mostly in namespace "pay""#), "{condition}");
        assert_eq!(alarm(3_600_000), None);
    }
}
