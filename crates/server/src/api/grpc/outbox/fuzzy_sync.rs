//! The pending pushes of one fuzzy watch on one connection. First, batches report the difference
//! between the client's known keys and the current matches. Then single pushes report added and
//! deleted keys.
//!
//! Only one push is in flight at a time, so a slow reader has each key queued once, however often
//! it is written.

use std::collections::{BTreeSet, VecDeque};

use tokio::time::Instant;

use super::topic::{Module, Topic};
use super::{ACK_TIMEOUT, MAX_ATTEMPTS, RETRY_STEP};
use crate::api::grpc::payload::JsonObject;

/// Maximum number of keys that are reported to a client for one pattern. Nacos's setting is
/// `nacos.config.fuzzy.watch.max.pattern.match.config.count`.
pub(crate) const MAX_MATCHES: usize = 500;
/// Maximum number of written keys queued for one watch. Beyond it, all keys that match the pattern
/// are compared with the client's keys instead.
const MAX_WRITTEN: usize = 4 * MAX_MATCHES;

/// A key, and whether it was deleted.
type TopicChange = (Topic, bool);

#[derive(Debug, Clone, PartialEq, Eq)]
enum FuzzyPush {
    Batch {
        keys: Vec<TopicChange>,
        total: usize,
        current: usize,
    },
    /// Reports that all batches of the initial sync have been acknowledged.
    Finished,
    Change(TopicChange),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SyncStage {
    /// The current push is ready to send, or there is none.
    Ready,
    Sent {
        id: u64,
        at: Instant,
    },
    /// The current push was not acknowledged and is waiting for a retry.
    Waiting {
        until: Instant,
    },
}

/// The state of one fuzzy watch: the keys that the client knows, and the pushes that it still
/// needs.
#[derive(Debug)]
pub(crate) struct FuzzySync {
    module: Module,
    /// The keys that the client knows, because it reported or acknowledged them.
    known: BTreeSet<Topic>,
    is_first: bool,
    batches: VecDeque<FuzzyPush>,
    /// Written keys that have yet to be compared with `known`.
    written: BTreeSet<Topic>,
    in_flight: Option<FuzzyPush>,
    stage: SyncStage,
    attempts: u32,
}

impl FuzzySync {
    /// Creates the state for a client that knows the keys in `known`.
    pub(crate) const fn new(module: Module, known: BTreeSet<Topic>, is_first: bool) -> Self {
        Self {
            module,
            known,
            is_first,
            batches: VecDeque::new(),
            written: BTreeSet::new(),
            in_flight: None,
            stage: SyncStage::Ready,
            attempts: 0,
        }
    }

    /// Queues the difference between the client's keys and `matches` as batches.
    pub(crate) fn compare(&mut self, matches: &BTreeSet<Topic>, exists: impl Fn(&Topic) -> bool) {
        // If `matches` was cut off at `MAX_MATCHES`, a key missing from it may still exist. Check
        // that before reporting the key as deleted.
        let are_all = matches.len() < MAX_MATCHES;
        let deleted = self.known.difference(matches).filter(|key| are_all || !exists(key));
        let deleted: Vec<TopicChange> = deleted.map(|key| (key.clone(), true)).collect();
        let capacity = (MAX_MATCHES + deleted.len()).saturating_sub(self.known.len());
        let new = matches.difference(&self.known).take(capacity);
        let mut all: Vec<TopicChange> = new.map(|key| (key.clone(), false)).collect();
        all.extend(deleted);
        let batch = self.module.batch();
        let total = all.len().div_ceil(batch);
        let numbered = (1..).zip(all.chunks(batch));
        self.batches = numbered
            .map(|(current, keys)| FuzzyPush::Batch { keys: keys.to_vec(), total, current })
            .collect();
        if self.is_first {
            self.batches.push_back(FuzzyPush::Finished);
        }
    }

    /// Replaces [`Self::compare`] on a node that may be behind. Unless the client knows no key, the
    /// difference is queued as written keys, which are looked up again when the node is current.
    pub(crate) fn compare_later(&mut self, matches: &BTreeSet<Topic>) {
        let reported = if self.known.is_empty() { matches } else { &self.known }.clone();
        self.written.extend(matches.symmetric_difference(&reported).cloned());
        self.compare(&reported, |_| true);
    }

