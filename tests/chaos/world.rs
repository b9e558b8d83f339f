//! One chaos run: starts the nodes and clients, injects faults, then runs the final checks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::gaps::{self, Timeline};
use crate::harness::{Client, Key, Node, Options, READY_TIMEOUT, TestRng, wait_until};
use crate::history::History;
use crate::{client, faults, listener, net, services, verify};

pub(crate) const NODES: usize = 3;
const WRITERS: usize = 6;
const READERS: usize = 3;
const LISTENERS: usize = 12;
/// Number of long-lived instances of each type: heartbeat-based and connection-based.
const INSTANCES: u64 = 5;
/// Number of keys that are written throughout the run. The other keys are replaced with new ones at
/// every `KEY_ROTATION`.
pub(crate) const LONG_LIVED_KEYS: usize = 4;
/// Number of keys in use at a time.
pub(crate) const ACTIVE_KEYS: usize = 12;
/// Key rotation interval. It keeps each key's history short enough for the linearizability search.
const KEY_ROTATION: Duration = Duration::from_secs(4);
/// Index of the node that has the small disk. The next constant is the size of that disk.
pub(crate) const SMALL_DISK: usize = 2;
const SMALL_DISK_BYTES: &str = "96m";
/// Minimum numbers of writes, reads, notifications and checked instance lists per second. They
/// prevent a run from passing because almost nothing happened.
const MIN_WRITE_RATE: u64 = 10;
const MIN_READ_RATE: u64 = 10;
const MIN_NOTIFICATION_RATE: u64 = 2;
const MIN_LIST_RATE: u64 = 2;
/// Writes count as recovered when the last acknowledged write is at most this old.
const RECOVERED_GAP: Duration = Duration::from_millis(200);

/// State shared by all clients.
pub(crate) struct World {
    pub(crate) clients: Vec<Client>,
    pub(crate) history: Mutex<History>,
    /// The content that each listener last read for its keys.
    pub(crate) listener_states: Mutex<BTreeMap<usize, listener::ListenerState>>,
    pub(crate) services: Mutex<services::Services>,
    pub(crate) violations: Mutex<Vec<String>>,
    pub(crate) is_over: AtomicBool,
    pub(crate) writes: AtomicU64,
    pub(crate) rejected: AtomicU64,
    pub(crate) unknown: AtomicU64,
    pub(crate) reads: AtomicU64,
    pub(crate) notifications: AtomicU64,
    /// Number of instance lists checked. The next field counts deregistered instances.
    pub(crate) lists: AtomicU64,
    pub(crate) deregistrations: AtomicU64,
    pub(crate) gap: Mutex<Gap>,
    pub(crate) timeline: Mutex<Timeline>,
    /// The longest time without an acknowledged write after each leader kill.
    pub(crate) outages: Mutex<Vec<Duration>>,
    started: Instant,
}

/// Tracks the time between acknowledged writes.
pub(crate) struct Gap {
    /// Time of the last acknowledged write.
    last: Instant,
    longest: Duration,
    /// Time of the last leader kill.
    leader_killed_at: Instant,
    /// Longest gap since the last leader kill.
    longest_since_kill: Duration,
}

impl World {
    /// Returns the index of a random key that is currently in use.
    pub(crate) fn key(&self, seed: &mut TestRng) -> usize {
        let rotation = usize::try_from(self.started.elapsed().as_secs() / KEY_ROTATION.as_secs())
            .expect("short");
        let at = seed.below(ACTIVE_KEYS);
        if at < LONG_LIVED_KEYS && seed.below(4) == 0 {
            at
        } else {
            ACTIVE_KEYS * (rotation + 1) + at
        }
    }

    pub(crate) fn keys(&self) -> usize {
        let rotations = usize::try_from(self.started.elapsed().as_secs() / KEY_ROTATION.as_secs())
            .expect("short");
        ACTIVE_KEYS * (rotations + 2)
    }

    /// Returns the time since the start of the run.
    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    pub(crate) fn report_violation(&self, message: String) {
        println!("VIOLATION {message}");
        self.violations.lock().push(message);
    }

    pub(crate) fn acknowledged(&self) {
        self.writes.fetch_add(1, Ordering::Relaxed);
        let mut gap = self.gap.lock();
        let since_last_write = gap.last.elapsed();
        gap.longest = gap.longest.max(since_last_write);
        gap.longest_since_kill =
            gap.longest_since_kill.max(since_last_write.min(gap.leader_killed_at.elapsed()));
        gap.last = Instant::now();
    }

    /// Starts measuring the outage from a leader kill. A gap left by the previous fault does not
    /// count.
    pub(crate) fn begin_outage(&self) {
        let mut gap = self.gap.lock();
        (gap.leader_killed_at, gap.longest_since_kill) = (Instant::now(), Duration::ZERO);
    }

    /// Waits for writes to resume and returns the longest gap since the leader kill.
    pub(crate) async fn end_outage(&self) -> Duration {
        wait_until("writes to resume", READY_TIMEOUT, async || {
            (self.gap.lock().last.elapsed() < RECOVERED_GAP).then_some(())
        })
        .await;
        let longest_since_kill = self.gap.lock().longest_since_kill;
        self.outages.lock().push(longest_since_kill);
        longest_since_kill
    }
}

pub(crate) fn key(number: usize) -> Key {
    Key::new(format!("key-{number}"))
}

/// Injects faults for `length`, then checks the invariants.
pub(crate) fn run(length: Duration) {
    net::set_up(NODES);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    runtime.expect("a runtime").block_on(run_scenario(length));
}

