//! Runs a load of writes, and then checks that the system has stored each key's last write.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::load::{self, Client, Fleet, KeyGenerator, Plan};
use crate::measure::Window;
use crate::values::value;

/// A write counts as lost once no other key has become readable for this long. Nacos makes writes
/// readable asynchronously, and slowly after a bulk load.
const READABLE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A client whose every call writes the value of its generator's next stamp to the next key.
pub(crate) trait Writer: Client {
    fn generator(&self) -> &KeyGenerator;
}

/// A write that no later write has certainly replaced. Concurrent writes can apply in any order.
struct Candidate {
    stamp: u64,
    /// `None` if the write failed, in which case the system may still apply it.
    acknowledged_at: Option<Instant>,
}

type Candidates = Arc<Mutex<HashMap<u64, Vec<Candidate>>>>;

/// A fleet or a client that records its writes.
struct Recording<T> {
    inner: T,
    candidates: Candidates,
}

impl<F: Fleet<Client: Writer>> Fleet for Recording<F> {
    type Client = Recording<F::Client>;

    async fn connect(
        &self,
        indices: &[usize],
        drivers: &mut JoinSet<()>,
    ) -> anyhow::Result<Vec<Self::Client>> {
        let record = |inner| Recording { inner, candidates: Arc::clone(&self.candidates) };
        Ok(self.inner.connect(indices, drivers).await?.into_iter().map(record).collect())
    }
}

impl<W: Writer> Client for Recording<W> {
    async fn call(&mut self) -> anyhow::Result<()> {
        let started = Instant::now();
        let outcome = self.inner.call().await;
        let acknowledged_at = outcome.is_ok().then(Instant::now);
        let (key, stamp) = self.inner.generator().last();
        let mut all = self.candidates.lock();
        let candidates = all.entry(key).or_default();
        if outcome.is_ok() {
            candidates.retain(|it| it.acknowledged_at.is_none_or(|at| at >= started));
        }
        candidates.push(Candidate { stamp, acknowledged_at });
        outcome
    }
}

/// Measures one window of writes of `size` bytes. Fails if an acknowledged write is not readable.
pub(crate) fn measure(
    cluster: &Cluster,
    plan: &Plan,
    fleet: impl Fleet<Client: Writer>,
    size: usize,
) -> anyhow::Result<Window> {
    let fleet = Recording { inner: fleet, candidates: Candidates::default() };
    let window = load::run(plan, &fleet, || cluster.resource_usage())?;
    let mut candidates = std::mem::take(&mut *fleet.candidates.lock());
    candidates.retain(|_, all| all.iter().any(|it| it.acknowledged_at.is_some()));
    await_readable(cluster, candidates.keys().copied().collect(), |key, content| {
        candidates.get(&key).into_iter().flatten().any(|it| value(it.stamp, size) == content)
    })?;
    Ok(window)
}

/// Waits until the last node returns the expected content for each key.
pub(crate) fn await_readable(
    cluster: &Cluster,
    mut keys: Vec<u64>,
    is_expected: impl Fn(u64, &str) -> bool,
) -> anyhow::Result<()> {
    let address = cluster.address(cluster.addresses.len().saturating_sub(1))?;
    let total = keys.len();
    let mut progressed_at = Instant::now();
    loop {
        let before = keys.len();
        keys.retain(|key| {
            !matches!(cluster.read(address, *key), Ok(Some(content)) if is_expected(*key, &content))
        });
        if keys.is_empty() {
            return Ok(());
        }
        if keys.len() < before {
            progressed_at = Instant::now();
        }
        ensure!(
            progressed_at.elapsed() < READABLE_TIMEOUT,
            "not stored: {} of {total} keys lack their last acknowledged write",
            keys.len()
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}