    /// Returns whether the next push needs no lookup of a written key.
    pub(crate) fn has_prepared_push(&self) -> bool {
        self.in_flight.is_some() || !self.batches.is_empty()
    }

    /// Returns the keys that the client will know after all queued and in-flight pushes.
    fn expected(&self) -> BTreeSet<Topic> {
        let mut expected = self.known.clone();
        for push in self.in_flight.iter().chain(&self.batches) {
            apply_changes(&mut expected, push.keys());
        }
        expected
    }

    /// Returns the keys that the sent but unacknowledged push adds. If the client watches the
    /// pattern again, they count as known to it, even if its request does not list them.
    pub(crate) fn in_flight(&self) -> impl Iterator<Item = &Topic> {
        let sent = self.in_flight.as_ref().filter(|_| self.sent().is_some());
        let keys = sent.map_or(&[][..], FuzzyPush::keys);
        keys.iter().filter(|(_, is_deleted)| !is_deleted).map(|(key, _)| key)
    }

    /// Queues a matching key that was written or deleted. Returns false if so many are queued that
    /// a full comparison is needed ([`Self::replace_written`]).
    pub(crate) fn written(&mut self, key: &Topic) -> bool {
        self.written.insert(key.clone());
        self.written.len() <= MAX_WRITTEN
    }

    /// Replaces the queued keys with those that differ between `matches`, the keys that match now,
    /// and the keys that the client will know. Use it when any key may have changed.
    pub(crate) fn replace_written(&mut self, matches: &BTreeSet<Topic>) {
        self.written = matches.symmetric_difference(&self.expected()).cloned().collect();
    }

    /// Returns the ID, type and fields of the next push, if one is due.
    pub(crate) fn next(
        &mut self,
        pattern: &str,
        now: Instant,
        exists: &dyn Fn(&Topic) -> bool,
        id: &mut dyn FnMut() -> u64,
    ) -> Option<(u64, &'static str, JsonObject)> {
        if self.stage != SyncStage::Ready {
            return None;
        }
        if self.in_flight.is_none() {
            self.in_flight = self.batches.pop_front().or_else(|| self.next_change(exists));
        }
        let push = self.in_flight.as_ref()?;
        let id = id();
        self.stage = SyncStage::Sent { id, at: now };
        let object = JsonObject::request(Some(id));
        let object = match self.module {
            Module::Config => push.render_config(object, pattern, self.is_first),
            Module::Naming => push.render_naming(object, pattern, self.is_first),
        };
        Some((id, push.kind(self.module), object.text("module", self.module.name())))
    }

    fn next_change(&mut self, exists: &dyn Fn(&Topic) -> bool) -> Option<FuzzyPush> {
        while let Some(key) = self.written.pop_first() {
            match (exists(&key), self.known.contains(&key)) {
                (true, false) if self.known.len() < MAX_MATCHES => {
                    return Some(FuzzyPush::Change((key, false)));
                }
                (false, true) => return Some(FuzzyPush::Change((key, true))),
                (true, false | true) | (false, false) => {}
            }
        }
        None
    }

    /// Handles the acknowledgment or rejection of the in-flight push. Returns true if the next push
    /// can be sent.
    pub(crate) fn acknowledged(&mut self, is_success: bool, now: Instant) -> bool {
        if !is_success {
            self.schedule_retry(now);
            return false;
        }
        self.stage = SyncStage::Ready;
        self.attempts = 0;
        if let Some(push) = self.in_flight.take() {
            apply_changes(&mut self.known, push.keys());
        }
        true
    }

    fn schedule_retry(&mut self, now: Instant) {
        self.attempts += 1;
        self.stage = SyncStage::Waiting { until: now + RETRY_STEP * self.attempts };
    }

    /// Handles timeouts. Returns the ID of a push that timed out, and whether a push is due.
    pub(crate) fn check_timeouts(&mut self, now: Instant) -> (Option<u64>, bool) {
        match self.stage {
            SyncStage::Sent { id, at } if now >= at + ACK_TIMEOUT => {
                self.schedule_retry(now);
                (Some(id), false)
            }
            SyncStage::Waiting { until } if now >= until => {
                self.stage = SyncStage::Ready;
                (None, true)
            }
            SyncStage::Ready => (None, !self.written.is_empty()),
            SyncStage::Sent { .. } | SyncStage::Waiting { .. } => (None, false),
        }
    }

