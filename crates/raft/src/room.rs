//! The connection limit. Each connection uses a file descriptor, so all listeners share one limit
//! that leaves descriptors for the log's next segment. Part of the limit is reserved for peers,
//! without which this node could not participate in the cluster.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// One overflow connection is allowed per this many regular ones, up to `MOST_GUESTS`.
const PLACES_PER_GUEST: usize = 8;
const MOST_GUESTS: usize = 16;
/// Delay after a failed accept.
const PAUSE: Duration = Duration::from_millis(50);

/// The class of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Who {
    /// An HTTP, gRPC or DNS client.
    Client,
    /// Another node.
    Peer,
    /// An HTTP overflow connection, accepted when the client limit is reached. It may be a liveness
    /// probe: if a full node ignored it, the node would be restarted and its clients would fill the
    /// next one.
    Guest,
}

/// The connection limiter. Clones share the counts.
#[derive(Debug, Clone)]
pub struct Room(Arc<Places>);

#[derive(Debug)]
struct Places {
    places: usize,
    for_peers: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    clients: usize,
    peers: usize,
    guests: usize,
}

impl Taken {
    const fn of(&mut self, who: Who) -> &mut usize {
        match who {
            Who::Client => &mut self.clients,
            Who::Peer => &mut self.peers,
            Who::Guest => &mut self.guests,
        }
    }
}

impl Room {
    /// Creates a limiter for `places` connections, of which `for_peers` are reserved for peers.
    #[must_use]
    pub fn new(places: usize, for_peers: usize) -> Self {
        Self(Arc::new(Places { places, for_peers, taken: Mutex::default() }))
    }

    /// Returns the maximum number of client connections.
    #[must_use]
    pub fn for_clients(&self) -> usize {
        self.0.places.saturating_sub(self.0.for_peers)
    }

    /// Acquires a permit for one connection, or returns `None` at the limit.
    #[must_use]
    pub fn place(&self, who: Who) -> Option<Seat> {
        let Places { places, for_peers, taken } = &*self.0;
        let mut taken = taken.lock();
        let is_free = match who {
            Who::Client => taken.clients + taken.peers.max(*for_peers) < *places,
            Who::Peer => taken.clients + taken.peers < *places,
            Who::Guest => taken.guests < (places / PLACES_PER_GUEST).clamp(1, MOST_GUESTS),
        };
        is_free.then(|| {
            *taken.of(who) += 1;
            Seat { room: self.clone(), who }
        })
    }
}

/// The permit of one connection, released on drop.
#[derive(Debug)]
pub struct Seat {
    room: Room,
    who: Who,
}

impl Seat {
    /// Returns the class of the connection.
    #[must_use]
    pub const fn who(&self) -> Who {
        self.who
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        *self.room.0.taken.lock().of(self.who) -= 1;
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
            Err(error) if is_of_the_peer(&error) => {}
            Err(error) => {
                if !std::mem::replace(&mut is_waiting, true) {
                    tracing::warn!(%error, "failed to accept a connection; retrying");
                }
                // Without a pause, the loop would spin until a descriptor is closed.
                sleep(PAUSE).await;
            }
        }
    }
}

fn is_of_the_peer(error: &io::Error) -> bool {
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
    fn clients_leave_places_to_other_nodes() {
        let room = Room::new(5, 2);
        assert_eq!(room.for_clients(), 3);
        let take = |who, count| (0..count).map_while(|_| room.place(who)).collect::<Vec<_>>();
        let mut clients = take(Who::Client, 9);
        let peers = take(Who::Peer, 9);
        assert_eq!((clients.len(), peers.len()), (3, 2));
        clients.pop();
        // Peers may exceed their reservation while permits are free.
        let more = take(Who::Peer, 9);
        assert_eq!((more.len(), take(Who::Client, 9).len()), (1, 0));
        assert_eq!(take(Who::Guest, 9).len(), 1);
        drop((peers, more));
        assert_eq!(take(Who::Client, 9).len(), 1);
    }
}
