//! Loopback address allocation. Each call gets its own IP address, so that concurrent tests and
//! outgoing connections from 127.0.0.1 cannot take a port that was found free.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpSocket;

static CALLS: AtomicU32 = AtomicU32::new(0);
static PORTS: AtomicU32 = AtomicU32::new(0);

/// The distance from the HTTP port to the gRPC port that Nacos clients expect.
const GRPC_OFFSET: u16 = 1000;
const CANDIDATE_PORTS: u32 = 10_000;

/// Returns `count` addresses with free ports, on a loopback IP address unique to this call.
pub(crate) fn free_addresses(count: usize) -> Vec<SocketAddr> {
    let ip = loopback(std::process::id(), CALLS.fetch_add(1, Ordering::Relaxed));
    let is_free = |port: u16| can_bind((ip, port).into());
    let candidates = (0..CANDIDATE_PORTS).map(|_| next_port());
    let mut free = candidates.filter(|port| is_free(*port) && is_free(port + GRPC_OFFSET));
    (0..count).map(|_| (ip, free.next().expect("a free loopback port")).into()).collect()
}

/// Checks an address without listening on it. A process that another test is spawning holds a copy
/// of the socket until its `exec`, and a copy that listens would keep the address in use.
fn can_bind(address: SocketAddr) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).and_then(|()| socket.bind(address)).is_ok()
}

/// Returns the peer, HTTP and gRPC addresses of `count` nodes.
pub(crate) fn free_nodes(count: usize) -> Vec<[SocketAddr; 3]> {
    let grpc = |http: SocketAddr| SocketAddr::new(http.ip(), http.port() + GRPC_OFFSET);
    free_addresses(2 * count).chunks(2).map(|pair| [pair[0], pair[1], grpc(pair[1])]).collect()
}

/// Returns the next port below the kernel's ephemeral range. Every other thousand is left for gRPC.
///
/// A node refuses to call its own port numbers at any local address, so a mock server must not get
/// one of them, neither from here nor from the kernel.
fn next_port() -> u16 {
    let count = PORTS.fetch_add(1, Ordering::Relaxed);
    let number = std::process::id().wrapping_mul(1009).wrapping_add(count) % CANDIDATE_PORTS;
    let number = u16::try_from(number).expect("below 10,000");
    12_000 + number + number / GRPC_OFFSET * GRPC_OFFSET
}

/// Returns an address between 127.20.0.1 and 127.219.249.250.
fn loopback(pid: u32, call: u32) -> Ipv4Addr {
    let number = pid.wrapping_mul(1009).wrapping_add(call) % (200 * 250 * 250);
    let byte = |value: u32| u8::try_from(value).expect("below 250");
    Ipv4Addr::new(127, 20 + byte(number / 62_500), byte(number / 250 % 250), 1 + byte(number % 250))
}