    /// Returns whether the retries are exhausted.
    pub(crate) const fn is_exhausted(&self) -> bool {
        self.attempts >= MAX_ATTEMPTS
    }

    /// Returns the ID of the in-flight push.
    pub(crate) const fn sent(&self) -> Option<u64> {
        match self.stage {
            SyncStage::Sent { id, .. } => Some(id),
            SyncStage::Ready | SyncStage::Waiting { .. } => None,
        }
    }
}

/// Adds the reported keys to `known`, and removes those reported as deleted.
fn apply_changes(known: &mut BTreeSet<Topic>, reported: &[TopicChange]) {
    for (key, is_deleted) in reported {
        if *is_deleted {
            known.remove(key);
        } else {
            known.insert(key.clone());
        }
    }
}

impl FuzzyPush {
    fn keys(&self) -> &[TopicChange] {
        match self {
            Self::Batch { keys, .. } => keys,
            Self::Change(known) => std::slice::from_ref(known),
            Self::Finished => &[],
        }
    }

    const fn kind(&self, module: Module) -> &'static str {
        match (self, module) {
            (Self::Change(_), Module::Config) => "ConfigFuzzyWatchChangeNotifyRequest",
            (Self::Change(_), Module::Naming) => "NamingFuzzyWatchChangeNotifyRequest",
            (Self::Batch { .. } | Self::Finished, Module::Config) => "ConfigFuzzyWatchSyncRequest",
            (Self::Batch { .. } | Self::Finished, Module::Naming) => "NamingFuzzyWatchSyncRequest",
        }
    }

