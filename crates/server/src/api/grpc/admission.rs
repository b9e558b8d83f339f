//! Slows the acceptance of TLS connections to the rate at which clients finish connecting.
//!
//! After an outage, thousands of clients connect at once, and each gives up after 3 s. If all are
//! accepted, most time out after the server has completed their handshake, and their retries then
//! use most of the CPU. The listener therefore pauses while too many connections are between their
//! first byte and their setup request. If that lasts, it also shortens its accept queue. The kernel
//! then drops further SYN packets, which costs both sides almost nothing, and no connection grows
//! stale in the queue.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use crate::platform::fd_limit::LISTEN_BACKLOG;

/// Connections per worker thread that may be connecting at once.
const CONNECTING_PER_WORKER: usize = 64;
/// Time after which a connection no longer counts, so that a stalled client cannot block others.
const MAX_CONNECTING_TIME: Duration = Duration::from_secs(1);
/// Interval at which a paused listener counts the connections again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Duration of an overload after which the accept queue is shortened. A shorter burst of
/// connections waits in the queue instead.
const BURST_TIME: Duration = Duration::from_millis(500);
/// Time without a pause after which an overload is over.
const RECOVERY_TIME: Duration = Duration::from_secs(1);
/// Length of the accept queue during an overload.
const OVERLOAD_BACKLOG: u32 = 128;

/// A connection whose client may still be connecting.
pub(super) trait Connecting {
    fn is_established(&self) -> bool;
}

/// The connections that have sent their first byte recently.
pub(super) struct Admission<C> {
    limit: usize,
    connecting: Mutex<Vec<(Instant, Weak<C>)>>,
}

impl<C: Connecting> Admission<C> {
    pub(super) fn new(workers: usize) -> Self {
        Self { limit: workers * CONNECTING_PER_WORKER, connecting: Mutex::default() }
    }

    /// Counts a connection until it is established or closed.
    pub(super) fn add(&self, connection: &Arc<C>) {
        self.connecting.lock().push((Instant::now(), Arc::downgrade(connection)));
    }

    fn is_full(&self) -> bool {
        let mut connecting = self.connecting.lock();
        if connecting.len() >= self.limit {
            let now = Instant::now();
            connecting.retain(|(since, connection)| {
                now < *since + MAX_CONNECTING_TIME
                    && connection.upgrade().is_some_and(|it| !it.is_established())
            });
        }
        connecting.len() >= self.limit
    }
}

/// A period in which the listener had to pause repeatedly.
struct Overload {
    since: Instant,
    last_pause: Instant,
    is_queue_short: bool,
}

/// The pacing of one listener.
#[derive(Default)]
pub(super) struct AcceptPacer(Option<Overload>);

impl AcceptPacer {
    /// Waits until the listener may accept another connection.
    pub(super) async fn wait<C: Connecting>(
        &mut self,
        admission: &Admission<C>,
        listener: &TcpListener,
    ) {
        if let Some(ended) = self.0.take_if(|it| it.last_pause.elapsed() >= RECOVERY_TIME)
            && ended.is_queue_short
        {
            tracing::info!("gRPC connection overload ended");
            set_backlog(listener, LISTEN_BACKLOG);
        }
        while admission.is_full() {
            let now = Instant::now();
            let overload = self.0.get_or_insert(Overload {
                since: now,
                last_pause: now,
                is_queue_short: false,
            });
            overload.last_pause = now;
            if !overload.is_queue_short && now >= overload.since + BURST_TIME {
                tracing::info!("too many gRPC clients are connecting; delaying new connections");
                set_backlog(listener, OVERLOAD_BACKLOG);
                overload.is_queue_short = true;
            }
            sleep(RECHECK_INTERVAL).await;
        }
    }
}

fn set_backlog(listener: &TcpListener, length: u32) {
    if let Err(error) = rustix::net::listen(listener, i32::try_from(length).unwrap_or(i32::MAX)) {
        tracing::warn!(%error, length, "cannot change the length of the gRPC accept queue");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    impl Connecting for AtomicBool {
        fn is_established(&self) -> bool {
            self.load(Ordering::Relaxed)
        }
    }

    fn fill(admission: &Admission<AtomicBool>) -> Vec<Arc<AtomicBool>> {
        let connections: Vec<Arc<_>> = (0..CONNECTING_PER_WORKER).map(|_| Arc::default()).collect();
        connections.iter().for_each(|connection| admission.add(connection));
        connections
    }

    #[tokio::test(start_paused = true)]
    async fn established_or_closed_connection_frees_its_slot() {
        let admission = Admission::new(1);
        let mut connections = fill(&admission);
        assert!(admission.is_full());
        connections[0].store(true, Ordering::Relaxed);
        assert!(!admission.is_full());
        let another = Arc::default();
        admission.add(&another);
        assert!(admission.is_full());
        connections.pop();
        assert!(!admission.is_full());
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_connections_pause_listener_for_limited_time() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let admission = Admission::new(1);
        let mut pacer = AcceptPacer::default();
        let _stalled = fill(&admission);
        let started = Instant::now();
        pacer.wait(&admission, &listener).await;
        assert_eq!(started.elapsed(), MAX_CONNECTING_TIME);
        assert!(pacer.0.as_ref().is_some_and(|overload| overload.is_queue_short));
        tokio::time::advance(RECOVERY_TIME).await;
        pacer.wait(&admission, &listener).await;
        assert!(pacer.0.is_none());
    }
}
