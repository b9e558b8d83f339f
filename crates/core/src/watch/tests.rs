//! Tests of the watch index and the dispatcher, including comparisons with a naive model.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use proptest::prelude::*;

use super::*;
use crate::key::{DataId, Group, NamespaceId};
use crate::model::gray::PublishedVersions;

fn key(number: usize) -> GroupKey {
    let data_id = DataId::parse(&format!("d{number}")).expect("valid");
    GroupKey::new(&NamespaceId::public(), &Group::parse("G").expect("valid"), &data_id)
}

fn md5(text: &str) -> Md5 {
    Md5::compute(text.as_bytes())
}

fn waiter(number: u32) -> WaiterId {
    WaiterId::new(number).expect("not u32::MAX")
}

#[test]
fn client_md5_matches_only_equal_server_md5() {
    let hello = md5("hello");
    let text = hello.to_string();
    for (sent, none, same, other) in [
        ("", true, false, false),
        (text.as_str(), false, true, false),
        (&text.to_uppercase(), false, false, false),
        ("null", false, false, false),
    ] {
        let client_md5 = ClientMd5::parse(sent);
        assert_eq!(
            (none, same, other),
            (
                client_md5.matches(None),
                client_md5.matches(Some(hello)),
                client_md5.matches(Some(md5("x")))
            ),
            "{sent}"
        );
    }
}

#[test]
fn waiter_id_round_trips() {
    for number in [0, 1, u32::MAX - 1] {
        assert_eq!(waiter(number).number(), number);
    }
    assert_eq!(WaiterId::new(u32::MAX), None);
}

#[test]
fn response_format_is_rendered_once() {
    let change = Notification::new(key(1), PublishedVersions::default(), Instant::now());
    let render = |slot, text: &'static str| change.rendered(slot, |_| text.into());
    assert_eq!(
        (render(0, "a"), render(0, "b"), render(3, "c")),
        ("a".into(), "a".into(), "c".into())
    );
    assert_eq!((render(4, "d"), render(4, "e")), ("d".into(), "e".into()));
}

/// Records every wake call. Waiters numbered 1000 or higher report that they were not woken.
#[derive(Default)]
struct Recorder(Mutex<Vec<(u32, u8)>>);

impl Waiters for Recorder {
    fn wake(
        &self,
        waiter: WaiterId,
        _: &Arc<Notification>,
        WatchedVersion { tag, .. }: WatchedVersion,
        _: &mut Vec<Waker>,
    ) -> bool {
        self.0.lock().expect("no panic").push((waiter.number(), tag));
        waiter.number() < 1000
    }
}

/// Dispatches all queued keys and returns the notified (waiter, tag) pairs.
fn dispatch(queue: &NotifyQueue, store: impl Fn(&GroupKey) -> Option<Md5>) -> Vec<(u32, u8)> {
    let notified = Recorder::default();
    let mut run = std::pin::pin!(queue.run(|key| PublishedVersions::formal(store(key)), &notified));
    let mut context = std::task::Context::from_waker(Waker::noop());
    while queue.queued() > 0 || queue.index.shards.iter().any(|shard| shard.lock().fanning_out()) {
        assert!(run.as_mut().poll(&mut context).is_pending());
    }
    let mut notified = std::mem::take(&mut *notified.0.lock().expect("no panic"));
    notified.sort_unstable();
    notified
}

fn index_and_queue() -> (Arc<WatchIndex>, NotifyQueue) {
    let index = Arc::new(WatchIndex::new());
    (Arc::clone(&index), NotifyQueue::new(index))
}

