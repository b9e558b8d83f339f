//! Background writers that record which writes were acknowledged, and a check of that record
//! against a node.
//!
//! Each key has one writer. After a write with an unknown outcome, the key is not written again:
//! that write may still take effect later, so another write would make the expected value
//! ambiguous.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::client::{Client, Key, Outcome};
use super::wait::wait_until;

const WRITES_PER_KEY: u64 = 25;
/// One in this many writes deletes its key instead of publishing it.
const REMOVE_EVERY: u64 = 10;
/// Delay before a writer tries the next node after a rejected write, as a real client would.
const BACK_OFF: Duration = Duration::from_millis(20);

/// Tasks that write through all nodes until they are stopped.
#[derive(Debug)]
pub(crate) struct Writers {
    stats: Arc<WriterStats>,
    tasks: JoinSet<Vec<ExpectedKey>>,
}

#[derive(Debug)]
struct WriterStats {
    stopped: AtomicBool,
    acknowledged: AtomicU64,
    rejected: AtomicU64,
    unknown: AtomicU64,
    progress: Mutex<Progress>,
}

#[derive(Debug)]
struct Progress {
    last: Instant,
    longest_gap: Duration,
}

/// A key's content, or `None` if the key does not exist.
type Value = Option<String>;

/// The expected state of one key.
#[derive(Debug)]
struct ExpectedKey {
    key: Key,
    acknowledged: Value,
    /// The value of the last write, if its outcome is unknown.
    unconfirmed: Option<Value>,
}

/// The expected state of all keys, and write statistics.
#[derive(Debug)]
pub(crate) struct WriteHistory {
    keys: Vec<ExpectedKey>,
    pub(crate) acknowledged: u64,
    pub(crate) rejected: u64,
    pub(crate) unknown: u64,
    /// The longest time without an acknowledged write.
    pub(crate) longest_gap: Duration,
}

impl Writers {
    pub(crate) fn start(clients: &[Client], count: usize) -> Self {
        let stats = Arc::new(WriterStats {
            stopped: AtomicBool::new(false),
            acknowledged: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            progress: Mutex::new(Progress { last: Instant::now(), longest_gap: Duration::ZERO }),
        });
        let mut tasks = JoinSet::new();
        for writer in 0..count {
            tasks.spawn(write(writer, clients.to_vec(), Arc::clone(&stats)));
        }
        Self { stats, tasks }
    }

    pub(crate) fn acknowledged(&self) -> u64 {
        self.stats.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits for `writes` more acknowledged writes.
    pub(crate) async fn progress(&self, writes: u64, deadline: Duration) {
        let goal = self.acknowledged() + writes;
        let description = format!("{writes} more acknowledged writes");
        wait_until(&description, deadline, async || (self.acknowledged() >= goal).then_some(()))
            .await;
    }

    pub(crate) async fn stop(self) -> WriteHistory {
        self.stats.stopped.store(true, Ordering::Relaxed);
        let keys = self.tasks.join_all().await.into_iter().flatten().collect();
        let history = WriteHistory {
            keys,
            acknowledged: self.stats.acknowledged.load(Ordering::Relaxed),
            rejected: self.stats.rejected.load(Ordering::Relaxed),
            unknown: self.stats.unknown.load(Ordering::Relaxed),
            longest_gap: self.stats.progress.lock().longest_gap,
        };
        println!(
            "{} writes acknowledged, {} refused, {} unknown; longest gap {:?}",
            history.acknowledged, history.rejected, history.unknown, history.longest_gap
        );
        history
    }
}

impl WriteHistory {
    /// Reads every key from `client`'s node and asserts that it has an expected value.
    pub(crate) async fn check(&self, client: &Client) {
        for ExpectedKey { key, acknowledged, unconfirmed } in &self.keys {
            let found = client.read(key).await;
            let is_expected = found == *acknowledged || unconfirmed.as_ref() == Some(&found);
            assert!(
                is_expected,
                "{key:?} at {}: found {found:?}, acknowledged {acknowledged:?}, unconfirmed \
                 {unconfirmed:?}",
                client.address()
            );
        }
    }
}

async fn write(writer: usize, clients: Vec<Client>, stats: Arc<WriterStats>) -> Vec<ExpectedKey> {
    let mut keys = Vec::new();
    // Add a key to `keys` only once this writer has sent a write for it. An unused key cannot be
    // expected to be absent, because an earlier writer with the same number may have written it.
    let mut current: Option<ExpectedKey> = None;
    let (mut turn, mut writes) = (writer, 0);
    while !stats.stopped.load(Ordering::Relaxed) {
        let expected = current.get_or_insert_with(|| new_key(writer, keys.len()));
        let client = &clients[turn % clients.len()];
        turn += 1;
        writes += 1;
        let removes = writes % REMOVE_EVERY == 0;
        let value = (!removes).then(|| format!("writer {writer} write {writes}"));
        let outcome = match &value {
            Some(content) => client.publish(&expected.key, content).await,
            None => client.remove(&expected.key).await,
        };
        stats.record(&outcome);
        match outcome {
            Outcome::Acknowledged { .. } => expected.acknowledged = value,
            Outcome::Rejected(_) => tokio::time::sleep(BACK_OFF).await,
            Outcome::Unknown(_) => expected.unconfirmed = Some(value),
        }
        if expected.unconfirmed.is_some() || writes % WRITES_PER_KEY == 0 {
            keys.extend(current.take());
        }
    }
    keys.extend(current);
    keys
}

fn new_key(writer: usize, number: usize) -> ExpectedKey {
    let key = Key::new(format!("writer-{writer}.key-{number}"));
    ExpectedKey { key, acknowledged: None, unconfirmed: None }
}

impl WriterStats {
    fn record(&self, outcome: &Outcome) {
        match outcome {
            Outcome::Acknowledged { .. } => {
                self.acknowledged.fetch_add(1, Ordering::Relaxed);
                let mut progress = self.progress.lock();
                progress.longest_gap = progress.longest_gap.max(progress.last.elapsed());
                progress.last = Instant::now();
            }
            Outcome::Rejected(_) => {
                self.rejected.fetch_add(1, Ordering::Relaxed);
            }
            Outcome::Unknown(reason) => {
                assert!(!reason.starts_with("403 "), "write was denied: {reason}");
                self.unknown.fetch_add(1, Ordering::Relaxed);
                println!("unknown: {reason}");
            }
        }
    }
}
