//! UDP pushes to Nacos 1.x clients. A client subscribes by including a UDP port in a list request,
//! stays subscribed by repeating the request, and acknowledges each push.
//!
//! [`schedule`] schedules the pushes. This module owns the socket and the packet format. The socket
//! is opened on the first subscription.

mod schedule;
pub(super) mod shared_state;
mod user_agent;

use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_core::naming::ServiceKey;
use quorate_core::naming::filter::InstanceFilter;
use serde::{Deserialize, Serialize};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, sleep_until};

use self::schedule::{LeaseKey, LeaseStep, LeasedList};
use self::shared_state::UdpPush;
use super::service_info::ListFormat;
use super::state::Naming;
use super::subscribe::{ServiceListener, Subscriber};
use crate::auth::{Allowed, Read};

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::naming::udp_push";
/// A push of at least this many bytes is compressed with gzip.
const COMPRESSED_BYTES: usize = 1024;
/// Maximum UDP payload size.
const MAX_BYTES: usize = 65_507;
/// Maximum size of an acknowledgment.
const ACK_BYTES: usize = 1024;
/// Maximum number of pushes sent before acknowledgments are read again.
const MAX_PUSHES_PER_ROUND: usize = 256;
/// Delay between attempts to open the socket.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A client that requests UDP pushes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UdpClient<'a> {
    /// The source IP address of the client's HTTP connection, or the one that a trusted proxy reported.
    pub(crate) peer: IpAddr,
    /// The address that the client reports in the `clientIP` request parameter. If empty, `peer` is
    /// used.
    pub(crate) client_ip: &'a str,
    /// The port on which the client receives pushes, from the `udpPort` request parameter.
    pub(crate) port: u16,
    /// The client's SDK name and version: the `User-Agent` header, or the `Client-Version` header
    /// if that is empty.
    pub(crate) agent: &'a str,
    /// The client's application name.
    pub(crate) app: &'a str,
    /// Whether the client expects instances in the Nacos 1.x JSON format, with a `valid` field.
    pub(crate) is_legacy: bool,
    /// Whether access control is enforced. If so, even a client on loopback cannot direct pushes to
    /// another address, because the connection may come from a local proxy.
    pub(crate) is_untrusted: bool,
}

impl UdpClient<'_> {
    /// Returns the address to push to, or `None` if it is not allowed. To prevent UDP reflection
    /// attacks, it must be the client's verified address, unless the client is a local
    /// process, which could send such packets itself.
    fn address(&self) -> Option<SocketAddr> {
        let peer = self.peer.to_canonical();
        let reported =
            if self.client_ip.is_empty() { Some(peer) } else { self.client_ip.parse().ok() };
        let IpAddr::V4(ip) = reported
            .filter(|reported| *reported == peer || peer.is_loopback() && !self.is_untrusted)?
        else {
            return None;
        };
        let is_unicast = !ip.is_unspecified() && !ip.is_broadcast() && !ip.is_multicast();
        (is_unicast && self.port > 0).then(|| SocketAddrV4::new(ip, self.port).into())
    }
}

/// One client's subscription to one service.
struct UdpListener {
    udp: Arc<UdpPush>,
    lease_key: LeaseKey,
}

impl ServiceListener for UdpListener {
    fn service_changed(&self, _: &ServiceKey) {
        self.udp.leases.lock().changed(&self.lease_key, Instant::now());
        self.udp.rescheduled.notify_one();
    }
}