#[test]
fn dispatch_notifies_only_listeners_with_different_md5() {
    let (index, queue) = index_and_queue();
    let now = Instant::now();
    let old = ClientMd5::Digest(md5("old"));
    let new = ClientMd5::Digest(md5("new"));
    let client_md5s = [old, new, ClientMd5::Empty, ClientMd5::Other, old];
    let ids: Vec<_> = (0_u8..)
        .zip(client_md5s)
        .map(|(n, client_md5)| {
            index.listen(key(1), client_md5, n + 10, waiter(n.into())).expect("has capacity")
        })
        .collect();
    let other_key = index.listen(key(2), old, 0, waiter(9)).expect("has capacity");
    queue.queue(&key(1), now);
    assert_eq!(dispatch(&queue, |_| Some(md5("new"))), [(0, 10), (2, 12), (3, 13), (4, 14)]);
    queue.queue(&key(1), now);
    // Notified listeners have an unknown MD5, so any further change notifies them again.
    assert_eq!(dispatch(&queue, |_| None), [(0, 10), (1, 11), (2, 12), (3, 13), (4, 14)]);
    queue.queue(&key(3), now);
    assert_eq!((queue.queued(), dispatch(&queue, |_| None).len()), (0, 0));
    assert_eq!((index.watched_keys(), index.listeners()), (2, 6));
    assert_eq!((queue.dispatched(), queue.woken()), (2, 9));
    ids.into_iter().for_each(|id| index.unlisten(id));
    index.unlisten(other_key);
    assert_eq!((index.watched_keys(), index.listeners()), (0, 0));
}

#[test]
fn refresh_is_served_to_listener_notified_before_node_fell_behind() {
    let (index, queue) = index_and_queue();
    let old = ClientMd5::Digest(md5("old"));
    let notified = index.listen(key(1), old, 0, waiter(1)).expect("has capacity");
    let not_notified = index.listen(key(2), old, 0, waiter(2)).expect("has capacity");
    let empty = index.listen(key(2), ClientMd5::Empty, 0, waiter(3)).expect("has capacity");
    queue.queue(&key(1), Instant::now());
    assert_eq!(dispatch(&queue, |_| Some(md5("new"))), [(1, 0)]);
    let listeners = [Some(&notified), Some(&not_notified), Some(&empty), None];
    let refused = || listeners.map(|listener| index.defers_refresh(listener));
    assert_eq!(refused(), [false; 4]);

    index.set_may_be_behind(true);
    assert_eq!(refused(), [false, true, false, true]);
    // The SDK repeats a read whose response it did not receive.
    index.record_fetch(&notified, Some(md5("new")));
    assert_eq!(refused(), [false, true, false, true]);

    index.set_may_be_behind(false);
    assert_eq!(refused(), [false; 4]);
}

#[tokio::test]
async fn flush_waits_for_all_notifications() {
    let (index, queue) = index_and_queue();
    let _listener = index.listen(key(1), ClientMd5::Empty, 1, waiter(1)).expect("has capacity");
    let notified = Recorder::default();
    let run = queue.run(|_| PublishedVersions::formal(Some(md5("new"))), &notified);
    let check = async {
        for round in 1..=3 {
            queue.queue(&key(1), Instant::now());
            queue.flush().await;
            assert_eq!(notified.0.lock().expect("no panic").len(), round);
        }
        queue.flush().await;
        queue.close();
        queue.flush().await;
    };
    tokio::join!(run, check);
}

#[test]
fn queue_holds_each_watched_key_once() {
    let (index, queue) = index_and_queue();
    let now = Instant::now();
    let mut ids: Vec<_> = (0..100)
        .map(|n| index.listen(key(n), ClientMd5::Empty, 0, waiter(0)).expect("has capacity"))
        .collect();
    for round in 0..1_000 {
        (0..200).for_each(|n| queue.queue(&key((n + round) % 200), now));
    }
    assert_eq!(queue.queued(), 100);
    // A key leaves the queue with its last listener, and is not dirty when watched again.
    index.unlisten(ids.pop().expect("100 of them"));
    assert_eq!(queue.queued(), 99);
    ids.push(index.listen(key(99), ClientMd5::Empty, 0, waiter(0)).expect("has capacity"));
    assert_eq!(queue.queued(), 99);
    assert_eq!(dispatch(&queue, |_| Some(md5("x"))).len(), 99);
    assert_eq!((queue.queued(), queue.dispatched()), (0, 99));
}

