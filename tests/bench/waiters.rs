//! Thousands of clients, each holding one long poll on its own connection.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use crate::http::{Connection, listen};
use crate::wait;

/// Maximum number of concurrent connection attempts per thread, to avoid overflowing the listen
/// backlog.
const MAX_CONCURRENT_CONNECTS: usize = 64;

/// The key that each waiter watches.
#[derive(Clone, Copy)]
pub(crate) enum PollTarget {
    /// A separate key per waiter that never exists.
    OwnAbsentKey(SocketAddr),
    /// One key for all waiters. In each round, they send the MD5 of `shared_content(first +
    /// round)`.
    SharedKey { address: SocketAddr, first: u64 },
}

impl PollTarget {
    /// The data ID of the shared key.
    pub(crate) const SHARED_KEY: &'static str = "shared-by-all";

    /// Returns the shared key's content with this number.
    pub(crate) fn shared_content(number: u64) -> String {
        format!("content-{number}")
    }

    const fn address(self) -> SocketAddr {
        match self {
            Self::OwnAbsentKey(address) | Self::SharedKey { address, .. } => address,
        }
    }

    fn request(self, waiter: usize, round: u64) -> Vec<u8> {
        match self {
            Self::OwnAbsentKey(address) => listen(address, &format!("absent-{waiter:07}"), None),
            Self::SharedKey { address, first } => {
                let content = Self::shared_content(first + round);
                listen(address, Self::SHARED_KEY, Some(&content))
            }
        }
    }
}

#[derive(Default)]
struct Counts {
    armed: AtomicU64,
    responses: AtomicU64,
    failed: AtomicU64,
    last_response: Mutex<Option<Instant>>,
}

/// Running waiters; their connections are closed when this is dropped.
pub(crate) struct Waiters {
    count: u64,
    counts: Arc<Counts>,
    /// Number of rounds for which the waiters may send a long poll. They exit when this channel
    /// closes.
    rounds: Option<watch::Sender<u64>>,
    threads: Vec<JoinHandle<()>>,
}

impl Waiters {
    /// Starts the waiters. They connect only when `arm` is first called.
    pub(crate) fn open(target: PollTarget, count: usize, threads: usize) -> anyhow::Result<Self> {
        let (sender, receiver) = watch::channel(0);
        let counts = Arc::new(Counts::default());
        let mut running = Vec::new();
        for thread in 0..threads.max(1) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let indices: Vec<usize> = (thread..count).step_by(threads.max(1)).collect();
            let counts = Arc::clone(&counts);
            let rounds = receiver.clone();
            running.push(std::thread::spawn(move || {
                runtime.block_on(hold_all(target, &indices, &counts, &rounds));
            }));
        }
        Ok(Self { count: count as u64, counts, rounds: Some(sender), threads: running })
    }

    /// Lets every waiter send the poll of this round, and waits until all have.
    pub(crate) fn arm(&self, round: u64, timeout: Duration) -> anyhow::Result<()> {
        self.rounds.as_ref().context("open")?.send_replace(round + 1);
        wait::until("all polls to be sent", timeout, || {
            ensure!(self.failed() == 0, "{} polls failed", self.failed());
            let armed = self.counts.armed.load(Ordering::Acquire);
            Ok((armed >= (round + 1) * self.count).then_some(()))
        })
    }

    /// Returns the number of responses over all rounds.
    pub(crate) fn responses(&self) -> u64 {
        self.counts.responses.load(Ordering::Acquire)
    }

    /// Returns the number of long polls that failed.
    pub(crate) fn failed(&self) -> u64 {
        self.counts.failed.load(Ordering::Acquire)
    }

    /// Returns the time of the latest response.
    pub(crate) fn last_response(&self) -> Option<Instant> {
        *self.counts.last_response.lock()
    }
}

impl Drop for Waiters {
    fn drop(&mut self) {
        self.rounds = None;
        for thread in self.threads.drain(..) {
            // Ignore a thread's panic. It was already printed, and the measurement fails because
            // that thread's counts are missing.
            drop(thread.join());
        }
    }
}

async fn hold_all(
    target: PollTarget,
    indices: &[usize],
    counts: &Arc<Counts>,
    rounds: &watch::Receiver<u64>,
) {
    let connecting = Arc::new(Semaphore::new(MAX_CONCURRENT_CONNECTS));
    let mut tasks = JoinSet::new();
    for index in indices.iter().copied() {
        let (counts, rounds) = (Arc::clone(counts), rounds.clone());
        let connecting = Arc::clone(&connecting);
        tasks.spawn(async move {
            let mut closed = rounds.clone();
            let work = hold(target, index, &counts, rounds, &connecting);
            tokio::select! {
                outcome = work => if outcome.is_err() {
                    counts.failed.fetch_add(1, Ordering::AcqRel);
                },
                // Wait only for the channel to close. Its value changes every round, so the
                // predicate ignores it.
                _ = closed.wait_for(|_| false) => {}
            }
        });
    }
    while tasks.join_next().await.is_some() {}
}

/// Sends one long poll each time that `Waiters::arm` starts a round, and waits for the response.
async fn hold(
    target: PollTarget,
    index: usize,
    counts: &Counts,
    mut rounds: watch::Receiver<u64>,
    connecting: &Semaphore,
) -> anyhow::Result<()> {
    let mut connection = Connection::new(target.address());
    for round in 0.. {
        rounds.wait_for(|allowed| *allowed > round).await?;
        let request = target.request(index, round);
        {
            let _permit = connecting.acquire().await?;
            connection.send(&request).await?;
        }
        drop(request);
        counts.armed.fetch_add(1, Ordering::AcqRel);
        let (response, _) = connection.receive().await?;
        let now = Instant::now();
        ensure!(
            response.status == 200 && response.length > 0,
            "the long-poll response reports no change"
        );
        {
            let mut last = counts.last_response.lock();
            *last = (*last).max(Some(now));
        }
        counts.responses.fetch_add(1, Ordering::AcqRel);
    }
    Ok(())
}
