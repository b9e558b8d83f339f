//! The load generator. Clients run in a closed loop, or in an open loop at a fixed arrival rate.
//!
//! Each thread has its own runtime, so tasks do not migrate between threads. Open-loop latency is
//! measured from the time a request was due, not from when it was sent. This avoids coordinated
//! omission when a server stalls.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::measure::{ResourceUsage, Window, histogram, micros};

const WARM_UP: u8 = 0;
const RECORD: u8 = 1;
const STOP: u8 = 2;
/// Time allowed for in-flight requests to finish after the window.
const GRACE: Duration = Duration::from_secs(10);
/// Maximum number of open-loop requests that are due and queued for one client. Further requests
/// are dropped and counted as errors.
const BACKLOG: usize = 4096;

/// A client that sends one request at a time.
pub(crate) trait Client: Send + 'static {
    /// Sends one request and checks the response.
    fn call(&mut self) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// Connects the clients of one thread.
pub(crate) trait Fleet: Sync {
    type Client: Client;

    /// Creates one client per index. Tasks that drive shared connections are spawned in `drivers`.
    fn connect(
        &self,
        indices: &[usize],
        drivers: &mut JoinSet<()>,
    ) -> impl Future<Output = anyhow::Result<Vec<Self::Client>>>;
}

/// Per-client generator of pseudorandom keys, and of stamps: numbers that make each published value
/// unique.
pub(crate) struct KeyGenerator {
    state: u64,
    stamp: u64,
    keys: u64,
}

impl KeyGenerator {
    pub(crate) fn new(client: usize, keys: u64) -> Self {
        let client = client as u64 + 1;
        let since_epoch = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        // A stamp has 16 digits: four for the client and the rest for time and a counter, so that
        // no window repeats the values of an earlier one.
        let stamp = client * 1_000_000_000_000 + since_epoch.as_secs() % 10_000 * 100_000_000;
        Self { state: client.wrapping_mul(0x9E37_79B9_7F4A_7C15), stamp, keys: keys.max(1) }
    }

    /// Returns the next key index and stamp.
    pub(crate) fn next(&mut self) -> (u64, u64) {
        // xorshift64: cheap, and good enough to spread keys.
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        self.stamp += 1;
        self.last()
    }

    /// Returns the key index and stamp that [`Self::next`] last returned.
    pub(crate) const fn last(&self) -> (u64, u64) {
        (self.state % self.keys, self.stamp)
    }
}

/// The concurrency, rate and duration of a load.
#[derive(Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) clients: usize,
    pub(crate) threads: usize,
    pub(crate) warm_up: Duration,
    pub(crate) window: Duration,
    /// Requests per second in an open loop, or `None` for a closed loop.
    pub(crate) rate: Option<u32>,
}

/// The scheduled time of a request, and whether its result is recorded.
#[derive(Clone, Copy)]
struct Arrival {
    due: Instant,
    is_measured: bool,
}

struct Recorder {
    phase: Arc<AtomicU8>,
    latencies: Mutex<Histogram<u64>>,
    errors: AtomicU64,
}