#[test]
fn reverted_change_notifies_no_listener() {
    let (index, queue) = index_and_queue();
    let client_md5 = ClientMd5::Digest(md5("A"));
    let _id = index.listen(key(1), client_md5, 0, waiter(1)).expect("has capacity");
    for _ in ["B", "A"] {
        queue.queue(&key(1), Instant::now());
    }
    assert_eq!(dispatch(&queue, |_| Some(md5("A"))), []);
    assert_eq!((queue.dispatched(), queue.woken()), (1, 0));
}

#[test]
fn change_after_lookup_is_dispatched_again() {
    let (index, queue) = index_and_queue();
    let client_md5 = ClientMd5::Digest(md5("A"));
    let _id = index.listen(key(1), client_md5, 0, waiter(1)).expect("has capacity");
    queue.queue(&key(1), Instant::now());
    let lookups = Mutex::new(0);
    let notified = dispatch(&queue, |config_key| {
        let mut lookups = lookups.lock().expect("no panic");
        *lookups += 1;
        if *lookups == 1 {
            queue.queue(config_key, Instant::now());
            return Some(md5("A"));
        }
        Some(md5("B"))
    });
    assert_eq!((notified, queue.dispatched()), (vec![(1, 0)], 2));
}

#[test]
fn queue_watched_queues_only_changed_keys() {
    let (index, queue) = index_and_queue();
    for n in 0..1_000 {
        let number = u32::try_from(n).expect("small");
        index.listen(key(n), ClientMd5::Empty, 0, waiter(number % 900)).expect("has capacity");
    }
    let differs = |config_key: &GroupKey| config_key.data_id().ends_with('7');
    queue.queue_watched(Instant::now(), differs);
    assert_eq!(queue.queued(), 100);
    let notified = dispatch(&queue, |config_key| differs(config_key).then(|| md5("new")));
    assert_eq!((notified.len(), queue.queued()), (100, 0));
}

#[test]
fn fan_out_sees_change_between_batches() {
    // While the dispatcher notifies this key's listeners, the stored MD5 changes to the one that
    // the listeners visited last already have. They must not be notified.
    let (index, queue) = index_and_queue();
    for number in 0..2_000 {
        let client_md5 = ClientMd5::Digest(md5(if number < 1_000 { "last" } else { "first" }));
        index.listen(key(1), client_md5, 0, waiter(number)).expect("has capacity");
    }
    queue.queue(&key(1), Instant::now());
    let lookups = Mutex::new(0);
    let notified = dispatch(&queue, |_| {
        let mut lookups = lookups.lock().expect("no panic");
        *lookups += 1;
        Some(md5(if *lookups <= 4 { "new" } else { "last" }))
    });
    // Listeners are visited newest first, so all 1000 that have "first" come first and are
    // notified. By the time the 1000 that have "last" are visited, the store has "last" too.
    assert_eq!(notified.len(), 1_000);
    assert!((1_000..2_000).all(|number| notified.contains(&(number, 0))));
}

