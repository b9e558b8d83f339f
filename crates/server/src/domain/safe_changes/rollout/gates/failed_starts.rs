//! Records the gRPC clients that read a rollout's content and disconnect without listening to it.
//!
//! An application that fails at startup does exactly that, and is never a listener in a sample.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::subscribe::Subscriber;
use tokio::time::Instant;

use super::sample::MAX_ADDRESS_BYTES;

/// Maximum number of reads that a node remembers. Further ones are not recorded.
const MAX_READS: usize = 10_000;

/// A connection that has read a config.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReadingConnection {
    key: GroupKey,
    pub(super) address: String,
    /// The connection's creation time, in Unix milliseconds.
    pub(super) connected_ms: u64,
}

#[derive(Debug)]
struct RecordedRead {
    rollout: u64,
    at: Instant,
    /// Can be upgraded while the connection is open.
    connection: Weak<()>,
}

/// The recent reads of rollout content by connections that have not been seen listening.
#[derive(Debug, Default)]
pub(crate) struct FailedStarts(Mutex<BTreeMap<ReadingConnection, RecordedRead>>);

impl FailedStarts {
    /// Records that a connection read the content of a rollout while it was not listening.
    pub(crate) fn record(
        &self,
        key: &GroupKey,
        client: &dyn Subscriber,
        rollout: u64,
        connection: Weak<()>,
    ) {
        let (address, connected_ms) = (client.labels().ip(), client.connected_ms());
        let mut reads = self.0.lock();
        if reads.len() < MAX_READS && address.len() <= MAX_ADDRESS_BYTES {
            let reader =
                ReadingConnection { key: key.clone(), address: address.to_owned(), connected_ms };
            reads.insert(reader, RecordedRead { rollout, at: Instant::now(), connection });
        }
    }

    /// Forgets the reads that are older than `age`, and those of rollouts that have ended.
    pub(crate) fn expire(&self, age: Duration, is_active: impl Fn(u64) -> bool) {
        self.0.lock().retain(|_, read| read.at.elapsed() < age && is_active(read.rollout));
    }

    /// Forgets the readers of `key` that listen now, and returns the creation times of those that
    /// have disconnected, by address.
    pub(super) fn closed(
        &self,
        key: &GroupKey,
        is_listening: impl Fn(&ReadingConnection) -> bool,
    ) -> BTreeMap<String, Vec<u64>> {
        let mut closed = BTreeMap::<String, Vec<u64>>::new();
        self.0.lock().retain(|reader, read| {
            if reader.key == *key && read.connection.strong_count() == 0 {
                closed.entry(reader.address.clone()).or_default().push(reader.connected_ms);
            }
            reader.key != *key || !is_listening(reader)
        });
        closed
    }
}
