//! The pending pushes of one fuzzy watch on one connection. First, batches report the difference
//! between the client's known keys and the current matches. Then single pushes report added and
//! deleted keys.
//!
//! Only one push is in flight at a time, so a slow reader has each key queued once, however often
//! it is written.

use std::collections::{BTreeSet, VecDeque};

use tokio::time::Instant;

use super::topic::{Module, Topic};
use super::{MAX_TRIES, NOTICE_LIMIT, RETRY_STEP};
use crate::grpc::wire::Object;

/// Maximum number of matching keys per pattern
/// (`nacos.config.fuzzy.watch.max.pattern.match.config.count`).
pub(crate) const MATCHES: usize = 500;
/// Maximum number of queued written keys. Beyond it, the pattern gets a full comparison.
const MAX_WRITTEN: usize = 4 * MATCHES;

/// A key, and whether it was deleted.
type KeyNotice = (Topic, bool);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Push {
    Batch {
        keys: Vec<KeyNotice>,
        total: usize,
        current: usize,
    },
    /// Reports that all batches of the initial sync have been acknowledged.
    Finished,
    Change(KeyNotice),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MatchingStage {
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

/// The sync state of one fuzzy watch.
#[derive(Debug)]
pub(crate) struct Matching {
    module: Module,
    /// The keys that the client knows, because it reported or acknowledged them.
    told: BTreeSet<Topic>,
    is_first: bool,
    batches: VecDeque<Push>,
    /// Written keys that have yet to be compared with `told`.
    written: BTreeSet<Topic>,
    under_way: Option<Push>,
    stage: MatchingStage,
    tries: u32,
}

impl Matching {
    /// Creates the state for a client that knows the keys in `told`.
    pub(crate) const fn new(module: Module, told: BTreeSet<Topic>, is_first: bool) -> Self {
        Self {
            module,
            told,
            is_first,
            batches: VecDeque::new(),
            written: BTreeSet::new(),
            under_way: None,
            stage: MatchingStage::Ready,
            tries: 0,
        }
    }

    /// Queues the difference between the client's keys and `matches` as batches.
    pub(crate) fn compare(&mut self, matches: &BTreeSet<Topic>, exists: impl Fn(&Topic) -> bool) {
        // At the limit, `matches` may be incomplete, so check whether a missing key still exists.
        let are_all = matches.len() < MATCHES;
        let gone = self.told.difference(matches).filter(|key| are_all || !exists(key));
        let gone: Vec<KeyNotice> = gone.map(|key| (key.clone(), true)).collect();
        let room = (MATCHES + gone.len()).saturating_sub(self.told.len());
        let new = matches.difference(&self.told).take(room);
        let mut all: Vec<KeyNotice> = new.map(|key| (key.clone(), false)).collect();
        all.extend(gone);
        let batch = self.module.batch();
        let total = all.len().div_ceil(batch);
        let numbered = (1..).zip(all.chunks(batch));
        self.batches = numbered
            .map(|(current, keys)| Push::Batch { keys: keys.to_vec(), total, current })
            .collect();
        if self.is_first {
            self.batches.push_back(Push::Finished);
        }
    }

    /// Returns the keys that the client will know after all queued and in-flight pushes.
    fn expected(&self) -> BTreeSet<Topic> {
        let mut expected = self.told.clone();
        for push in self.under_way.iter().chain(&self.batches) {
            note(&mut expected, push.keys());
        }
        expected
    }

    /// Returns the keys that the in-flight push adds, regardless of what the client reported as
    /// known.
    pub(crate) fn under_way(&self) -> impl Iterator<Item = &Topic> {
        let sent = self.under_way.as_ref().filter(|_| self.sent().is_some());
        let keys = sent.map_or(&[][..], Push::keys);
        keys.iter().filter(|(_, is_gone)| !is_gone).map(|(key, _)| key)
    }

    /// Queues a matching key that was written or deleted. Returns false if so many are queued that
    /// a full comparison is needed ([`Self::written_any`]).
    pub(crate) fn written(&mut self, key: &Topic) -> bool {
        self.written.insert(key.clone());
        self.written.len() <= MAX_WRITTEN
    }

    /// Replaces the queued keys with the difference to `matches`, for when any key may have
    /// changed.
    pub(crate) fn written_any(&mut self, matches: &BTreeSet<Topic>) {
        self.written = matches.symmetric_difference(&self.expected()).cloned().collect();
    }

    /// Returns the ID, type and fields of the next push, if one is due.
    pub(crate) fn next(
        &mut self,
        pattern: &str,
        now: Instant,
        exists: &dyn Fn(&Topic) -> bool,
        id: &mut dyn FnMut() -> u64,
    ) -> Option<(u64, &'static str, Object)> {
        if self.stage != MatchingStage::Ready {
            return None;
        }
        if self.under_way.is_none() {
            self.under_way = self.batches.pop_front().or_else(|| self.next_change(exists));
        }
        let push = self.under_way.as_ref()?;
        let id = id();
        self.stage = MatchingStage::Sent { id, at: now };
        let object = Object::request(Some(id));
        let object = match self.module {
            Module::Config => push.of_configs(object, pattern, self.is_first),
            Module::Naming => push.of_services(object, pattern, self.is_first),
        };
        Some((id, push.kind(self.module), object.text("module", self.module.name())))
    }

    fn next_change(&mut self, exists: &dyn Fn(&Topic) -> bool) -> Option<Push> {
        while let Some(key) = self.written.pop_first() {
            match (exists(&key), self.told.contains(&key)) {
                (true, false) if self.told.len() < MATCHES => {
                    return Some(Push::Change((key, false)));
                }
                (false, true) => return Some(Push::Change((key, true))),
                (true, false | true) | (false, false) => {}
            }
        }
        None
    }

    /// Handles the acknowledgment or rejection of the in-flight push. Returns true if the next push
    /// can be sent.
    pub(crate) fn acknowledged(&mut self, is_success: bool, now: Instant) -> bool {
        if !is_success {
            self.lost(now);
            return false;
        }
        (self.stage, self.tries) = (MatchingStage::Ready, 0);
        if let Some(push) = self.under_way.take() {
            note(&mut self.told, push.keys());
        }
        true
    }

    fn lost(&mut self, now: Instant) {
        self.tries += 1;
        self.stage = MatchingStage::Waiting { until: now + RETRY_STEP * self.tries };
    }

    /// Handles timeouts. Returns the ID of a push that timed out, and whether a retry is due.
    pub(crate) fn look(&mut self, now: Instant) -> (Option<u64>, bool) {
        match self.stage {
            MatchingStage::Sent { id, at } if now >= at + NOTICE_LIMIT => {
                self.lost(now);
                (Some(id), false)
            }
            MatchingStage::Waiting { until } if now >= until => {
                self.stage = MatchingStage::Ready;
                (None, true)
            }
            MatchingStage::Ready | MatchingStage::Sent { .. } | MatchingStage::Waiting { .. } => {
                (None, false)
            }
        }
    }

    /// Returns whether the retries are exhausted.
    pub(crate) const fn is_hopeless(&self) -> bool {
        self.tries >= MAX_TRIES
    }

    /// Returns the ID of the in-flight push.
    pub(crate) const fn sent(&self) -> Option<u64> {
        match self.stage {
            MatchingStage::Sent { id, .. } => Some(id),
            MatchingStage::Ready | MatchingStage::Waiting { .. } => None,
        }
    }
}

/// Applies notifications to a set of known keys.
fn note(known: &mut BTreeSet<Topic>, told: &[KeyNotice]) {
    for (key, is_gone) in told {
        if *is_gone {
            known.remove(key);
        } else {
            known.insert(key.clone());
        }
    }
}

impl Push {
    fn keys(&self) -> &[KeyNotice] {
        match self {
            Self::Batch { keys, .. } => keys,
            Self::Change(told) => std::slice::from_ref(told),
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

    const fn round(&self, is_first: bool) -> &'static str {
        match self {
            Self::Finished => "FINISH_FUZZY_WATCH_INIT_NOTIFY",
            Self::Batch { .. } | Self::Change(_) if is_first => "FUZZY_WATCH_INIT_NOTIFY",
            Self::Batch { .. } | Self::Change(_) => "FUZZY_WATCH_DIFF_SYNC_NOTIFY",
        }
    }

    fn batch(&self, object: Object, pattern: &str, one: impl Fn(&KeyNotice) -> Object) -> Object {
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

    fn of_configs(&self, object: Object, pattern: &str, is_first: bool) -> Object {
        if let Self::Change((key, is_gone)) = self {
            let change = if *is_gone { "DELETE_CONFIG" } else { "CONFIG_CHANGED" };
            return object.text("groupKey", &key.text()).text("changeType", change);
        }
        let one = |(key, is_gone): &KeyNotice| {
            let change = if *is_gone { "DELETE_CONFIG" } else { "ADD_CONFIG" };
            Object::new().text("groupKey", &key.text()).text("changedType", change)
        };
        self.batch(object, pattern, one).text("syncType", self.round(is_first))
    }

    fn of_services(&self, object: Object, pattern: &str, is_first: bool) -> Object {
        let one = |object: Object, (key, is_gone): &KeyNotice| {
            let change = if *is_gone { "DELETE_SERVICE" } else { "ADD_SERVICE" };
            object.text("serviceKey", &key.text()).text("changedType", change)
        };
        if let Self::Change(told) = self {
            return one(object.text("syncType", "FUZZY_WATCH_RESOURCE_CHANGED"), told);
        }
        let object = object.text("syncType", self.round(is_first));
        self.batch(object, pattern, |told| one(Object::new(), told))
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
    fn told(matching: &mut Matching, there: &BTreeSet<Topic>) -> Option<String> {
        let now = Instant::now();
        let (_, kind, object) = matching.next("p", now, &|key| there.contains(key), &mut || 7)?;
        assert_eq!(matching.next("p", now, &|_| true, &mut || 8).map(|it| it.0), None);
        assert!(matching.acknowledged(true, now));
        let text = String::from_utf8(object.finish().to_vec()).unwrap();
        Some(format!("{kind} {text}"))
    }

    #[test]
    fn the_difference_comes_in_batches_and_then_the_changes() {
        let mut there = keys(1..41);
        let mut matching = Matching::new(Module::Config, keys(0..2), true);
        matching.compare(&there, |_| false);
        let first = told(&mut matching, &there).unwrap();
        let start = "ConfigFuzzyWatchSyncRequest {\"headers\":{},\"requestId\":\"7\",\
            \"groupKeyPattern\":\"p\",\"contexts\":[{\"groupKey\":\"d002+G+public\",\
            \"changedType\":\"ADD_CONFIG\"},";
        assert!(first.starts_with(start), "{first}");
        let end = "\"totalBatch\":2,\"currentBatch\":1,\
            \"syncType\":\"FUZZY_WATCH_INIT_NOTIFY\",\"module\":\"config\"}";
        assert!(first.ends_with(end), "{first}");
        let second = told(&mut matching, &there).unwrap();
        assert!(
            second.contains("{\"groupKey\":\"d000+G+public\",\"changedType\":\"DELETE_CONFIG\"}")
        );
        let finish = told(&mut matching, &there).unwrap();
        assert!(finish.contains(
            "\"contexts\":[],\"totalBatch\":0,\"currentBatch\":0,\
            \"syncType\":\"FINISH_FUZZY_WATCH_INIT_NOTIFY\""
        ));
        assert_eq!(told(&mut matching, &there), None);
        // No push is sent for a known key that still exists, or for an unknown key that does not.
        there.remove(&key(5));
        there.insert(key(50));
        for number in [1, 5, 50, 51] {
            assert!(matching.written(&key(number)));
        }
        let left = told(&mut matching, &there).unwrap();
        assert!(left.ends_with(
            "\"groupKey\":\"d005+G+public\",\"changeType\":\"DELETE_CONFIG\",\"module\":\"config\"}"
        ));
        assert!(
            told(&mut matching, &there)
                .unwrap()
                .contains("d050+G+public\",\"changeType\":\"CONFIG_CHANGED")
        );
        assert_eq!(told(&mut matching, &there), None);
        matching.written_any(&keys(1..40));
        let mut count = 0;
        while told(&mut matching, &keys(1..40)).is_some() {
            count += 1;
        }
        assert_eq!(count, 3, "5 was added, 40 and 50 were deleted");
    }

    #[test]
    fn what_is_not_acknowledged_is_sent_again_and_too_much_is_refused() {
        let mut matching = Matching::new(Module::Config, BTreeSet::new(), false);
        matching.compare(&keys(0..1), |_| false);
        let mut now = Instant::now();
        let ids = Cell::new(0);
        let mut sent = 0;
        while !matching.is_hopeless() {
            let mut id = || ids.replace(ids.get() + 1);
            sent += usize::from(matching.next("p", now, &|_| true, &mut id).is_some());
            now += Duration::from_secs(1);
            matching.look(now);
        }
        assert_eq!(sent, 50);
        assert!((0..MAX_WRITTEN).all(|number| matching.written(&key(number))));
        assert!(!matching.written(&key(MAX_WRITTEN)));
    }

    #[test]
    fn what_is_under_way_counts_when_all_is_compared_anew() {
        let mut matching = Matching::new(Module::Config, BTreeSet::new(), false);
        matching.compare(&keys(0..30), |_| false);
        let now = Instant::now();
        assert!(matching.next("p", now, &|_| true, &mut || 1).is_some());
        assert_eq!(matching.under_way().count(), 20);
        // All keys are deleted, and one new key is added.
        let there = keys(40..41);
        matching.written_any(&there);
        assert!(matching.acknowledged(true, now));
        let mut said = Vec::new();
        while let Some(text) = told(&mut matching, &there) {
            said.push(text);
        }
        let count = |what: &str| said.iter().filter(|text| text.contains(what)).count();
        // The second batch, thirty deletions and one addition.
        assert_eq!((said.len(), count("DELETE_CONFIG"), count("CONFIG_CHANGED")), (32, 30, 1));
        assert_eq!(matching.told, there);
    }

    #[test]
    fn as_many_are_told_as_may_be() {
        let all = keys(0..MATCHES + 1);
        let mut matching = Matching::new(Module::Config, keys(0..MATCHES), false);
        assert!(matching.written(&key(MATCHES)));
        assert_eq!(told(&mut matching, &all), None, "one too many");
        let fewer: BTreeSet<_> = all.iter().skip(1).cloned().collect();
        assert!(matching.written(&key(0)) && matching.written(&key(MATCHES)));
        assert!(told(&mut matching, &fewer).unwrap().contains("DELETE_CONFIG"));
        assert!(told(&mut matching, &fewer).unwrap().contains("CONFIG_CHANGED"));
        // A client that reconnects with a different subset does not exceed the limit either.
        let mut matching = Matching::new(Module::Config, keys(1..MATCHES), false);
        matching.compare(&keys(100..MATCHES + 100), |_| true);
        assert_eq!(told(&mut matching, &all).unwrap().matches("ADD_CONFIG").count(), 1);
        assert_eq!(told(&mut matching, &all), None);
        // Deleted keys make space for new ones.
        let mut matching = Matching::new(Module::Config, keys(0..MATCHES), false);
        let there = keys(10..MATCHES + 10);
        matching.compare(&there, |key| there.contains(key));
        let text = told(&mut matching, &there).unwrap();
        let count = |what| text.matches(what).count();
        assert_eq!((count("ADD_CONFIG"), count("DELETE_CONFIG")), (10, 10));
    }

    #[test]
    fn services_are_told_in_their_own_words() {
        let service = |name| Topic::Service(ServiceKey::new("public", "G", name).unwrap());
        let there = BTreeSet::from([service("s")]);
        let mut matching = Matching::new(Module::Naming, BTreeSet::new(), true);
        matching.compare(&there, |_| false);
        assert_eq!(
            told(&mut matching, &there).unwrap(),
            "NamingFuzzyWatchSyncRequest {\"headers\":{},\"requestId\":\"7\",\
             \"syncType\":\"FUZZY_WATCH_INIT_NOTIFY\",\"groupKeyPattern\":\"p\",\
             \"contexts\":[{\"serviceKey\":\"public@@G@@s\",\"changedType\":\"ADD_SERVICE\"}],\
             \"totalBatch\":1,\"currentBatch\":1,\"module\":\"naming\"}"
        );
        assert!(told(&mut matching, &there).unwrap().contains("FINISH_FUZZY_WATCH_INIT_NOTIFY"));
        assert!(matching.written(&service("s")));
        assert_eq!(
            told(&mut matching, &BTreeSet::new()).unwrap(),
            "NamingFuzzyWatchChangeNotifyRequest {\"headers\":{},\"requestId\":\"7\",\
             \"syncType\":\"FUZZY_WATCH_RESOURCE_CHANGED\",\"serviceKey\":\"public@@G@@s\",\
             \"changedType\":\"DELETE_SERVICE\",\"module\":\"naming\"}"
        );
    }
}
