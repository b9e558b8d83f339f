//! One chaos run: starts the nodes and clients, injects faults, then runs the final checks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::gaps::{self, Timeline};
use crate::harness::{Client, Key, Node, Options, READY, Seed, wait_until};
use crate::history::History;
use crate::{client, faults, judge, listener, net, services};

pub(crate) const NODES: usize = 3;
const WRITERS: usize = 6;
const READERS: usize = 3;
const LISTENERS: usize = 12;
/// Number of long-lived instances of each type: heartbeat-based and connection-based.
const INSTANCES: u64 = 5;
/// Number of keys that are written throughout the run. The other keys rotate.
pub(crate) const LASTING: usize = 4;
/// Number of keys in use at a time.
pub(crate) const KEYS_AT_ONCE: usize = 12;
/// Key rotation interval. It keeps each key's history short enough for the linearizability search.
const TURN: Duration = Duration::from_secs(4);
/// The node with the small disk, and the size of that disk.
pub(crate) const SMALL_DISK: usize = 2;
const SMALL_DISK_BYTES: &str = "96m";
/// Minimum rates per second. They prevent a run from passing because almost nothing happened.
const LEAST_WRITES: u64 = 10;
const LEAST_READS: u64 = 10;
const LEAST_NEWS: u64 = 2;
const LEAST_LISTS: u64 = 2;
/// Writes count as recovered when the last one is more recent than this.
const FLOWING: Duration = Duration::from_millis(200);

/// State shared by all clients.
pub(crate) struct World {
    pub(crate) clients: Vec<Client>,
    pub(crate) history: Mutex<History>,
    /// The content that each listener last read for its keys.
    pub(crate) beliefs: Mutex<BTreeMap<usize, listener::Belief>>,
    pub(crate) services: Mutex<services::Services>,
    pub(crate) wrong: Mutex<Vec<String>>,
    pub(crate) is_over: AtomicBool,
    pub(crate) writes: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) unknown: AtomicU64,
    pub(crate) reads: AtomicU64,
    pub(crate) news: AtomicU64,
    /// Number of instance lists checked. The next field counts deregistered instances.
    pub(crate) lists: AtomicU64,
    pub(crate) passed: AtomicU64,
    pub(crate) gap: Mutex<Gap>,
    pub(crate) timeline: Mutex<Timeline>,
    /// The longest time without an acknowledged write after each leader kill.
    pub(crate) outages: Mutex<Vec<Duration>>,
    begun: Instant,
}

/// Tracks the time between acknowledged writes.
pub(crate) struct Gap {
    /// Time of the last acknowledged write.
    last: Instant,
    longest: Duration,
    /// Time of the last leader kill.
    death: Instant,
    /// Longest gap since the last leader kill.
    lately: Duration,
}

impl World {
    /// Returns the index of a random key that is currently in use.
    pub(crate) fn key(&self, seed: &mut Seed) -> usize {
        let turn = usize::try_from(self.begun.elapsed().as_secs() / TURN.as_secs()).expect("short");
        let at = seed.below(KEYS_AT_ONCE);
        if at < LASTING && seed.below(4) == 0 { at } else { KEYS_AT_ONCE * (turn + 1) + at }
    }

    pub(crate) fn keys(&self) -> usize {
        let turns =
            usize::try_from(self.begun.elapsed().as_secs() / TURN.as_secs()).expect("short");
        KEYS_AT_ONCE * (turns + 2)
    }

    /// Returns the time since the start of the run.
    pub(crate) fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    pub(crate) fn broken(&self, why: String) {
        println!("VIOLATION {why}");
        self.wrong.lock().push(why);
    }

    pub(crate) fn acknowledged(&self) {
        self.writes.fetch_add(1, Ordering::Relaxed);
        let mut gap = self.gap.lock();
        let quiet = gap.last.elapsed();
        gap.longest = gap.longest.max(quiet);
        gap.lately = gap.lately.max(quiet.min(gap.death.elapsed()));
        gap.last = Instant::now();
    }

    /// Starts measuring the outage from a leader kill. A gap left by the previous fault does not
    /// count.
    pub(crate) fn begin_outage(&self) {
        let mut gap = self.gap.lock();
        (gap.death, gap.lately) = (Instant::now(), Duration::ZERO);
    }

    /// Waits for writes to resume and returns the longest gap since the leader kill.
    pub(crate) async fn end_outage(&self) -> Duration {
        wait_until("writes to resume", READY, async || {
            (self.gap.lock().last.elapsed() < FLOWING).then_some(())
        })
        .await;
        let lately = self.gap.lock().lately;
        self.outages.lock().push(lately);
        lately
    }
}

pub(crate) fn key(number: usize) -> Key {
    Key::new(format!("key-{number}"))
}

/// Injects faults for `length`, then checks the invariants.
pub(crate) fn run(length: Duration) {
    net::lay(NODES);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    runtime.expect("a runtime").block_on(go(length));
}

