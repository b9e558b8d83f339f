//! Tests of long polls: completion and cleanup. The watch index is tested in `watch/tests.rs`.
//!
//! In tests that start paused, `sleep` only advances the simulated clock.

mod races;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::*;
use crate::key::{DataId, Group, NamespaceId};
use crate::model::gray::PublishedVersions;
use crate::watch::NotifyQueue;

fn key(number: usize) -> GroupKey {
    let data_id = DataId::parse(&format!("d{number}")).expect("valid");
    GroupKey::new(&NamespaceId::public(), &Group::parse("G").expect("valid"), &data_id)
}

fn md5(number: u64) -> Md5 {
    let mut digest = [7; 16];
    digest[..8].copy_from_slice(&number.to_le_bytes());
    Md5(digest)
}

fn polled(number: usize, md5: ClientMd5) -> PolledKey {
    PolledKey { key: key(number), md5, tag: 0 }
}

fn polled_keys(number: usize, client_version: u64) -> Vec<PolledKey> {
    vec![polled(number, ClientMd5::Digest(md5(client_version)))]
}

/// A poll service, its notification queue, and a fake store whose keys start at version 0.
struct Node {
    polls: Arc<PollService>,
    queue: Arc<NotifyQueue>,
    index: Arc<WatchIndex>,
    versions: BTreeMap<GroupKey, AtomicU64>,
}

impl Node {
    fn new(keys: usize) -> Arc<Self> {
        let index = Arc::new(WatchIndex::new());
        Arc::new(Self {
            polls: PollService::new(Arc::clone(&index), Instant::now()),
            queue: Arc::new(NotifyQueue::new(Arc::clone(&index))),
            index,
            versions: (0..keys).map(|number| (key(number), AtomicU64::new(0))).collect(),
        })
    }

    fn version(&self, number: usize) -> u64 {
        self.versions[&key(number)].load(Ordering::SeqCst)
    }

    fn lookup(&self, key: &GroupKey) -> Option<Md5> {
        self.versions.get(key).map(|version| md5(version.load(Ordering::SeqCst)))
    }

    fn publish(&self, number: usize, version: u64) {
        self.versions[&key(number)].store(version, Ordering::SeqCst);
        self.queue.queue(&key(number), Instant::now());
    }

    /// Spawns the dispatcher and the deadline task. Both stop when `tasks` is dropped.
    fn drive(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let node = Arc::clone(self);
        tasks.spawn(async move {
            node.queue.run(|key| PublishedVersions::formal(node.lookup(key)), &*node.polls).await
        });
        let node = Arc::clone(self);
        tasks.spawn(async move { node.polls.run_deadlines().await });
    }