impl Naming {
    /// Creates or renews a UDP subscription. Returns false if pushes are disabled, the client does
    /// not support them, its address is not allowed, or the subscription limit is reached.
    pub(crate) fn subscribe_udp(
        &self,
        key: &Allowed<Read, ServiceKey>,
        udp_client: &UdpClient<'_>,
        clusters: &str,
    ) -> bool {
        let switches = self.switches();
        if !switches.push_enabled || !user_agent::supports_udp_push(udp_client.agent, &switches) {
            return false;
        }
        let Some(address) = udp_client.address() else { return false };
        let lease_key = LeaseKey { address, service: ServiceKey::clone(key) };
        let form = if udp_client.is_legacy { ListFormat::LegacyUdp } else { ListFormat::Udp };
        let list = LeasedList { clusters: clusters.into(), form };
        let subscriber = Subscriber {
            client: client(address),
            ip: address.ip().to_string(),
            port: udp_client.port,
            agent: udp_client.agent.to_owned(),
            app: udp_client.app.to_owned(),
            clusters: clusters.to_owned(),
        };
        let listener =
            Arc::new(UdpListener { udp: Arc::clone(&self.udp), lease_key: lease_key.clone() });
        if self.subscriptions.subscribe(key, subscriber, listener).is_err() {
            return false;
        }
        self.udp.leases.lock().renew(&lease_key, list, Instant::now());
        self.udp.rescheduled.notify_one();
        true
    }
}

/// Returns the subscriber ID of a UDP client.
fn client(address: SocketAddr) -> String {
    format!("{address}#true")
}

/// Sends pushes and receives acknowledgments until the server stops.
pub(crate) async fn run(naming: Arc<Naming>) {
    let udp = &naming.udp;
    udp.rescheduled.notified().await;
    let socket = open().await;
    let mut buffer = [0; ACK_BYTES];
    loop {
        let next = udp.leases.lock().next();
        tokio::select! {
            received = socket.recv_from(&mut buffer) => {
                // Ignore receive errors. An earlier push to a client's closed port can cause one.
                if let Ok((length, from)) = received
                    && let Some(id) = buffer.get(..length).and_then(parse_ack)
                    && udp.leases.lock().acknowledged(from, id)
                {
                    naming.metrics.udp.acknowledged.inc();
                }
            }
            () = udp.rescheduled.notified() => {}
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
        }
        for _ in 0..MAX_PUSHES_PER_ROUND {
            let step = udp.leases.lock().step(Instant::now());
            let Some((lease_key, step)) = step else { break };
            execute_step(&naming, &socket, &lease_key, step).await;
        }
    }
}