async fn run_scenario(length: Duration) {
    let mut seed = TestRng::new("chaos");
    let directory = tempfile::tempdir().expect("a directory");
    let secret = directory.path().join("secret");
    std::fs::write(&secret, "not for anybody but these nodes").expect("a file");
    let mut nodes = start(secret.to_str().expect("a path")).await;
    let now = Instant::now();
    let world = Arc::new(World {
        clients: nodes.iter().map(|node| node.client().clone()).collect(),
        history: Mutex::default(),
        listener_states: Mutex::default(),
        services: Mutex::default(),
        violations: Mutex::default(),
        is_over: AtomicBool::new(false),
        writes: AtomicU64::new(0),
        rejected: AtomicU64::new(0),
        unknown: AtomicU64::new(0),
        reads: AtomicU64::new(0),
        notifications: AtomicU64::new(0),
        lists: AtomicU64::new(0),
        deregistrations: AtomicU64::new(0),
        gap: Mutex::new(Gap {
            last: now,
            longest: Duration::ZERO,
            leader_killed_at: now,
            longest_since_kill: Duration::ZERO,
        }),
        timeline: Mutex::default(),
        outages: Mutex::default(),
        started: now,
    });
    verify::remote_admin_denied(&world).await;
    let mut busy = JoinSet::new();
    // Use a plain thread. After a panic, the runtime would wait forever for a `spawn_blocking`
    // task.
    let probed = Arc::clone(&world);
    let probe = std::thread::spawn(move || gaps::record_stalls(&probed));
    for number in 0..WRITERS {
        busy.spawn(client::write(Arc::clone(&world), number, seed.next()));
    }
    for number in 0..READERS {
        busy.spawn(client::read(Arc::clone(&world), WRITERS + number, seed.next()));
    }
    let mut listening = JoinSet::new();
    for number in 0..LISTENERS {
        listening.spawn(listener::listen(Arc::clone(&world), number, seed.next()));
    }
    for number in 0..INSTANCES {
        listening.spawn(services::run_heartbeat_instance(
            Arc::clone(&world),
            100 + number,
            seed.next(),
        ));
        listening.spawn(services::run_connected_instance(
            Arc::clone(&world),
            200 + number,
            seed.next(),
        ));
    }
    for _ in 0..2 {
        busy.spawn(services::run_short_lived_instances(Arc::clone(&world), seed.next()));
    }
    for node in 0..NODES {
        listening.spawn(services::check_lists(Arc::clone(&world), node));
    }
    let done = faults::run(&world, &mut nodes, &mut seed, length).await;
    let elapsed_seconds = world.started.elapsed().as_secs().max(1);
    let end = world.elapsed();
    world.is_over.store(true, Ordering::Relaxed);
    busy.join_all().await;
    probe.join().expect("the stall probe");
    verify::write_gaps(&world, end);
    verify::converged(&world, &nodes).await;
    services::converged(&world).await;
    listening.abort_all();
    report(&world, &done, elapsed_seconds);
    verify::history(&world);
    let violations = world.violations.lock();
    assert!(
        violations.is_empty(),
        "{} invariant violations, the first: {}",
        violations.len(),
        violations[0]
    );
    drop(nodes);
    drop(directory);
}

async fn start(secret: &str) -> Vec<Node> {
    let peers: Vec<_> = (0..NODES).map(|node| net::addresses(node)[0]).collect();
    let options = Options::small_log().with("--cluster-secret-file", secret);
    // Clients connect from another network namespace, so the nodes listen on non-loopback addresses
    // and would enforce access control by default.
    let options = options.with("--auth", "off");
    let mut nodes = Vec::new();
    for number in 0..NODES {
        let mut node = Node::new(net::addresses(number), &peers, &options);
        node.set_wrapper(net::wrapper(number));
        if let Ok(binary) = std::env::var("QUORATE_BINARY") {
            node.set_binary(&binary);
        }
        let data = node.data_dir();
        std::fs::create_dir_all(&data).expect("a data directory");
        if number == SMALL_DISK {
            let data = data.to_str().expect("a path");
            net::run(&format!("mount -t tmpfs -o size={SMALL_DISK_BYTES} tmpfs {data}"));
        }
        node.start();
        nodes.push(node);
    }
    for node in &nodes {
        wait_until("the cluster", READY_TIMEOUT, async || {
            node.client().is_ready().await.then_some(())
        })
        .await;
    }
    nodes
}

/// Prints the run's statistics and reports a violation if there was too little activity.
fn report(world: &World, done: &BTreeMap<&'static str, u32>, seconds: u64) {
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let (writes, reads, notifications) =
        (count(&world.writes), count(&world.reads), count(&world.notifications));
    let lists = count(&world.lists);
    let faults: Vec<_> = done.iter().map(|(name, times)| format!("{name} {times}")).collect();
    println!(
        "chaos: {seconds} s, {writes} writes acknowledged, {} rejected, {} unknown, {reads} \
         linearizable reads, {notifications} change notifications, {} instances deregistered, {lists} \
         instance lists checked; longest time without an acknowledged write {:.1} s; faults: {}",
        count(&world.rejected),
        count(&world.unknown),
        count(&world.deregistrations),
        world.gap.lock().longest.as_secs_f64(),
        faults.join(", ")
    );
    let mut outages = world.outages.lock().clone();
    outages.sort_unstable();
    println!("write outage after each leader kill: {outages:.1?}");
    for (what, number, min_rate) in [
        ("writes", writes, MIN_WRITE_RATE),
        ("reads", reads, MIN_READ_RATE),
        ("change notifications", notifications, MIN_NOTIFICATION_RATE),
        ("lists", lists, MIN_LIST_RATE),
    ] {
        if number < min_rate * seconds {
            world.report_violation(format!(
                "only {number} {what} in {seconds} s: too few for a meaningful test"
            ));
        }
    }
}