    fn assert_empty(&self) {
        assert_eq!((self.polls.open_polls(), self.polls.total_keys()), (0, 0));
        assert_eq!((self.index.watched_keys(), self.index.listeners()), (0, 0));
        for slots in &self.polls.shards {
            let slots = slots.lock();
            assert_eq!((slots.count(), slots.first_tick()), ((0, 0), None));
        }
    }
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[tokio::test(start_paused = true)]
async fn wait_returns_changed_key_and_tag() {
    let node = Node::new(2);
    let mut tasks = JoinSet::new();
    node.drive(&mut tasks);
    let keys = vec![
        polled(0, ClientMd5::Digest(md5(0))),
        PolledKey { tag: 3, ..polled(1, ClientMd5::Digest(md5(0))) },
    ];
    let poll = node.polls.open(keys, ClientLabels::default()).expect("has capacity");
    assert_eq!(poll.changed(|key| node.lookup(key)), Vec::<usize>::new());
    assert_eq!(poll.changed(|_| None), [0, 1]);
    let published = Instant::now();
    let wait = poll.wait(published + seconds(30));
    let publish = async {
        sleep(seconds(3)).await;
        node.publish(1, 8);
    };
    let (end, ()) = tokio::join!(wait, publish);
    let PollResult::Changed { change, tag } = end else { panic!("{end:?}") };
    assert_eq!((&change.key, change.versions.formal, tag), (&key(1), Some(md5(8)), 3));
    assert_eq!(change.at, published + seconds(3));
    node.assert_empty();
}

#[tokio::test(start_paused = true)]
async fn wait_sees_change_made_after_open() {
    let node = Node::new(1);
    let mut tasks = JoinSet::new();
    node.drive(&mut tasks);
    let poll = node.polls.open(polled_keys(0, 0), ClientLabels::default()).expect("has capacity");
    node.publish(0, 1);
    while node.queue.woken() == 0 {
        tokio::task::yield_now().await;
    }
    let end = poll.wait(Instant::now() + seconds(30)).await;
    assert!(matches!(end, PollResult::Changed { .. }), "{end:?}");
    node.assert_empty();
}

#[tokio::test(start_paused = true)]
async fn deadlines_are_never_early_and_at_most_a_tick_late() {
    let node = Node::new(1);
    let mut tasks = JoinSet::new();
    node.drive(&mut tasks);
    let mut waits = JoinSet::new();
    // Shuffle the timeouts so that later polls can have earlier deadlines. Every other poll has no
    // keys.
    for number in 0_u64..500 {
        let timeout = Duration::from_millis((number * 7_919) % 40_000);
        let node = Arc::clone(&node);
        waits.spawn(async move {
            sleep(Duration::from_millis(number * 13)).await;
            let keys = if number % 2 == 0 { polled_keys(0, 0) } else { Vec::new() };
            let start = Instant::now();
            let end = node
                .polls
                .open(keys, ClientLabels::default())
                .expect("has capacity")
                .wait(start + timeout)
                .await;
            assert!(matches!(end, PollResult::TimedOut), "{end:?}");
            let elapsed = start.elapsed();
            assert!(
                elapsed >= timeout && elapsed <= timeout + TICK + Duration::from_millis(2),
                "{elapsed:?}"
            );
        });
    }
    waits.join_all().await;
    node.assert_empty();
}

#[tokio::test(start_paused = true)]
async fn poll_ignores_unchanged_content_and_other_keys() {
    let node = Node::new(2);
    let mut tasks = JoinSet::new();
    node.drive(&mut tasks);
    let poll = node.polls.open(polled_keys(0, 0), ClientLabels::default()).expect("has capacity");
    let noise = async {
        for _ in 0..50 {
            sleep(Duration::from_millis(150)).await;
            node.publish(0, 0);
            node.publish(1, 5);
            // Change the key and revert it before the dispatcher runs.
            node.publish(0, 1);
            node.publish(0, 0);
        }
    };
    let (end, ()) = tokio::join!(poll.wait(Instant::now() + seconds(10)), noise);
    assert!(matches!(end, PollResult::TimedOut), "{end:?}");
    assert_eq!((node.queue.dispatched(), node.queue.woken()), (50, 0));
}

#[tokio::test(start_paused = true)]
async fn drop_frees_poll_at_any_stage() {
    let node = Node::new(20);
    for keys in [0, 1, 2, 20] {
        let open = || {
            let keys = (0..keys).map(|number| polled(number, ClientMd5::Other)).collect();
            node.polls.open(keys, ClientLabels::default()).expect("has capacity")
        };
        drop(open());
        drop(open().wait(Instant::now() + seconds(5)));
        let polls: Vec<LongPoll> = (0..40).map(|_| open()).collect();
        assert_eq!((node.polls.open_polls(), node.polls.total_keys()), (40, 40 * keys));
        assert_eq!((node.index.watched_keys(), node.index.listeners()), (keys, 40 * keys));
        let mut waits: Vec<_> = polls
            .into_iter()
            .map(|poll| Box::pin(poll.wait(Instant::now() + seconds(5))))
            .collect();
        for wait in &mut waits {
            let polled = std::future::poll_fn(|context| {
                Progress::Ready(wait.as_mut().poll(context).is_ready())
            });
            assert!(!polled.await);
        }
        let armed: usize = node.polls.shards.iter().map(|slots| slots.lock().count().1).sum();
        assert_eq!(armed, 40);
        // Drop the polls out of order, to unlink entries from the middle of the deadline lists.
        while !waits.is_empty() {
            drop(waits.swap_remove(waits.len() / 2));
        }
        node.assert_empty();
    }
}

#[tokio::test(start_paused = true)]
async fn completed_poll_leaves_no_timer() {
    let node = Node::new(1);
    let mut tasks = JoinSet::new();
    node.drive(&mut tasks);
    for version in 1..2_000 {
        let poll = node
            .polls
            .open(polled_keys(0, version - 1), ClientLabels::default())
            .expect("has capacity");
        let wait = poll.wait(Instant::now() + seconds(60 + version % 30));
        node.publish(0, version);
        assert!(matches!(wait.await, PollResult::Changed { .. }));
        let armed: usize = node.polls.shards.iter().map(|slots| slots.lock().count().1).sum();
        assert_eq!(armed, 0);
    }
    node.assert_empty();
}

#[tokio::test(start_paused = true)]
async fn close_completes_all_polls_and_background_tasks() {
    let node = Node::new(10);
    let mut tasks = JoinSet::new();
    node.drive(&mut tasks);
    let mut waits = JoinSet::new();
    for number in 0..1_000 {
        let poll = node
            .polls
            .open(polled_keys(number % 10, 0), ClientLabels::default())
            .expect("has capacity");
        waits.spawn(poll.wait(Instant::now() + seconds(30)));
    }
    let not_waiting_yet =
        node.polls.open(polled_keys(0, 0), ClientLabels::default()).expect("has capacity");
    tokio::task::yield_now().await;
    node.polls.close();
    node.queue.close();
    waits.spawn(not_waiting_yet.wait(Instant::now() + seconds(30)));
    for end in waits.join_all().await {
        assert!(matches!(end, PollResult::Closed), "{end:?}");
    }
    assert_eq!(
        node.polls.open(polled_keys(0, 0), ClientLabels::default()).err(),
        Some(PollRejected::Closed)
    );
    tasks.join_all().await;
    node.assert_empty();
}

/// A waker that counts its wakeups.
#[derive(Default)]
struct WakeCounter(AtomicUsize);

impl std::task::Wake for WakeCounter {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

#[test]
fn first_result_wins_and_wakes_latest_waker() {
    let changed = || {
        let change = Notification::new(key(0), PublishedVersions::default(), Instant::now());
        SlotState::Changed(Arc::new(change), 5)
    };
    let ends: [fn() -> SlotState; 2] = [|| SlotState::TimedOut, || SlotState::Closed];
    for later in ends {
        for (first, second) in [(changed(), later()), (later(), changed())] {
            let mut slots = Slots::new(10);
            let id = slots.open(ClientLabels::default()).expect("has capacity");
            slots.arm(id, 7);
            let moved_from = Arc::new(WakeCounter::default());
            let waiting = Arc::new(WakeCounter::default());
            for counter in [&moved_from, &waiting] {
                let waker = Waker::from(Arc::clone(counter));
                assert!(slots.poll(id, &Context::from_waker(&waker)).0.is_none());
            }
            let want = format!("{first:?}");
            let mut wakers = Vec::new();
            assert!(slots.complete(id, first, &mut wakers));
            assert!(!slots.complete(id, second, &mut wakers));
            slots.close(&mut wakers);
            assert!(!slots.expire(9, 10, &mut wakers));
            wakers.into_iter().for_each(Waker::wake);
            let woken = |counter: &WakeCounter| counter.0.load(Ordering::SeqCst);
            assert_eq!((woken(&moved_from), woken(&waiting), slots.count()), (0, 1, (1, 0)));
            let end = slots.poll(id, &Context::from_waker(Waker::noop())).0;
            assert_eq!(format!("{:?}", end.expect("ended")), want);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_of_one_key_wake_once_and_share_response() {
    let node = Node::new(1);
    let mut waits = JoinSet::new();
    let render_count = Arc::new(AtomicUsize::new(0));
    for _ in 0..10_000 {
        let poll =
            node.polls.open(polled_keys(0, 0), ClientLabels::default()).expect("has capacity");
        let render_count = Arc::clone(&render_count);
        waits.spawn(async move {
            let end = poll.wait(Instant::now() + seconds(30)).await;
            let PollResult::Changed { change, .. } = end else { panic!("{end:?}") };
            let body = change.rendered(0, |_| {
                render_count.fetch_add(1, Ordering::SeqCst);
                "body".into()
            });
            assert_eq!(body, "body");
        });
    }
    let bystander =
        node.polls.open(polled_keys(0, 1), ClientLabels::default()).expect("has capacity");
    let mut tasks = JoinSet::new();
    node.drive(&mut tasks);
    node.publish(0, 1);
    waits.join_all().await;
    assert_eq!((node.queue.woken(), render_count.load(Ordering::SeqCst)), (10_000, 1));
    assert_eq!(node.index.listeners(), 1);
    let end = bystander.wait(Instant::now() + seconds(1)).await;
    assert!(matches!(end, PollResult::TimedOut), "{end:?}");
    node.assert_empty();
}

#[tokio::test(start_paused = true)]
async fn node_that_may_be_behind_defers_listeners_with_md5() {
    let node = Node::new(5);
    let mut tasks = JoinSet::new();
    node.drive(&mut tasks);
    let open = |keys| node.polls.open(keys, ClientLabels::default()).expect("has capacity");
    node.index.set_may_be_behind(true);
    let polls =
        [(0, 2), (1, 9), (2, 0), (3, 0), (4, 9)].map(|(key, md5)| open(polled_keys(key, md5)));
    assert!(polls.iter().all(|poll| poll.changed(|key| node.lookup(key)).is_empty()));
    let [newer, outdated, overtaken, _unchanged, disconnected] = polls;
    assert!(newer.changed(|_| None).is_empty());
    drop(disconnected);
    let empty = open(vec![polled(0, ClientMd5::Empty)]);
    assert_eq!(empty.changed(|key| node.lookup(key)), [0]);
    // The node catches up through a version that is older than the client's.
    for (key, version) in [(0, 1), (0, 2), (2, 1)] {
        node.publish(key, version);
        node.queue.flush().await;
    }
    assert_eq!((node.queue.woken(), node.queue.dispatched()), (1, 3));

    node.index.set_may_be_behind(false);
    for (poll, is_notified) in [(empty, true), (outdated, true), (overtaken, true), (newer, false)]
    {
        let end = poll.wait(Instant::now() + seconds(30)).await;
        assert_eq!(matches!(end, PollResult::Changed { .. }), is_notified, "{end:?}");
    }
    assert_eq!(node.queue.dispatched(), 6, "only the deferred keys are dispatched again");
}
