//! Measures listeners without sockets: memory per listener, and notification latency with few and
//! with many listeners.
//!
//! Run with `cargo bench -p quorate-core --bench watch`. Memory is the RSS growth of a child
//! process, excluding the key strings.
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::hint::black_box;
use std::pin::Pin;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Waker};
use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::key::{DataId, Group, GroupKey, NamespaceId};
use quorate_core::long_poll::{PollResult, PollService, PolledKey};
use quorate_core::model::gray::{ClientLabels, PublishedVersions};
use quorate_core::watch::{ClientMd5, NotifyQueue, WaiterId, WatchIndex};
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

const OLD: Md5 = Md5([1; 16]);
const NEW: Md5 = Md5([2; 16]);
const SIZES: [usize; 3] = [10, 100_000, 1_000_000];
/// Number of notifications measured for each listener count in `SIZES`.
const ROUNDS: usize = 4_000;
/// Size of the buffer that is rewritten to evict the CPU caches before a cold measurement.
const FLUSH_BYTES: usize = 96 << 20;

fn main() {
    let mut arguments = std::env::args().skip(1);
    match arguments.next().as_deref() {
        Some("measure") => {
            let numbers: Vec<usize> = arguments.filter_map(|number| number.parse().ok()).collect();
            let [keys, polls, keys_per_poll] = numbers[..] else { return };
            println!("{}", measure_bytes(keys, polls, keys_per_poll));
        }
        // Measure only with `--bench`, because `cargo test --all-targets` also runs this binary.
        Some("--bench") => {
            print_bytes();
            print_with_tasks();
            print_single_thread();
            print_hot_key();
        }
        _ => println!("run by cargo bench"),
    }
}

fn key(number: usize) -> GroupKey {
    let data_id = DataId::parse(&format!("application-{number:09}.yaml")).expect("valid");
    let group = Group::parse("DEFAULT_GROUP").expect("valid");
    GroupKey::new(&NamespaceId::public(), &group, &data_id)
}

fn polled(key: &GroupKey) -> PolledKey {
    PolledKey { key: key.clone(), md5: ClientMd5::Digest(OLD), tag: 0 }
}

struct Node {
    index: Arc<WatchIndex>,
    queue: NotifyQueue,
    polls: Arc<PollService>,
}

impl Node {
    fn new() -> Arc<Self> {
        let index = Arc::new(WatchIndex::new());
        Arc::new(Self {
            queue: NotifyQueue::new(Arc::clone(&index)),
            polls: PollService::new(Arc::clone(&index), Instant::now()),
            index,
        })
    }

    fn close(&self) {
        self.queue.close();
        self.polls.close();
    }

