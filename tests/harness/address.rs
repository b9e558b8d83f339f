//! Loopback address allocation. Each call gets its own IP address, so that concurrent tests and
//! outgoing connections from 127.0.0.1 cannot take a port that was found free.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

static CALLS: AtomicU32 = AtomicU32::new(0);

/// Returns `count` addresses with free ports, on a loopback IP address unique to this call.
pub(crate) fn free_addresses(count: usize) -> Vec<SocketAddr> {
    let ip = loopback(std::process::id(), CALLS.fetch_add(1, Ordering::Relaxed));
    // Bind all listeners before releasing any, so that the ports differ.
    let listeners: Vec<TcpListener> =
        (0..count).map(|_| TcpListener::bind((ip, 0)).expect("a loopback address")).collect();
    listeners.iter().map(|listener| listener.local_addr().expect("bound")).collect()
}

/// Returns the peer, HTTP and gRPC addresses of `count` nodes. The gRPC port is the HTTP port plus
/// 1000, as Nacos clients expect.
pub(crate) fn free_nodes(count: usize) -> Vec<[SocketAddr; 3]> {
    loop {
        let addresses = free_addresses(2 * count);
        let nodes = addresses.chunks(2).map(|addrs| {
            let grpc = SocketAddr::new(addrs[1].ip(), addrs[1].port().checked_add(1000)?);
            (!addresses.contains(&grpc)).then_some([addrs[0], addrs[1], grpc])
        });
        if let Some(nodes) = nodes.collect() {
            return nodes;
        }
    }
}

/// Returns an address between 127.20.0.1 and 127.219.249.250.
fn loopback(pid: u32, call: u32) -> Ipv4Addr {
    let number = pid.wrapping_mul(1009).wrapping_add(call) % (200 * 250 * 250);
    let byte = |value: u32| u8::try_from(value).expect("below 250");
    Ipv4Addr::new(127, 20 + byte(number / 62_500), byte(number / 250 % 250), 1 + byte(number % 250))
}
