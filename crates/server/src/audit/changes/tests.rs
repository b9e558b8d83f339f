//! Tests of recording and searching config changes, with a store and no Raft.

use std::path::Path;
use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use quorate_core::command::{
    Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::history::{LEVEL, MAX_VERSIONS};
use quorate_core::store::Store;
use quorate_core::time::{Revision, Timestamp};

use super::super::chain::ChainHead;
use super::super::files::RotatingLog;
use super::super::{AuditFilter, AuditRetention, reader};
use super::recorder::ChangeRecorder;
use super::search;

const VERSIONS: u64 = MAX_VERSIONS as u64;

fn apply(store: &Store, revision: u64, time_ms: u64, command: Command) {
    let proposal = Proposal { id: ProposalId::default(), time: Timestamp::at(time_ms), command };
    store.apply().proposal(Revision(revision), &proposal);
}

fn new_store() -> Arc<Store> {
    let store = Arc::new(Store::default());
    apply(&store, 0, 0, Command::RaiseLevel { level: LEVEL });
    store
}

/// Publishes one config for each number, which is the revision and the name of the author.
fn publish(store: &Store, numbers: impl Iterator<Item = u64>, time_ms: impl Fn(u64) -> u64) {
    for number in numbers {
        let publish = Publish {
            key: GroupKey::from_record("prod\u{2}G\u{2}app").unwrap(),
            content: "x".into(),
            md5: Md5::compute(b"x"),
            content_type: ContentType::Text,
            metadata: ConfigMetadata::default(),
            source: WriteSource::new(number.to_string(), "\"\n".to_owned()),
            expected: None,
            presence: Presence::Any,
            cause: Cause::Publish,
        };
        apply(store, number, time_ms(number), Command::Publish(publish));
    }
}

fn recorder(directory: &Path, store: &Arc<Store>, dropped: &Counter) -> ChangeRecorder {
    let retention = AuditRetention { files: 100, bytes: 512 * 1024 };
    let log = RotatingLog::new(directory.to_owned(), retention, ChainHead::default());
    ChangeRecorder::new(log, Arc::clone(store), dropped.clone()).0
}

fn record(directory: &Path, store: &Arc<Store>) {
    recorder(directory, store, &Counter::default()).catch_up();
}

/// Returns the authors of the matching changes, oldest first, and the number of pages.
fn authors(directory: &Path, mut filter: AuditFilter) -> (Vec<u64>, usize) {
    let mut authors = Vec::new();
    for pages in 1.. {
        let found = search::newest(directory, &filter).unwrap();
        let complete = found.changes.iter().filter(|it| Some(it.time_ms) > found.horizon_ms);
        authors.extend(complete.map(|it| it.user.parse::<u64>().unwrap()));
        if found.horizon_ms.is_none() {
            authors.reverse();
            return (authors, pages);
        }
        assert_ne!(filter.until_ms, found.horizon_ms, "no progress");
        filter.until_ms = found.horizon_ms;
    }
    unreachable!()
}

fn assert_authors(directory: &Path, expected: impl Iterator<Item = u64>) {
    assert_eq!(authors(directory, AuditFilter::default()).0, expected.collect::<Vec<_>>());
    assert_eq!(reader::check(directory, None).unwrap().fault, None);
}

#[test]
fn trimmed_changes_are_recorded_once_despite_replay() {
    let temp_dir = tempfile::tempdir().unwrap();
    // Each process applies the log from its start.
    for count in [2 * VERSIONS, 2 * VERSIONS, 4 * VERSIONS] {
        let store = new_store();
        publish(&store, 1..=count, |number| number / 7);
        assert_eq!(store.snapshot().history_count(), MAX_VERSIONS);
        record(temp_dir.path(), &store);
        assert_authors(temp_dir.path(), 1..=count);
        assert_eq!(reader::check(temp_dir.path(), None).unwrap().records, count);
    }
}

#[test]
fn history_fills_gaps_in_feed() {
    let temp_dir = tempfile::tempdir().unwrap();
    let leader = new_store();
    let store = new_store();
    let mut recorder = recorder(temp_dir.path(), &store, &Counter::default());
    publish(&leader, 1..=5, |number| number);
    store.replace(leader.snapshot());
    recorder.catch_up();
    assert_authors(temp_dir.path(), 1..=5);
    publish(&leader, 6..=9, |number| number);
    store.replace(leader.snapshot());
    publish(&store, 10..=11, |number| number);
    recorder.catch_up();
    assert_authors(temp_dir.path(), 1..=11);
}

#[test]
fn failed_write_is_counted_and_repeated() {
    let temp_dir = tempfile::tempdir().unwrap();
    let directory = temp_dir.path().join("changes");
    std::fs::write(&directory, "in the way").unwrap();
    let store = new_store();
    let dropped = Counter::default();
    let mut recorder = recorder(&directory, &store, &dropped);
    publish(&store, 1..=3, |number| number);
    recorder.catch_up();
    std::fs::remove_file(&directory).unwrap();
    recorder.catch_up();
    assert_eq!(dropped.get(), 3);
    assert_authors(&directory, 1..=3);
}

#[test]
fn new_cluster_in_old_directory_is_recorded() {
    let temp_dir = tempfile::tempdir().unwrap();
    for (count, time_ms) in [(3, 1), (2, 2)] {
        let store = new_store();
        publish(&store, 1..=count, |_| time_ms);
        record(temp_dir.path(), &store);
    }
    assert_authors(temp_dir.path(), [1, 2, 3, 1, 2].into_iter());
}

#[test]
fn bounded_pages_cover_all_blocks_and_files() {
    const COUNT: u64 = 15_000;
    let temp_dir = tempfile::tempdir().unwrap();
    let store = new_store();
    // More changes than a page holds have the same time.
    let time_ms = |number| if (3000..6000).contains(&number) { 3000 } else { number };
    publish(&store, 1..=COUNT, time_ms);
    record(temp_dir.path(), &store);
    assert!(reader::list(temp_dir.path()).unwrap().len() > 1);
    let (all, pages) = authors(temp_dir.path(), AuditFilter::default());
    assert!(all.into_iter().eq(1..=COUNT) && pages > 5, "{pages} pages");
    let range = AuditFilter { since_ms: 7000, until_ms: Some(7002), ..AuditFilter::default() };
    assert_eq!(authors(temp_dir.path(), range), (vec![7000, 7001, 7002], 1));
    let user = AuditFilter { user: Some("2".to_owned()), ..AuditFilter::default() };
    assert_eq!(authors(temp_dir.path(), user), (vec![2], 1));
    for (pattern, expected) in [("prod:g:config/app", vec![COUNT]), ("prod:g:config/b", vec![])] {
        let resource = pattern.to_owned();
        let newest = AuditFilter { resource, enough: Some(1), ..AuditFilter::default() };
        assert_eq!(authors(temp_dir.path(), newest), (expected, 1));
    }
}

#[test]
fn user_search_skips_blocks_of_other_authors() {
    let temp_dir = tempfile::tempdir().unwrap();
    // These are more lines than a query examines one by one.
    let lines = (1..=60_000_u64).map(|number| {
        let user = if number % 25_000 == 1 { "2" } else { "1" };
        let change = (number, number, number, user, "", "publish", "prod", "G", "app", "");
        serde_json::json!({"changes": [change]}).to_string() + "\n"
    });
    std::fs::write(reader::path(temp_dir.path(), 1), lines.collect::<String>()).unwrap();
    let user = AuditFilter { user: Some("2".to_owned()), ..AuditFilter::default() };
    assert_eq!(authors(temp_dir.path(), user), (vec![2; 3], 1));
}