    /// Opens a long poll and polls its future once, so that it is waiting.
    fn open_poll(
        &self,
        keys: Vec<PolledKey>,
    ) -> Pin<Box<impl Future<Output = PollResult> + use<>>> {
        let deadline = Instant::now() + Duration::from_secs(100_000);
        let mut wait = Box::pin(
            self.polls.open(keys, ClientLabels::default()).expect("has capacity").wait(deadline),
        );
        assert!(wait.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        wait
    }
}

// Memory measurements

fn resident_bytes() -> usize {
    let text = std::fs::read_to_string("/proc/self/statm").expect("Linux");
    let pages: usize = text.split(' ').nth(1).and_then(|pages| pages.parse().ok()).expect("pages");
    pages * 4096
}

/// Returns the RSS growth caused by `polls` long polls, each on `each` keys out of a pool of
/// `keys`. If `polls` is 0, registers one listener per key directly in the watch index.
fn measure_bytes(keys: usize, polls: usize, each: usize) -> usize {
    let keys: Vec<GroupKey> = (0..keys).map(key).collect();
    let node = Node::new();
    let before = resident_bytes();
    if polls == 0 {
        for key in &keys {
            let waiter = WaiterId::new(0).expect("a number");
            let id = node.index.listen(key.clone(), ClientMd5::Digest(OLD), 0, waiter);
            assert!(id.is_some());
        }
        return resident_bytes() - before;
    }
    let mut chosen = keys.iter().cycle();
    let held: Vec<_> = (0..polls)
        .map(|_| node.open_poll(chosen.by_ref().take(each).map(polled).collect()))
        .collect();
    assert_eq!((held.len(), node.index.listeners()), (polls, polls * each));
    resident_bytes() - before
}

fn measure_in_child(keys: usize, polls: usize, each: usize) -> f64 {
    let mut child = Command::new(std::env::current_exe().expect("a path"));
    let numbers = [keys, polls, each].map(|number| number.to_string());
    let output = child.arg("measure").args(numbers).output().expect("runs");
    String::from_utf8_lossy(&output.stdout).trim().parse().expect("a number")
}

#[expect(clippy::cast_precision_loss, reason = "approximate values for display")]
fn print_bytes() {
    for count in [100_000, 1_000_000] {
        let bytes = measure_in_child(count, 0, 0) / count as f64;
        println!("listener in the index, {count} each of its own key: {bytes:.1} B");
        let bytes = measure_in_child(count, count, 1) / count as f64;
        println!("held poll of one key with its future, {count}: {bytes:.1} B each");
    }
    let mut worst = 0.0_f64;
    for (keys, polls, each) in [
        (1_000_000, 1_000, 1_000),
        (1_000_000, 10_000, 100),
        (1_000, 1_000, 1_000),
        (10_000, 10_000, 100),
    ] {
        let base = measure_in_child(keys, polls, 1);
        let further = (measure_in_child(keys, polls, each) - base) / (polls * (each - 1)) as f64;
        println!("further key, {polls} polls of {each} keys out of {keys}: {further:.1} B");
        worst = worst.max(further);
    }
    println!("further key, worst: {worst:.1} B (to reach: at most 64)");
}

// Latency measurements

/// A node with single-key long polls, and the latencies measured on it.
struct Scenario<W> {
    node: Arc<Node>,
    keys: Vec<GroupKey>,
    waits: Vec<W>,
    times: Vec<Duration>,
}

impl<W> Scenario<W> {
    fn new(count: usize, open_poll: impl Fn(&Arc<Node>, PolledKey) -> W) -> Self {
        let node = Node::new();
        // Each waiter allocates its own key, as a real request does.
        let waits = (0..count).map(|number| open_poll(&node, polled(&key(number)))).collect();
        Self { node, keys: (0..count).map(key).collect(), waits, times: Vec::new() }
    }

