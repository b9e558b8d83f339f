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
/// Every nth write deletes its key.
const REMOVE_EVERY: u64 = 10;
/// Delay before a writer tries the next node after a rejected write, as a real client would.
const BACK_OFF: Duration = Duration::from_millis(20);

/// Tasks that write through all nodes until they are stopped.
#[derive(Debug)]
pub(crate) struct Writers {
    book: Arc<Book>,
    tasks: JoinSet<Vec<Written>>,
}

#[derive(Debug)]
struct Book {
    stopped: AtomicBool,
    acknowledged: AtomicU64,
    refused: AtomicU64,
    unknown: AtomicU64,
    progress: Mutex<Progress>,
}

#[derive(Debug)]
struct Progress {
    last: Instant,
    longest: Duration,
}

/// A key's content, or `None` if the key does not exist.
type Value = Option<String>;

/// The expected state of one key.
#[derive(Debug)]
struct Written {
    key: Key,
    acknowledged: Value,
    /// The value of the last write, if its outcome is unknown.
    perhaps: Option<Value>,
}

/// The expected state of all keys, and write statistics.
#[derive(Debug)]
pub(crate) struct History {
    keys: Vec<Written>,
    pub(crate) acknowledged: u64,
    pub(crate) refused: u64,
    pub(crate) unknown: u64,
    /// The longest time without an acknowledged write.
    pub(crate) longest_gap: Duration,
}

impl Writers {
    pub(crate) fn start(clients: &[Client], count: usize) -> Self {
        let book = Arc::new(Book {
            stopped: AtomicBool::new(false),
            acknowledged: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            progress: Mutex::new(Progress { last: Instant::now(), longest: Duration::ZERO }),
        });
        let mut tasks = JoinSet::new();
        for writer in 0..count {
            tasks.spawn(write(writer, clients.to_vec(), Arc::clone(&book)));
        }
        Self { book, tasks }
    }

    pub(crate) fn acknowledged(&self) -> u64 {
        self.book.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits for `writes` more acknowledged writes.
    pub(crate) async fn progress(&self, writes: u64, deadline: Duration) {
        let goal = self.acknowledged() + writes;
        let what = format!("{writes} more acknowledged writes");
        wait_until(&what, deadline, async || (self.acknowledged() >= goal).then_some(())).await;
    }

    pub(crate) async fn stop(self) -> History {
        self.book.stopped.store(true, Ordering::Relaxed);
        let keys = self.tasks.join_all().await.into_iter().flatten().collect();
        let history = History {
            keys,
            acknowledged: self.book.acknowledged.load(Ordering::Relaxed),
            refused: self.book.refused.load(Ordering::Relaxed),
            unknown: self.book.unknown.load(Ordering::Relaxed),
            longest_gap: self.book.progress.lock().longest,
        };
        println!(
            "{} writes acknowledged, {} refused, {} unknown; longest gap {:?}",
            history.acknowledged, history.refused, history.unknown, history.longest_gap
        );
        history
    }
}

impl History {
    /// Reads every key from `client`'s node and asserts that it has an expected value.
    pub(crate) async fn check(&self, client: &Client) {
        for Written { key, acknowledged, perhaps } in &self.keys {
            let found = client.read(key).await;
            let right = found == *acknowledged || perhaps.as_ref() == Some(&found);
            assert!(
                right,
                "{key:?} at {}: found {found:?}, acknowledged {acknowledged:?}, unconfirmed \
                 {perhaps:?}",
                client.address()
            );
        }
    }
}

async fn write(writer: usize, clients: Vec<Client>, book: Arc<Book>) -> Vec<Written> {
    let mut keys = Vec::new();
    // Record a key only once it is written: an earlier writer with the same number may have used
    // it.
    let mut open: Option<Written> = None;
    let (mut turn, mut writes) = (writer, 0);
    while !book.stopped.load(Ordering::Relaxed) {
        let written = open.get_or_insert_with(|| fresh(writer, keys.len()));
        let client = &clients[turn % clients.len()];
        turn += 1;
        writes += 1;
        let removes = writes % REMOVE_EVERY == 0;
        let value = (!removes).then(|| format!("writer {writer} write {writes}"));
        let outcome = match &value {
            Some(content) => client.publish(&written.key, content).await,
            None => client.remove(&written.key).await,
        };
        book.note(&outcome);
        match outcome {
            Outcome::Acknowledged { .. } => written.acknowledged = value,
            Outcome::Refused(_) => tokio::time::sleep(BACK_OFF).await,
            Outcome::Unknown(_) => written.perhaps = Some(value),
        }
        if written.perhaps.is_some() || writes % WRITES_PER_KEY == 0 {
            keys.extend(open.take());
        }
    }
    keys.extend(open);
    keys
}

fn fresh(writer: usize, number: usize) -> Written {
    let key = Key::new(format!("writer-{writer}.key-{number}"));
    Written { key, acknowledged: None, perhaps: None }
}

impl Book {
    fn note(&self, outcome: &Outcome) {
        match outcome {
            Outcome::Acknowledged { .. } => {
                self.acknowledged.fetch_add(1, Ordering::Relaxed);
                let mut progress = self.progress.lock();
                progress.longest = progress.longest.max(progress.last.elapsed());
                progress.last = Instant::now();
            }
            Outcome::Refused(_) => {
                self.refused.fetch_add(1, Ordering::Relaxed);
            }
            Outcome::Unknown(why) => {
                assert!(!why.starts_with("403 "), "write was denied: {why}");
                self.unknown.fetch_add(1, Ordering::Relaxed);
                println!("unknown: {why}");
            }
        }
    }
}