#[test]
fn fan_out_tolerates_added_and_removed_listeners() {
    let mut shard = Shard::new();
    let hasher = KeyHasher::seeded();
    let listen = |shard: &mut Shard, number| {
        let watched = WatchedVersion { tag: 0, client_md5: ClientMd5::Empty };
        shard
            .listen(&hasher, hasher.hash_one(key(1)), key(1), watched, waiter(number))
            .expect("has capacity")
    };
    let ids: Vec<u32> = (0..10).map(|number| listen(&mut shard, number)).collect();
    let mut notified = Vec::new();
    shard.start_fan_out(hasher.hash_one(key(1)), &key(1));
    assert!(shard.fan_out(
        &PublishedVersions::formal(Some(md5("x"))),
        3,
        |_| false,
        |waiter, _, _| {
            notified.push(waiter.number());
            false
        }
    ));
    // The cursor is at listener 6. Remove it, the next one (5) and a visited one (9). Then add a
    // listener, which may reuse a freed slot.
    shard.unlisten(&hasher, ids[6]);
    shard.unlisten(&hasher, ids[5]);
    shard.unlisten(&hasher, ids[9]);
    listen(&mut shard, 77);
    assert!(!shard.fan_out(
        &PublishedVersions::formal(Some(md5("x"))),
        100,
        |_| false,
        |waiter, _, _| {
            notified.push(waiter.number());
            false
        }
    ));
    assert_eq!(notified, [9, 8, 7, 4, 3, 2, 1, 0]);
}

#[test]
fn notified_listener_has_unknown_md5_until_updated() {
    let mut shard = Shard::new();
    let hasher = KeyHasher::seeded();
    let hash = hasher.hash_one(key(1));
    let old = ClientMd5::Digest(md5("old"));
    let id = shard
        .listen(&hasher, hash, key(1), WatchedVersion { tag: 7, client_md5: old }, waiter(1))
        .expect("has capacity");
    let dispatch = |shard: &mut Shard, content: &str, is_woken| {
        let mut notified = Vec::new();
        shard.start_fan_out(hash, &key(1));
        shard.fan_out(
            &PublishedVersions::formal(Some(md5(content))),
            9,
            |_| false,
            |_, tag, client_md5| {
                notified.push((tag, client_md5));
                is_woken
            },
        );
        notified
    };
    assert_eq!(dispatch(&mut shard, "old", true), []);
    assert_eq!(dispatch(&mut shard, "new", false), [(7, old)]);
    assert_eq!(dispatch(&mut shard, "new", true), [(7, old)]);
    // The config reverts to the client's old MD5. The client is still notified, because it may have
    // read the version in between.
    assert_eq!(dispatch(&mut shard, "old", true), [(7, ClientMd5::Other)]);
    shard.update_md5(id, old, 8);
    assert_eq!(dispatch(&mut shard, "old", true), []);
    assert_eq!(dispatch(&mut shard, "new", true), [(8, old)]);
}

#[derive(Debug, Clone)]
enum Step {
    Listen { key: usize, client_md5: u8, waiter: u32 },
    Unlisten(usize),
    Change { key: usize, to: u8 },
    Dispatch,
}

fn step(keys: usize) -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..keys, 0_u8..4, 0_u32..50)
            .prop_map(|(key, client_md5, waiter)| Step::Listen { key, client_md5, waiter }),
        3 => any::<usize>().prop_map(Step::Unlisten),
        2 => (0..keys, 0_u8..3).prop_map(|(key, to)| Step::Change { key, to }),
        1 => Just(Step::Dispatch),
    ]
}

/// Maps 0 to a missing config and other numbers to digests. When the tests use these numbers as
/// client MD5s, 3 stands for a value that matches nothing.
fn stored_md5(number: u8) -> Option<Md5> {
    (number > 0).then(|| md5(&number.to_string()))
}

