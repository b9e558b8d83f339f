//! Tests of reading the feed from a replicated state.

use quorate_core::command::{
    Cause, ChangeItem, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish,
    TrimHistory, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::store::Store;
use quorate_core::time::{LogTime, Revision, Timestamp};

use super::authors::AuthorCache;
use super::cursor::{EventId, FeedCursor};
use super::event::{EventService, FeedEvent};
use super::filter::{FeedConsumer, FeedFilter, FilterError};
use super::reader::{FeedReader, FeedStep, floor};
use super::ring::{self, NewEvent, RingLimits};
use crate::auth::Caller;

const CLUSTER: u64 = 0xab;

fn key(name: &str) -> GroupKey {
    GroupKey::from_record(&format!("public\u{2}G\u{2}{name}")).unwrap()
}

fn publish(name: &str) -> Publish {
    Publish {
        key: key(name),
        content: "x".into(),
        md5: Md5::compute(b"x"),
        content_type: ContentType::Text,
        metadata: ConfigMetadata::default(),
        source: WriteSource::new("ada".to_owned(), String::new()),
        expected: None,
        presence: Presence::Any,
        cause: Cause::Publish,
    }
}

fn ring_event(kind: &str, names: &[&str]) -> Command {
    Command::KvTransaction(vec![ring::append(NewEvent {
        kind: kind.to_owned(),
        namespace: "public".to_owned(),
        keys: names.iter().map(|name| key(name)).collect(),
        ..NewEvent::default()
    })])
}

fn filter(types: &[&str], data_id: &str) -> FeedFilter {
    let types = types.iter().map(|it| (*it).to_owned()).collect();
    FeedFilter::new(types, [None, None, Some(data_id.to_owned())]).unwrap()
}

/// A state at feature level 9, at revision 1.
struct FeedFixture(Store);

impl FeedFixture {
    fn new() -> Self {
        let fixture = Self(Store::default());
        fixture.apply([Command::RaiseLevel { level: 9 }]);
        fixture
    }

    /// Applies commands at the next revision, which is also their time.
    fn apply(&self, commands: impl IntoIterator<Item = Command>) {
        let revision = self.0.revision().0 + 1;
        let mut guard = self.0.apply();
        for command in commands {
            let id = ProposalId::default();
            let time = Timestamp::at(revision);
            guard.proposal(Revision(revision), &Proposal { id, time, command });
        }
        guard.set_applied(1, revision - 1, Revision(revision));
    }

    fn publish(&self, name: &str) {
        self.apply([Command::Publish(publish(name))]);
    }

    fn read(&self, after: &str, filter: &FeedFilter, namespaces: &str) -> Vec<FeedEvent> {
        let mut reader = FeedReader::new(CLUSTER, after.parse::<EventId>().unwrap().cursor);
        let consumer = FeedConsumer { filter, namespaces, caller: &Caller::unrestricted() };
        let mut events = Vec::new();
        loop {
            match reader.peek(&self.0.snapshot(), consumer) {
                FeedStep::Event(next) => {
                    reader.consume(next.cursor);
                    events.push(next.event);
                }
                FeedStep::Scanning => {}
                FeedStep::CaughtUp(_) => return events,
            }
        }
    }

    /// Describes each event as its revision, type and changed data IDs.
    fn summary(&self, after: &str, filter: &FeedFilter) -> Vec<String> {
        let describe = |event: &FeedEvent| {
            let names: String = event.changes.iter().map(|it| it.key.data_id.as_str()).collect();
            format!("{} {} {names}", event.revision, event.kind).trim_end().to_owned()
        };
        self.read(after, filter, "*").iter().map(describe).collect()
    }
}

#[test]
fn service_event_matches_type_name_and_namespace_filters() {
    let feed = FeedFixture::new();
    let [namespace, group, name] = ["prod", "G", "orders"].map(str::to_owned);
    let service = EventService { namespace, group, name, ..EventService::default() };
    feed.apply([Command::KvTransaction(vec![ring::append_service(service, None)])]);
    assert_eq!(feed.summary("1", &filter(&["service.*"], "ord*")), ["2 service.down"]);
    for (kind, name, namespaces) in
        [("config.changed", "*", "*"), ("*", "a.yml", "*"), ("*", "*", "dev")]
    {
        assert!(feed.read("1", &filter(&[kind], name), namespaces).is_empty());
    }
}

#[test]
fn feed_merges_history_and_ring_by_revision() {
    let feed = FeedFixture::new();
    feed.publish("a");
    feed.apply([ring_event("rollout.pending", &["b"])]);
    feed.apply([Command::Changes(["a", "c"].map(|it| ChangeItem::Publish(publish(it))).into())]);
    feed.apply([Command::Publish(publish("b")), ring_event("rollout.completed", &["b"])]);
    feed.apply([ring_event("policy.frozen", &[])]);
    let all = [
        "2 config.changed a",
        "3 rollout.pending",
        "4 config.changed ac",
        "5 rollout.completed b",
        "6 policy.frozen",
    ];
    for (skipped, after) in ["1", "2", "3", "4", "5", "6"].into_iter().enumerate() {
        assert_eq!(feed.summary(after, &FeedFilter::default()), all[skipped..]);
    }
    assert_eq!(feed.summary("1", &filter(&["config.changed"], "*")), [all[0], all[2], all[3]]);
    assert_eq!(feed.summary("1", &filter(&["rollout.*"], "*")), [all[1], all[3]]);
    assert_eq!(feed.summary("1", &filter(&[], "c")), ["4 config.changed c", all[4]]);
    assert!(feed.read("1", &FeedFilter::default(), "prod-*").is_empty());
    assert_eq!(feed.read("2", &FeedFilter::default(), "*")[0].rollout, Some(3));
}

#[test]
fn gap_precedes_remaining_versions_once() {
    let feed = FeedFixture::new();
    feed.publish("a");
    (0..150).for_each(|_| feed.publish("b"));
    let events = feed.read("1", &FeedFilter::default(), "*");
    let ids: Vec<_> = events.iter().map(|it| it.id.trim_start_matches('0')).collect();
    assert_eq!((&ids[..3], ids.len()), (&["ab:2", "ab:52:gap", "ab:53"][..], 102));
    assert!(!events[1].expired);
    for (index, event) in events.iter().enumerate() {
        assert_eq!(feed.read(&event.id, &FeedFilter::default(), "*"), events[index + 1..]);
    }
}

#[test]
fn gaps_merge_across_events_that_consumer_does_not_receive() {
    let feed = FeedFixture::new();
    for number in 0..120 {
        feed.publish("hot");
        feed.publish(&format!("cold{number}"));
    }
    feed.publish("a");
    assert_eq!(feed.summary("1", &filter(&[], "a")), ["2 gap", "242 config.changed a"]);
}

#[test]
fn cursor_expires_below_floor_of_either_source() {
    let feed = FeedFixture::new();
    ["a", "b"].into_iter().for_each(|name| feed.publish(name));
    let trim = TrimHistory { before: LogTime(4), versions: 0, limit: 10 };
    feed.apply([Command::TrimHistory(trim)]);
    feed.publish("c");
    let any = FeedFilter::default();
    assert_eq!(feed.summary("3", &any), ["5 config.changed c"]);
    assert_eq!(feed.summary("2", &any), ["3 gap", "5 config.changed c"]);
    assert!(feed.read("2", &any, "*")[0].expired);

    (0..3).for_each(|_| feed.apply([ring_event("policy.frozen", &[])]));
    let trim = |events, bytes| ring::trim_writes(&feed.0.snapshot(), RingLimits { events, bytes });
    assert_eq!((trim(3, usize::MAX).len(), trim(3, 0).len()), (0, 4));
    feed.apply([Command::KvTransaction(trim(1, usize::MAX))]);
    assert_eq!(floor(&feed.0.snapshot()), Revision(7));
    assert_eq!(feed.summary("6", &any), ["7 gap", "8 policy.frozen"]);
}

#[tokio::test]
async fn peek_bounds_its_scan_and_keeps_event_until_consumed() {
    let feed = FeedFixture::new();
    (0..600).for_each(|number| feed.publish(&format!("other{number}")));
    feed.publish("a");
    let filter = filter(&[], "a");
    let caller = Caller::unrestricted();
    let consumer = FeedConsumer { filter: &filter, namespaces: "*", caller: &caller };
    let mut reader = FeedReader::new(CLUSTER, FeedCursor::default());
    let state = feed.0.snapshot();
    assert!(matches!(reader.peek(&state, consumer), FeedStep::Scanning));
    for _ in 0..2 {
        let FeedStep::Event(next) = reader.peek(&state, consumer) else { panic!("no event") };
        let event = AuthorCache::default().complete(*next).await;
        assert_eq!((event.revision, event.actor.as_deref()), (602, Some("ada")));
    }
}

#[test]
fn filter_rejects_unknown_type_and_empty_pattern() {
    let unknown = FeedFilter::new(vec!["config.change".to_owned()], [None, None, None]);
    assert_eq!(unknown, Err(FilterError::UnknownType("config.change".to_owned())));
    let empty = FeedFilter::new(Vec::new(), [None, Some(String::new()), None]);
    assert_eq!(empty, Err(FilterError::Pattern("group")));
}

/// Returns the revisions and types that a consumer of some namespaces reads from the start.
fn read_namespaces(feed: &FeedFixture, namespaces: &str) -> String {
    let describe = |it: &FeedEvent| {
        format!("{} {}", it.revision, if it.expired { "expired" } else { &it.kind })
    };
    let events = feed.read("1", &FeedFilter::default(), namespaces);
    events.iter().map(describe).collect::<Vec<_>>().join(", ")
}

#[test]
fn history_losses_concern_only_consumers_of_their_namespace() {
    let feed = FeedFixture::new();
    feed.apply([Command::RaiseLevel { level: 11 }]);
    let publish_in_shop = |name| {
        let key = GroupKey::parse("shop", "G", name).unwrap();
        feed.apply([Command::Publish(Publish { key, ..publish(name) })]);
    };
    feed.publish("a");
    ["x", "x"].into_iter().for_each(publish_in_shop);
    feed.publish("b");
    feed.apply([Command::EvictHistory(vec![2])]);
    assert_eq!(read_namespaces(&feed, "shop"), "4 gap, 5 config.changed");
    feed.apply([Command::EvictHistory(vec![3])]);
    assert_eq!(read_namespaces(&feed, "*"), "3 config.changed, 5 expired, 6 config.changed");
    ["y"; 150].into_iter().for_each(publish_in_shop);
    assert_eq!(read_namespaces(&feed, "public"), "3 config.changed, 6 config.changed");
}

#[test]
fn ring_evicts_from_largest_namespace_from_level_11() {
    for (level, pay, all) in [
        (10, "11 expired", "11 expired, 12 policy.frozen, 13 policy.frozen"),
        (11, "3 service.down", "3 service.down, 12 expired, 13 policy.frozen"),
    ] {
        let feed = FeedFixture::new();
        feed.apply([Command::RaiseLevel { level }]);
        let [namespace, group, name] = ["pay", "G", "orders"].map(str::to_owned);
        let service = EventService { namespace, group, name, ..EventService::default() };
        let key = service.key().unwrap();
        feed.apply([Command::KvTransaction(vec![ring::append_service(service, None)])]);
        (0..10).for_each(|_| feed.apply([ring_event("policy.frozen", &[])]));
        let limits = RingLimits { events: 2, bytes: usize::MAX };
        feed.apply([Command::KvTransaction(ring::trim_writes(&feed.0.snapshot(), limits))]);
        assert_eq!(["pay", "*"].map(|it| read_namespaces(&feed, it)), [pay, all]);
        assert_eq!(ring::service_events(&feed.0.snapshot(), &key).len(), usize::from(level == 11));
    }
}
