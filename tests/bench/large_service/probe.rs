//! Publishes configs at a fixed rate and records their latency. It runs on its own thread, so that
//! reading pushes cannot delay it.

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::fleet::{HttpFleet, Workload};
use crate::load::{Client as _, Fleet as _};

/// Number of connections, which take turns. Each publishes every 320 ms, so only a slower response
/// delays a later publish.
const CONNECTIONS: u32 = 32;
/// Interval between publishes, over all connections.
const INTERVAL: Duration = Duration::from_millis(10);

/// One publish.
pub(super) struct Sample {
    pub(super) due: Instant,
    /// Time from when the publish was due until its response arrived.
    pub(super) latency: Duration,
    pub(super) is_success: bool,
}

/// Publishes to one node until the time in `stop`, including every publish that was due by then.
pub(super) fn run(address: SocketAddr, stop: &OnceLock<Instant>) -> anyhow::Result<Vec<Sample>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let fleet = HttpFleet {
        nodes: vec![address],
        keys: 100,
        workload: Workload::Publish(128),
        token: String::new(),
    };
    let indices: Vec<_> = (0..CONNECTIONS as usize).collect();
    runtime.block_on(async {
        let clients = fleet.connect(&indices, &mut JoinSet::new()).await?;
        let started = Instant::now();
        let loops = clients.into_iter().zip(0_u32..).map(|(mut client, index)| async move {
            let (mut due, mut samples) = (started + INTERVAL * index, Vec::new());
            while stop.get().is_none_or(|stop| due < *stop) {
                tokio::time::sleep_until(due.into()).await;
                let is_success = client.call().await.is_ok();
                samples.push(Sample { due, latency: due.elapsed(), is_success });
                due += INTERVAL * CONNECTIONS;
            }
            samples
        });
        Ok(futures_util::future::join_all(loops).await.into_iter().flatten().collect())
    })
}