    /// Returns the next key and its waiter, in an order that defeats CPU prefetching. Reads the
    /// key's bytes first, so that they are in the CPU cache as they are after a real publish.
    fn next(&mut self, round: usize) -> Option<(&Arc<Node>, &GroupKey, &mut W)> {
        let number = round * 7_368_787 % self.keys.len();
        let key = self.keys.get(number)?;
        black_box(key.as_str().bytes().map(usize::from).sum::<usize>());
        Some((&self.node, key, self.waits.get_mut(number)?))
    }
}

/// Prints the median latency for each listener count, and its ratio to that of the first count. The
/// callers measure the counts in rotation, so that background load affects all equally.
fn print_ratios<W>(label: &str, scenarios: &mut [Scenario<W>]) {
    let times: Vec<(usize, Duration)> = scenarios
        .iter_mut()
        .map(|scenarios| (scenarios.keys.len(), median(std::mem::take(&mut scenarios.times))))
        .collect();
    let among_few = times.first().map_or(0.0, |(_, time)| time.as_secs_f64());
    for (count, time) in times {
        let ratio = time.as_secs_f64() / among_few;
        println!("{label}: {time:.2?} among {count} listeners, {ratio:.2} x");
    }
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

/// Measures from queueing a change to the end of the wait, on this thread and without a scheduler.
fn print_single_thread() {
    let mut flush = vec![0_u64; FLUSH_BYTES / 8];
    let mut context = Context::from_waker(Waker::noop());
    let mut all =
        SIZES.map(|count| Scenario::new(count, |node, polled| node.open_poll(vec![polled])));
    let nodes = all.each_ref().map(|scenario| Arc::clone(&scenario.node));
    let mut dispatchers = nodes.each_ref().map(|node| {
        Box::pin(node.queue.run(|_| PublishedVersions::formal(Some(NEW)), &*node.polls))
    });
    for (label, rounds, cold) in [("cold", ROUNDS / 20, true), ("warm", ROUNDS, false)] {
        for round in 1..=rounds {
            for (scenario, dispatcher) in all.iter_mut().zip(&mut dispatchers) {
                let words = flush.iter_mut().step_by(8).take(if cold { usize::MAX } else { 0 });
                words.for_each(|word| *word = black_box(*word + 1));
                let Some((node, key, wait)) = scenario.next(round) else { return };
                let start = Instant::now();
                node.queue.queue(key, start);
                assert!(dispatcher.as_mut().poll(&mut context).is_pending());
                assert!(wait.as_mut().poll(&mut context).is_ready());
                let time = start.elapsed();
                *wait = node.open_poll(vec![polled(key)]);
                scenario.times.push(time);
            }
        }
        print_ratios(&format!("change to end of wait on one thread, caches {label}"), &mut all);
    }
}

fn spawn_poll(runtime: &Runtime, node: &Arc<Node>, polled: PolledKey, done: &Sender<Duration>) {
    let (node, done) = (Arc::clone(node), done.clone());
    runtime.spawn(async move {
        // The poll is rejected only after the measurement has ended and closed the service.
        let Ok(poll) = node.polls.open(vec![polled], ClientLabels::default()) else { return };
        let end = poll.wait(Instant::now() + Duration::from_secs(100_000)).await;
        if let PollResult::Changed { change, .. } = end {
            done.send(change.at.elapsed()).expect("the bench waits");
        }
    });
}

fn spawn_dispatcher(runtime: &Runtime, node: &Arc<Node>) {
    let node = Arc::clone(node);
    runtime.spawn(async move {
        node.queue.run(|_| PublishedVersions::formal(Some(NEW)), &*node.polls).await
    });
}

fn wait_for_listeners(node: &Node, count: usize) {
    // Registration emits no event, so poll the index until all listeners are present.
    let end = Instant::now() + Duration::from_secs(30);
    while node.index.listeners() < count {
        assert!(Instant::now() < end, "{count} listeners");
        std::thread::sleep(Duration::from_micros(50));
    }
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_time().build().expect("runs")
}

/// Measures the production path: a separate thread queues the change, one task dispatches it, and
/// the long poll's task receives it.
fn print_with_tasks() {
    let runtime = runtime();
    let (done, ends) = channel();
    let open_poll = |node: &Arc<Node>, polled| spawn_poll(&runtime, node, polled, &done);
    let mut all = SIZES.map(|count| Scenario::new(count, open_poll));
    for scenario in &all {
        wait_for_listeners(&scenario.node, scenario.keys.len());
        spawn_dispatcher(&runtime, &scenario.node);
    }
    for round in 1..=ROUNDS {
        for scenario in &mut all {
            let Some((node, key, ())) = scenario.next(round) else { return };
            node.queue.queue(key, Instant::now());
            let time = ends.recv().expect("woken");
            open_poll(node, polled(key));
            scenario.times.push(time);
            wait_for_listeners(&scenario.node, scenario.keys.len());
        }
    }
    print_ratios("change to end of wait, with tasks", &mut all);
    all.iter().for_each(|scenario| scenario.node.close());
}

/// Measures the time until the last waiter of one key is notified.
fn print_hot_key() {
    for count in [1_000, 10_000, 100_000] {
        let (runtime, node) = (runtime(), Node::new());
        let (done, ends) = channel();
        spawn_dispatcher(&runtime, &node);
        (0..count).for_each(|_| spawn_poll(&runtime, &node, polled(&key(0)), &done));
        wait_for_listeners(&node, count);
        node.queue.queue(&key(0), Instant::now());
        let last = (0..count).filter_map(|_| ends.recv().ok()).max().unwrap_or_default();
        println!("change to the last of {count} waiters of one key: {last:.2?}");
        node.close();
    }
}