async fn go(length: Duration) {
    let mut seed = Seed::new("chaos");
    let home = tempfile::tempdir().expect("a directory");
    let secret = home.path().join("secret");
    std::fs::write(&secret, "not for anybody but these nodes").expect("a file");
    let mut nodes = start(secret.to_str().expect("a path")).await;
    let now = Instant::now();
    let world = Arc::new(World {
        clients: nodes.iter().map(|node| node.client().clone()).collect(),
        history: Mutex::default(),
        beliefs: Mutex::default(),
        services: Mutex::default(),
        wrong: Mutex::default(),
        is_over: AtomicBool::new(false),
        writes: AtomicU64::new(0),
        refused: AtomicU64::new(0),
        unknown: AtomicU64::new(0),
        reads: AtomicU64::new(0),
        news: AtomicU64::new(0),
        lists: AtomicU64::new(0),
        passed: AtomicU64::new(0),
        gap: Mutex::new(Gap {
            last: now,
            longest: Duration::ZERO,
            death: now,
            lately: Duration::ZERO,
        }),
        timeline: Mutex::default(),
        outages: Mutex::default(),
        begun: now,
    });
    judge::refuses_strangers(&world).await;
    let mut busy = JoinSet::new();
    // Not a blocking task: after a panic, the runtime would wait for that forever.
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
        listening.spawn(services::beat(Arc::clone(&world), 100 + number, seed.next()));
        listening.spawn(services::stay(Arc::clone(&world), 200 + number, seed.next()));
    }
    for _ in 0..2 {
        busy.spawn(services::pass(Arc::clone(&world), seed.next()));
    }
    for node in 0..NODES {
        listening.spawn(services::look(Arc::clone(&world), node));
    }
    let done = faults::run(&world, &mut nodes, &mut seed, length).await;
    let lasted = world.begun.elapsed().as_secs().max(1);
    let end = world.elapsed();
    world.is_over.store(true, Ordering::Relaxed);
    busy.join_all().await;
    probe.join().expect("the stall probe");
    judge::write_gaps(&world, end);
    judge::converged(&world, &nodes).await;
    services::converged(&world).await;
    listening.abort_all();
    report(&world, &done, lasted);
    judge::history(&world);
    let wrong = world.wrong.lock();
    assert!(wrong.is_empty(), "{} invariant violations, the first: {}", wrong.len(), wrong[0]);
    drop(nodes);
    drop(home);
}

async fn start(secret: &str) -> Vec<Node> {
    let peers: Vec<_> = (0..NODES).map(|node| net::addresses(node)[0]).collect();
    let options = Options::small_log().with("--cluster-secret-file", secret);
    // Clients are in other network namespaces.
    let options = options.with("--auth", "off");
    let mut nodes = Vec::new();
    for number in 0..NODES {
        let mut node = Node::new(net::addresses(number), &peers, &options);
        node.set_wrapper(net::wrapper(number));
        if let Ok(binary) = std::env::var("QUORATE_BINARY") {
            node.set_binary(&binary);
        }
        let data = node.data();
        std::fs::create_dir_all(&data).expect("a data directory");
        if number == SMALL_DISK {
            let data = data.to_str().expect("a path");
            net::run(&format!("mount -t tmpfs -o size={SMALL_DISK_BYTES} tmpfs {data}"));
        }
        node.start();
        nodes.push(node);
    }
    for node in &nodes {
        wait_until("the cluster", READY, async || node.client().is_ready().await.then_some(()))
            .await;
    }
    nodes
}

/// Prints the run's statistics and reports a violation if there was too little activity.
fn report(world: &World, done: &BTreeMap<&'static str, u32>, seconds: u64) {
    let count = |of: &AtomicU64| of.load(Ordering::Relaxed);
    let (writes, reads, news) = (count(&world.writes), count(&world.reads), count(&world.news));
    let lists = count(&world.lists);
    let faults: Vec<_> = done.iter().map(|(name, times)| format!("{name} {times}")).collect();
    println!(
        "chaos: {seconds} s, {writes} writes acknowledged, {} rejected, {} unknown, {reads} \
         linearizable reads, {news} change notifications, {} instances deregistered, {lists} \
         instance lists checked; longest time without an acknowledged write {:.1} s; faults: {}",
        count(&world.refused),
        count(&world.unknown),
        count(&world.passed),
        world.gap.lock().longest.as_secs_f64(),
        faults.join(", ")
    );
    let mut outages = world.outages.lock().clone();
    outages.sort_unstable();
    println!("write outage after each leader kill: {outages:.1?}");
    for (what, number, least) in [
        ("writes", writes, LEAST_WRITES),
        ("reads", reads, LEAST_READS),
        ("change notifications", news, LEAST_NEWS),
        ("lists", lists, LEAST_LISTS),
    ] {
        if number < least * seconds {
            world.broken(format!(
                "only {number} {what} in {seconds} s: too few for a meaningful test"
            ));
        }
    }
}