    const fn sync_type(&self, is_first: bool) -> &'static str {
        match self {
            Self::Finished => "FINISH_FUZZY_WATCH_INIT_NOTIFY",
            Self::Batch { .. } | Self::Change(_) if is_first => "FUZZY_WATCH_INIT_NOTIFY",
            Self::Batch { .. } | Self::Change(_) => "FUZZY_WATCH_DIFF_SYNC_NOTIFY",
        }
    }

    fn batch(
        &self,
        object: JsonObject,
        pattern: &str,
        one: impl Fn(&TopicChange) -> JsonObject,
    ) -> JsonObject {
        let (contexts, total, current) = match self {
            Self::Batch { keys, total, current } => (keys.as_slice(), *total, *current),
            Self::Finished | Self::Change(_) => (&[][..], 0, 0),
        };
        let number = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        object
            .text("groupKeyPattern", pattern)
            .list("contexts", contexts.iter().map(one))
            .number("totalBatch", number(total))
            .number("currentBatch", number(current))
    }

    fn render_config(&self, object: JsonObject, pattern: &str, is_first: bool) -> JsonObject {
        if let Self::Change((key, is_deleted)) = self {
            let change = if *is_deleted { "DELETE_CONFIG" } else { "CONFIG_CHANGED" };
            return object.text("groupKey", &key.text()).text("changeType", change);
        }
        let one = |(key, is_deleted): &TopicChange| {
            let change = if *is_deleted { "DELETE_CONFIG" } else { "ADD_CONFIG" };
            JsonObject::new().text("groupKey", &key.text()).text("changedType", change)
        };
        self.batch(object, pattern, one).text("syncType", self.sync_type(is_first))
    }

    fn render_naming(&self, object: JsonObject, pattern: &str, is_first: bool) -> JsonObject {
        let one = |object: JsonObject, (key, is_deleted): &TopicChange| {
            let change = if *is_deleted { "DELETE_SERVICE" } else { "ADD_SERVICE" };
            object.text("serviceKey", &key.text()).text("changedType", change)
        };
        if let Self::Change(known) = self {
            return one(object.text("syncType", "FUZZY_WATCH_RESOURCE_CHANGED"), known);
        }
        let object = object.text("syncType", self.sync_type(is_first));
        self.batch(object, pattern, |known| one(JsonObject::new(), known))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use quorate_core::key::{DataId, Group, GroupKey, NamespaceId};
    use quorate_core::naming::ServiceKey;

    use super::*;

    fn key(number: usize) -> Topic {
        let data_id = DataId::parse(&format!("d{number:03}")).unwrap();
        let group = Group::parse("G").unwrap();
        Topic::Config(GroupKey::new(&NamespaceId::public(), &group, &data_id))
    }

    fn keys(numbers: std::ops::Range<usize>) -> BTreeSet<Topic> {
        numbers.map(key).collect()
    }

    /// Sends and acknowledges the next push, and returns its text.
    fn next_push(sync: &mut FuzzySync, existing: &BTreeSet<Topic>) -> Option<String> {
        let now = Instant::now();
        let (_, kind, object) = sync.next("p", now, &|key| existing.contains(key), &mut || 7)?;
        assert_eq!(sync.next("p", now, &|_| true, &mut || 8).map(|it| it.0), None);
        assert!(sync.acknowledged(true, now));
        let text = String::from_utf8(object.finish().to_vec()).unwrap();
        Some(format!("{kind} {text}"))
    }

    #[test]
    fn initial_diff_is_batched_before_single_changes() {
        let mut existing = keys(1..41);
        let mut sync = FuzzySync::new(Module::Config, keys(0..2), true);
        sync.compare(&existing, |_| false);
        let first = next_push(&mut sync, &existing).unwrap();
        let start = "ConfigFuzzyWatchSyncRequest {\"headers\":{},\"requestId\":\"7\",\
            \"groupKeyPattern\":\"p\",\"contexts\":[{\"groupKey\":\"d002+G+public\",\
            \"changedType\":\"ADD_CONFIG\"},";
        assert!(first.starts_with(start), "{first}");
        let end = "\"totalBatch\":2,\"currentBatch\":1,\
            \"syncType\":\"FUZZY_WATCH_INIT_NOTIFY\",\"module\":\"config\"}";
        assert!(first.ends_with(end), "{first}");
        let second = next_push(&mut sync, &existing).unwrap();
        assert!(
            second.contains("{\"groupKey\":\"d000+G+public\",\"changedType\":\"DELETE_CONFIG\"}")
        );
        let finish = next_push(&mut sync, &existing).unwrap();
        assert!(finish.contains(
            "\"contexts\":[],\"totalBatch\":0,\"currentBatch\":0,\
            \"syncType\":\"FINISH_FUZZY_WATCH_INIT_NOTIFY\""
        ));
        assert_eq!(next_push(&mut sync, &existing), None);
        // No push is sent for a known key that still exists, or for an unknown key that does not.
        existing.remove(&key(5));
        existing.insert(key(50));
        for number in [1, 5, 50, 51] {
            assert!(sync.written(&key(number)));
        }
        let left = next_push(&mut sync, &existing).unwrap();
        assert!(left.ends_with(
            "\"groupKey\":\"d005+G+public\",\"changeType\":\"DELETE_CONFIG\",\"module\":\"config\"}"
        ));
        assert!(
            next_push(&mut sync, &existing)
                .unwrap()
                .contains("d050+G+public\",\"changeType\":\"CONFIG_CHANGED")
        );
        assert_eq!(next_push(&mut sync, &existing), None);
        sync.replace_written(&keys(1..40));
        let mut count = 0;
        while next_push(&mut sync, &keys(1..40)).is_some() {
            count += 1;
        }
        assert_eq!(count, 3, "5 was added, 40 and 50 were deleted");
    }

    #[test]
    fn retries_and_queued_keys_are_bounded() {
        let mut sync = FuzzySync::new(Module::Config, BTreeSet::new(), false);
        sync.compare(&keys(0..1), |_| false);
        let mut now = Instant::now();
        let ids = Cell::new(0);
        let mut sent = 0;
        while !sync.is_exhausted() {
            let mut id = || ids.replace(ids.get() + 1);
            sent += usize::from(sync.next("p", now, &|_| true, &mut id).is_some());
            now += Duration::from_secs(1);
            sync.check_timeouts(now);
        }
        assert_eq!(sent, 50);
        assert!((0..MAX_WRITTEN).all(|number| sync.written(&key(number))));
        assert!(!sync.written(&key(MAX_WRITTEN)));
    }

    #[test]
    fn full_comparison_accounts_for_in_flight_push() {
        let mut sync = FuzzySync::new(Module::Config, BTreeSet::new(), false);
        sync.compare(&keys(0..30), |_| false);
        let now = Instant::now();
        assert!(sync.next("p", now, &|_| true, &mut || 1).is_some());
        assert_eq!(sync.in_flight().count(), 20);
        // All keys are deleted, and one new key is added.
        let existing = keys(40..41);
        sync.replace_written(&existing);
        assert!(sync.acknowledged(true, now));
        let mut notice = Vec::new();
        while let Some(text) = next_push(&mut sync, &existing) {
            notice.push(text);
        }
        let count = |what: &str| notice.iter().filter(|text| text.contains(what)).count();
        // The 32 pushes are the second batch of the initial sync, 30 deletions and one addition.
        assert_eq!((notice.len(), count("DELETE_CONFIG"), count("CONFIG_CHANGED")), (32, 30, 1));
        assert_eq!(sync.known, existing);
    }

    #[test]
    fn known_keys_stay_within_match_limit() {
        let all = keys(0..MAX_MATCHES + 1);
        let mut sync = FuzzySync::new(Module::Config, keys(0..MAX_MATCHES), false);
        assert!(sync.written(&key(MAX_MATCHES)));
        assert_eq!(next_push(&mut sync, &all), None, "one too many");
        let fewer: BTreeSet<_> = all.iter().skip(1).cloned().collect();
        assert!(sync.written(&key(0)) && sync.written(&key(MAX_MATCHES)));
        assert!(next_push(&mut sync, &fewer).unwrap().contains("DELETE_CONFIG"));
        assert!(next_push(&mut sync, &fewer).unwrap().contains("CONFIG_CHANGED"));
        // A client that reconnects with a different subset of the keys also gets at most
        // `MAX_MATCHES`.
        let mut sync = FuzzySync::new(Module::Config, keys(1..MAX_MATCHES), false);
        sync.compare(&keys(100..MAX_MATCHES + 100), |_| true);
        assert_eq!(next_push(&mut sync, &all).unwrap().matches("ADD_CONFIG").count(), 1);
        assert_eq!(next_push(&mut sync, &all), None);
        // At the match limit, each deleted key makes room for a new one.
        let mut sync = FuzzySync::new(Module::Config, keys(0..MAX_MATCHES), false);
        let existing = keys(10..MAX_MATCHES + 10);
        sync.compare(&existing, |key| existing.contains(key));
        let text = next_push(&mut sync, &existing).unwrap();
        let count = |what| text.matches(what).count();
        assert_eq!((count("ADD_CONFIG"), count("DELETE_CONFIG")), (10, 10));
    }

    #[test]
    fn naming_pushes_use_naming_fields() {
        let service = |name| Topic::Service(ServiceKey::new("public", "G", name).unwrap());
        let existing = BTreeSet::from([service("s")]);
        let mut sync = FuzzySync::new(Module::Naming, BTreeSet::new(), true);
        sync.compare(&existing, |_| false);
        assert_eq!(
            next_push(&mut sync, &existing).unwrap(),
            "NamingFuzzyWatchSyncRequest {\"headers\":{},\"requestId\":\"7\",\
             \"syncType\":\"FUZZY_WATCH_INIT_NOTIFY\",\"groupKeyPattern\":\"p\",\
             \"contexts\":[{\"serviceKey\":\"public@@G@@s\",\"changedType\":\"ADD_SERVICE\"}],\
             \"totalBatch\":1,\"currentBatch\":1,\"module\":\"naming\"}"
        );
        assert!(
            next_push(&mut sync, &existing).unwrap().contains("FINISH_FUZZY_WATCH_INIT_NOTIFY")
        );
        assert!(sync.written(&service("s")));
        assert_eq!(
            next_push(&mut sync, &BTreeSet::new()).unwrap(),
            "NamingFuzzyWatchChangeNotifyRequest {\"headers\":{},\"requestId\":\"7\",\
             \"syncType\":\"FUZZY_WATCH_RESOURCE_CHANGED\",\"serviceKey\":\"public@@G@@s\",\
             \"changedType\":\"DELETE_SERVICE\",\"module\":\"naming\"}"
        );
    }
}