/// Opens the push socket on a free port of all interfaces. The port need not be fixed, because
/// clients send acknowledgments to the source address of a push.
async fn open() -> UdpSocket {
    loop {
        match UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await {
            Ok(socket) => return socket,
            Err(error) => {
                tracing::warn!(
                    target: LOG_TARGET, %error,
                    "cannot open a UDP socket for pushes to 1.x clients; retrying"
                )
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn execute_step(naming: &Naming, socket: &UdpSocket, lease_key: &LeaseKey, step: LeaseStep) {
    match step {
        LeaseStep::Send { .. } if !naming.admits_push() => {}
        LeaseStep::Send { id, list } => {
            let filter = InstanceFilter { clusters: list.clusters, healthy_only: false };
            // No authorization check is needed: the client was authorized when it requested the
            // instance list.
            let service = Allowed::unchecked(lease_key.service.clone());
            let info = naming.info(&service, list.form, &filter);
            match send(socket, lease_key.address, &info, id).await {
                Ok(()) => {
                    naming.metrics.udp.sent.inc();
                }
                Err(error) => tracing::debug!(
                    target: LOG_TARGET, %error, to = %lease_key.address, "UDP push failed"
                ),
            }
        }
        LeaseStep::Abandon => {
            naming.metrics.udp.lost.inc();
        }
        // This can race with a renewal and unsubscribe a live client. That client's next request
        // subscribes it again.
        LeaseStep::Expire => {
            naming.subscriptions.unsubscribe(&lease_key.service, &client(lease_key.address))
        }
    }
}

async fn send(socket: &UdpSocket, to: SocketAddr, info: &[u8], id: u64) -> io::Result<()> {
    let datagram = datagram(info, id)?;
    if datagram.len() > MAX_BYTES {
        return Err(io::Error::other("the instance list exceeds the maximum UDP datagram size"));
    }
    socket.send_to(&datagram, to).await?;
    Ok(())
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Packet<'a> {
    r#type: &'a str,
    /// The instance list as a JSON string.
    data: &'a str,
    last_ref_time: u64,
}

fn datagram(info: &[u8], id: u64) -> io::Result<Vec<u8>> {
    let data = std::str::from_utf8(info).map_err(io::Error::other)?;
    let packet = serde_json::to_vec(&Packet { r#type: "dom", data, last_ref_time: id })?;
    if packet.len() < COMPRESSED_BYTES {
        return Ok(packet);
    }
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(&packet)?;
    gzip.finish()
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Ack {
    r#type: String,
    last_ref_time: serde_json::Value,
}

/// Parses an acknowledgment and returns its push ID, which clients send as a string.
fn parse_ack(text: &[u8]) -> Option<u64> {
    let ack: Ack = serde_json::from_slice(text).ok()?;
    let id = ack.last_ref_time.as_u64().or_else(|| ack.last_ref_time.as_str()?.parse().ok());
    id.filter(|_| ack.r#type == "push-ack")
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn pushes_go_only_to_requesting_address() {
        for (peer, reported, expected) in [
            ("10.0.0.1", "10.0.0.1", Some("10.0.0.1:5")),
            ("::ffff:10.0.0.1", "10.0.0.1", Some("10.0.0.1:5")),
            ("10.0.0.1", "", Some("10.0.0.1:5")),
            ("10.0.0.1", "10.0.0.2", None),
            ("127.0.0.1", "10.0.0.2", Some("10.0.0.2:5")),
            ("127.0.0.1", "255.255.255.255", None),
            ("127.0.0.1", "x", None),
            ("::1", "::1", None),
        ] {
            let peer = peer.parse().unwrap();
            let agent = "";
            let app = "";
            let is_legacy = false;
            let is_untrusted = false;
            let udp_client = UdpClient {
                peer,
                client_ip: reported,
                port: 5,
                agent,
                app,
                is_legacy,
                is_untrusted,
            };
            let actual = udp_client.address().map(|address| address.to_string());
            assert_eq!(actual.as_deref(), expected, "{peer} {reported}");
            let untrusted_address = UdpClient { is_untrusted: true, ..udp_client }.address();
            let expected = expected
                .filter(|_| reported.is_empty() || reported == peer.to_canonical().to_string());
            assert_eq!(
                untrusted_address.map(|it| it.to_string()).as_deref(),
                expected,
                "{peer} {reported}, enforced"
            );
            assert_eq!(UdpClient { port: 0, ..udp_client }.address(), None);
        }
    }

    #[test]
    fn packets_nest_json_and_compress_when_large() {
        let text = String::from_utf8(datagram(b"{\"name\":\"G@@s\"}", 7).unwrap()).unwrap();
        assert_eq!(text, r#"{"type":"dom","data":"{\"name\":\"G@@s\"}","lastRefTime":7}"#);
        let around = datagram(b"", 7).unwrap().len();
        let short = datagram(&vec![b'x'; COMPRESSED_BYTES - around - 1], 7).unwrap();
        assert_eq!((short.len(), short.first()), (COMPRESSED_BYTES - 1, Some(&b'{')));
        let long = datagram(&vec![b'x'; COMPRESSED_BYTES - around], 7).unwrap();
        assert_eq!(long.get(..2), Some(&[0x1f, 0x8b][..]));
        let mut plain = String::new();
        flate2::read::GzDecoder::new(&long[..]).read_to_string(&mut plain).unwrap();
        assert_eq!(plain.len(), COMPRESSED_BYTES);
    }

    #[test]
    fn ack_contains_push_id() {
        for (text, expected) in [
            (r#"{"type":"push-ack","lastRefTime":"7","data":""}"#, Some(7)),
            (r#"{"type":"push-ack","lastRefTime":7}"#, Some(7)),
            (r#"{"type":"unknown-ack","lastRefTime":"7"}"#, None),
            ("{}", None),
        ] {
            assert_eq!(parse_ack(text.as_bytes()), expected, "{text}");
        }
    }
}