fn client_md5_for(number: u8) -> ClientMd5 {
    match number {
        3 => ClientMd5::Other,
        number => stored_md5(number).map_or(ClientMd5::Empty, ClientMd5::Digest),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Compares the index and queue with a model: a list of (key, MD5, waiter) and a set of changed
    /// keys.
    #[test]
    fn index_and_queue_match_list_model(steps in prop::collection::vec(step(12), 1..300)) {
        let (index, queue) = index_and_queue();
        let mut ids = Vec::new();
        // Marks a listener that was notified and has not sent an MD5 since.
        const MD5_UNKNOWN: u8 = u8::MAX;
        let mut model: Vec<(usize, u8, u32, u8)> = Vec::new();
        let mut store = [0_u8; 12];
        let mut dirty = std::collections::BTreeSet::new();
        for step in steps.into_iter().chain([Step::Dispatch]) {
            match step {
                Step::Listen { key: k, client_md5, waiter: w } => {
                    ids.push(index.listen(key(k), client_md5_for(client_md5), client_md5, waiter(w)).expect("has capacity"));
                    model.push((k, client_md5, w, client_md5));
                }
                Step::Unlisten(n) if !model.is_empty() => {
                    let n = n % model.len();
                    index.unlisten(ids.swap_remove(n));
                    let (k, ..) = model.swap_remove(n);
                    if !model.iter().any(|(other, ..)| *other == k) {
                        dirty.remove(&k);
                    }
                }
                Step::Unlisten(_) => {}
                Step::Change { key: k, to } => {
                    store[k] = to;
                    queue.queue(&key(k), Instant::now());
                    if model.iter().any(|(other, ..)| *other == k) {
                        dirty.insert(k);
                    }
                }
                Step::Dispatch => {
                    prop_assert_eq!(queue.queued(), dirty.len());
                    let notified = dispatch(&queue, |config_key| {
                        (0..12).find(|n| key(*n) == *config_key).and_then(|n| stored_md5(store[n]))
                    });
                    let mut want: Vec<(u32, u8)> = model
                        .iter_mut()
                        .filter(|(k, .., client_md5)| dirty.contains(k) && *client_md5 != store[*k])
                        .map(|(_, tag, w, client_md5)| {
                            *client_md5 = MD5_UNKNOWN;
                            (*w, *tag)
                        })
                        .collect();
                    want.sort_unstable();
                    prop_assert_eq!(notified, want);
                    dirty.clear();
                }
            }
            let keys: std::collections::BTreeSet<usize> = model.iter().map(|(k, ..)| *k).collect();
            prop_assert_eq!(index.watched_keys(), keys.len());
            prop_assert_eq!(index.listeners(), model.len());
        }
    }

    /// Uses one shard with many keys, so that chains form and the table both grows and shrinks.
    #[test]
    fn shard_finds_keys_across_rehashes(
        steps in prop::collection::vec((any::<u16>(), 0_u32..400), 1..3_000),
    ) {
        let mut shard = Shard::new();
        let hasher = KeyHasher::seeded();
        let mut model: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        // Mostly add listeners in the first half of the steps, and mostly remove them in the
        // second.
        let half = steps.len() / 2;
        for (at, (dice, k)) in steps.into_iter().enumerate() {
            let filling = dice % 10 < if at < half { 8 } else { 2 };
            let hash = hasher.hash_one(key(k as usize));
            if filling {
                let watched = WatchedVersion { tag: 0, client_md5: ClientMd5::Empty };
                let id = shard.listen(&hasher, hash, key(k as usize), watched, waiter(k)).expect("has capacity");
                model.entry(k).or_default().push(id);
            } else if let Some((k, mut ids)) = model.pop_first() {
                shard.unlisten(&hasher, ids.swap_remove(dice as usize % ids.len()));
                if !ids.is_empty() {
                    model.insert(k, ids);
                }
            }
        }
        prop_assert_eq!(shard.watched_keys(), model.len());
        prop_assert!(shard.buckets() <= 8.max(4 * model.len()));
        prop_assert_eq!(shard.listeners(), model.values().map(Vec::len).sum::<usize>());
        for k in 0..400 {
            let mut found = 0;
            shard.start_fan_out(hasher.hash_one(key(k as usize)), &key(k as usize));
            shard.fan_out(&PublishedVersions::formal(Some(md5("x"))), usize::MAX, |_| false, |waiter, _, _| {
                found += usize::from(waiter.number() == k);
                false
            });
            prop_assert_eq!(found, model.get(&k).map_or(0, Vec::len));
        }
    }
}