impl Recorder {
    fn record(&self, outcome: &anyhow::Result<()>, latency: Duration) {
        if outcome.is_ok() {
            // The histogram saturates at two minutes, far beyond every other timeout.
            self.latencies.lock().saturating_record(micros(latency));
        } else {
            self.errors.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Connects all clients, runs the warm-up and the measurement window, and returns the results.
/// Calls `usage` at both ends of the window to read the servers' counters.
pub(crate) fn run<F: Fleet>(
    plan: &Plan,
    fleet: &F,
    usage: impl Fn() -> anyhow::Result<ResourceUsage>,
) -> anyhow::Result<Window> {
    run_and_check(plan, fleet, usage, || Ok(()))
}

/// Like [`run`], and calls `check` after the last response, while the clients are still connected.
pub(crate) fn run_and_check<F: Fleet>(
    plan: &Plan,
    fleet: &F,
    usage: impl Fn() -> anyhow::Result<ResourceUsage>,
    check: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Window> {
    let threads = plan.threads.clamp(1, plan.clients.max(1));
    let phase = Arc::new(AtomicU8::new(WARM_UP));
    let barrier = Barrier::new(threads + 1);
    let mut feeds = Vec::new();
    let mut queues = Vec::new();
    for _ in 0..threads {
        let indices: Vec<usize> = (queues.len()..plan.clients).step_by(threads).collect();
        let mut queue = Vec::new();
        for _ in plan.rate.iter().flat_map(|_| &indices) {
            let (feed, arrivals) = mpsc::channel(BACKLOG);
            feeds.push(feed);
            queue.push(arrivals);
        }
        queues.push((indices, queue));
    }
    std::thread::scope(|scope| {
        let mut workers = Vec::new();
        for (indices, queue) in queues {
            let recorder = Arc::new(Recorder {
                phase: Arc::clone(&phase),
                latencies: Mutex::new(histogram()?),
                errors: AtomicU64::new(0),
            });
            let barrier = &barrier;
            let shared = Arc::clone(&recorder);
            workers.push((
                shared,
                scope.spawn(move || run_thread(fleet, &indices, queue, &recorder, barrier)),
            ));
        }
        barrier.wait();
        let timed = run_phases(plan, &phase, feeds, usage);
        // Stop the threads even if reading the counters failed.
        phase.store(STOP, Ordering::Relaxed);
        let mut latencies = histogram()?;
        let mut errors = 0;
        let mut connected = Vec::new();
        for (recorder, worker) in workers {
            connected.push(worker.join().map_err(|_| anyhow::anyhow!("a load thread panicked"))??);
            latencies.add(&*recorder.latencies.lock())?;
            errors += recorder.errors.load(Ordering::Relaxed);
        }
        let (elapsed, usage, dropped) = timed?;
        check()?;
        drop(connected);
        Ok(Window { elapsed, latencies, errors: errors + dropped, usage })
    })
}

/// Runs the warm-up and the measurement window. Returns the window's length, the servers' resource
/// usage and the number of open-loop requests that were dropped.
fn run_phases(
    plan: &Plan,
    phase: &AtomicU8,
    feeds: Vec<mpsc::Sender<Arrival>>,
    usage: impl Fn() -> anyhow::Result<ResourceUsage>,
) -> anyhow::Result<(Duration, ResourceUsage, u64)> {
    pace(plan, &feeds, plan.warm_up, false);
    let before = usage()?;
    phase.store(RECORD, Ordering::Relaxed);
    let started = Instant::now();
    let dropped = pace(plan, &feeds, plan.window, true);
    phase.store(STOP, Ordering::Relaxed);
    let elapsed = started.elapsed();
    drop(feeds);
    let after = usage()?;
    let fsyncs = after.fsyncs.zip(before.fsyncs).map(|(after, before)| after - before);
    let cpu = after.cpu.saturating_sub(before.cpu);
    Ok((elapsed, ResourceUsage { cpu, fsyncs, rss_bytes: after.rss_bytes }, dropped))
}

/// Waits for `length`, distributing arrivals round-robin in open-loop mode. Returns the number
/// dropped because a client's queue was full.
fn pace(plan: &Plan, feeds: &[mpsc::Sender<Arrival>], length: Duration, is_measured: bool) -> u64 {
    let started = Instant::now();
    let Some(rate) = plan.rate.filter(|rate| *rate > 0 && !feeds.is_empty()) else {
        std::thread::sleep(length);
        return 0;
    };
    let mut dropped = 0;
    for (count, feed) in (0_u32..).zip(feeds.iter().cycle()) {
        let due = started + Duration::from_secs_f64(f64::from(count) / f64::from(rate));
        if due >= started + length {
            break;
        }
        // Use `thread::sleep`, which is accurate to about 50 µs. Tokio's timer is accurate only to
        // 1 ms.
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if feed.try_send(Arrival { due, is_measured }).is_err() {
            dropped += 1;
        }
    }
    dropped
}

/// Runs one load thread: connects its clients, waits for the other threads, and sends load until
/// stopped. Returns the clients, and the runtime that their sockets need.
fn run_thread<F: Fleet>(
    fleet: &F,
    indices: &[usize],
    queue: Vec<mpsc::Receiver<Arrival>>,
    recorder: &Arc<Recorder>,
    barrier: &Barrier,
) -> anyhow::Result<(Vec<F::Client>, Runtime)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let mut drivers = JoinSet::new();
    let connected = runtime
        .as_ref()
        .map(|runtime| runtime.block_on(async { fleet.connect(indices, &mut drivers).await }));
    // Reach the barrier even after an error, because the other threads wait for it.
    barrier.wait();
    let clients = connected.ok().context("no runtime")?.context("connecting the clients")?;
    let runtime = runtime?;
    let mut stopped = Vec::new();
    runtime.block_on(async {
        let mut loops = JoinSet::new();
        let mut queue = queue.into_iter();
        for client in clients {
            let recorder = Arc::clone(recorder);
            match queue.next() {
                Some(arrivals) => loops.spawn(open_loop(client, arrivals, recorder)),
                None => loops.spawn(closed_loop(client, recorder)),
            };
        }
        while recorder.phase.load(Ordering::Relaxed) != STOP && !loops.is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let drained = async {
            while let Some(client) = loops.join_next().await {
                stopped.extend(client);
            }
        };
        let in_time = tokio::time::timeout(GRACE, drained).await.is_ok();
        if !in_time {
            // Count unfinished requests as errors.
            recorder.errors.fetch_add(loops.len() as u64, Ordering::Relaxed);
        }
    });
    Ok((stopped, runtime))
}

async fn closed_loop<C: Client>(mut client: C, recorder: Arc<Recorder>) -> C {
    while recorder.phase.load(Ordering::Relaxed) != STOP {
        let started = Instant::now();
        let outcome = client.call().await;
        if recorder.phase.load(Ordering::Relaxed) == RECORD {
            recorder.record(&outcome, started.elapsed());
        }
        back_off_after_error(&outcome).await;
    }
    client
}

async fn open_loop<C: Client>(
    mut client: C,
    mut arrivals: mpsc::Receiver<Arrival>,
    recorder: Arc<Recorder>,
) -> C {
    while let Some(arrival) = arrivals.recv().await {
        let outcome = client.call().await;
        if arrival.is_measured {
            recorder.record(&outcome, arrival.due.elapsed());
        }
        back_off_after_error(&outcome).await;
    }
    client
}

/// Backs off after an error, to avoid a busy loop against a server that fails fast.
async fn back_off_after_error(outcome: &anyhow::Result<()>) {
    if outcome.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
