//! Limits the number of open connections. Each connection uses a file descriptor, so all listening
//! sockets share one limit that leaves descriptors for the log's next segment. Some connections are
//! reserved for peers, without which this node could not participate in the cluster.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// Beyond the connection limit, one extra connection for liveness probes is allowed per this many
/// regular ones, up to `MAX_OVERFLOW`.
const CONNECTIONS_PER_OVERFLOW: usize = 8;
const MAX_OVERFLOW: usize = 16;
/// Delay after a failed accept.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The class of a connection, which determines the limit that applies to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionClass {
    /// An HTTP, gRPC or DNS client.
    Client,
    /// Another node.
    Peer,
    /// An HTTP connection that is accepted although the client limit is reached, because it may be
    /// a liveness probe. A node that ignored probes at the limit would be restarted, and its
    /// clients would then exhaust the limit of the next node.
    Overflow,
}

/// The connection limiter. Clones share the counts.
#[derive(Debug, Clone)]
pub struct ConnectionLimiter(Arc<LimiterState>);

#[derive(Debug)]
struct LimiterState {
    limit: usize,
    peer_reserve: usize,
    counts: Mutex<ConnectionCounts>,
}

#[derive(Debug, Default)]
struct ConnectionCounts {
    clients: usize,
    peers: usize,
    overflow: usize,
}

impl ConnectionCounts {
    const fn count_mut(&mut self, class: ConnectionClass) -> &mut usize {
        match class {
            ConnectionClass::Client => &mut self.clients,
            ConnectionClass::Peer => &mut self.peers,
            ConnectionClass::Overflow => &mut self.overflow,
        }
    }
}

impl ConnectionLimiter {
    /// Creates a limiter for `limit` connections, of which `peer_reserve` are reserved for peers.
    #[must_use]
    pub fn new(limit: usize, peer_reserve: usize) -> Self {
        Self(Arc::new(LimiterState { limit, peer_reserve, counts: Mutex::default() }))
    }

    /// Returns the maximum number of client connections.
    #[must_use]
    pub fn client_limit(&self) -> usize {
        self.0.limit.saturating_sub(self.0.peer_reserve)
    }

    /// Acquires a permit for one connection, or returns `None` at the limit.
    #[must_use]
    pub fn try_acquire(&self, class: ConnectionClass) -> Option<ConnectionPermit> {
        let LimiterState { limit, peer_reserve, counts } = &*self.0;
        let mut counts = counts.lock();
        let is_free = match class {
            ConnectionClass::Client => counts.clients + counts.peers.max(*peer_reserve) < *limit,
            ConnectionClass::Peer => counts.clients + counts.peers < *limit,
            ConnectionClass::Overflow => {
                counts.overflow < (limit / CONNECTIONS_PER_OVERFLOW).clamp(1, MAX_OVERFLOW)
            }
        };
        is_free.then(|| {
            *counts.count_mut(class) += 1;
            ConnectionPermit { limiter: self.clone(), class }
        })
    }
}

/// The permit of one connection, released on drop.
#[derive(Debug)]
pub struct ConnectionPermit {
    limiter: ConnectionLimiter,
    class: ConnectionClass,
}

impl ConnectionPermit {
    /// Returns the class of the connection.
    #[must_use]
    pub const fn class(&self) -> ConnectionClass {
        self.class
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        *self.limiter.0.counts.lock().count_mut(self.class) -= 1;
    }
}

/// Accepts the next connection. Ignores errors of a single connection, and retries while a resource
/// such as file descriptors is exhausted.
pub async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    let mut is_waiting = false;
    loop {
        match listener.accept().await {
            Ok(accepted) => {
                if is_waiting {
                    tracing::info!("accepting connections again");
                }
                return accepted;
            }
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                if !std::mem::replace(&mut is_waiting, true) {
                    tracing::warn!(%error, "failed to accept a connection; retrying");
                }
                // Without a pause, the loop would spin until a descriptor is closed.
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limiter_reserves_connections_for_peers() {
        let limiter = ConnectionLimiter::new(5, 2);
        assert_eq!(limiter.client_limit(), 3);
        let take =
            |class, count| (0..count).map_while(|_| limiter.try_acquire(class)).collect::<Vec<_>>();
        let mut clients = take(ConnectionClass::Client, 9);
        let peers = take(ConnectionClass::Peer, 9);
        assert_eq!((clients.len(), peers.len()), (3, 2));
        clients.pop();
        // Peers may exceed their reservation while permits are free.
        let more = take(ConnectionClass::Peer, 9);
        assert_eq!((more.len(), take(ConnectionClass::Client, 9).len()), (1, 0));
        assert_eq!(take(ConnectionClass::Overflow, 9).len(), 1);
        drop((peers, more));
        assert_eq!(take(ConnectionClass::Client, 9).len(), 1);
    }
}
