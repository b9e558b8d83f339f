//! Room for connections. Each is an open file, and a process has a limit of those: all listeners take
//! from one number, so that the log always finds a file for its next segment. Clients leave some
//! places to the other nodes, without which this one would not take part.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// Guests at one time, beyond all places: one for so many of these, and no more than so many.
const PLACES_PER_GUEST: usize = 8;
const MOST_GUESTS: usize = 16;
/// After a failure to accept.
const PAUSE: Duration = Duration::from_millis(50);

/// Who connects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Who {
    /// Over HTTP, gRPC or DNS.
    Client,
    /// Another node.
    Peer,
    /// Who comes over HTTP when clients have all their places. It may be a probe: a full node that
    /// did not answer it would be restarted, and its clients would fill the next one.
    Guest,
}

/// How many connections there may be, and how many there are. Clones share it.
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
    /// For so many connections, of which clients leave `for_peers` to other nodes.
    #[must_use]
    pub fn new(places: usize, for_peers: usize) -> Self {
        Self(Arc::new(Places { places, for_peers, taken: Mutex::default() }))
    }

    /// Connections that clients can have.
    #[must_use]
    pub fn for_clients(&self) -> usize {
        self.0.places.saturating_sub(self.0.for_peers)
    }

    /// A place, if there is one.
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

/// One connection's place, until it is dropped.
#[derive(Debug)]
pub struct Seat {
    room: Room,
    who: Who,
}

impl Seat {
    /// Whose it is.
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

/// The next connection. An error of one connection is passed over; what this process or its system has
/// too little of, files above all, is waited out.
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
                // Else the loop would spin until something is closed.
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
        // Who needs more than was left takes what is free.
        let more = take(Who::Peer, 9);
        assert_eq!((more.len(), take(Who::Client, 9).len()), (1, 0));
        assert_eq!(take(Who::Guest, 9).len(), 1);
        drop((peers, more));
        assert_eq!(take(Who::Client, 9).len(), 1);
    }
}
