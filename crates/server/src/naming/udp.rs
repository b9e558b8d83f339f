//! Changes told over UDP to clients of the 1.x line. They subscribe by asking for a
//! list with a port of theirs, stay subscribed while they ask again, and acknowledge each datagram.
//!
//! Who is told when is decided by [`leases`]; here are the socket and the form of a datagram. There
//! is no socket before somebody subscribed.

mod agent;
mod leases;

use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use parking_lot::Mutex;
use quorate_core::naming::ServiceKey;
use quorate_core::naming::listing::Filter;
use serde::{Deserialize, Serialize};
use tokio::net::UdpSocket;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use self::leases::{LeaseStep, LeasedList, Leases, Who};
use super::Naming;
use super::info::InfoForm;
use super::subscribe::{Listener, Subscriber};
use crate::access::{Allowed, Read};

/// Datagrams from this size on are compressed.
const COMPRESSED_BYTES: usize = 1024;
/// More does not fit into a datagram.
const MAX_BYTES: usize = 65_507;
/// Of an acknowledgement; what is longer is none.
const ACK_BYTES: usize = 1024;
/// Datagrams sent before acknowledgements are taken in again.
const TURN: usize = 256;
/// Before the next attempt to open the socket.
const AGAIN: Duration = Duration::from_secs(5);

/// Who asks for a list and wants to be told of changes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UdpClient<'a> {
    /// The other end of its connection.
    pub(crate) peer: IpAddr,
    /// Where it says that it is (`clientIP`); empty: where its connection comes from.
    pub(crate) client_ip: &'a str,
    /// Where it listens (`udpPort`).
    pub(crate) port: u16,
    /// `User-Agent`, or if that is empty `Client-Version`.
    pub(crate) agent: &'a str,
    /// Its application.
    pub(crate) app: &'a str,
    /// It reads the lists of releases of 1.x.
    pub(crate) is_of_1x: bool,
    /// Where rights count, a connection from this machine may be that of a proxy for anybody.
    pub(crate) is_judged: bool,
}

impl UdpClient<'_> {
    /// Where it is told. Nobody has datagrams sent to others: the address must be that of its
    /// connection, unless it is a program on this machine, which could send them itself.
    fn address(&self) -> Option<SocketAddr> {
        let peer = self.peer.to_canonical();
        let said = if self.client_ip.is_empty() { Some(peer) } else { self.client_ip.parse().ok() };
        let IpAddr::V4(ip) =
            said.filter(|said| *said == peer || peer.is_loopback() && !self.is_judged)?
        else {
            return None;
        };
        let is_one = !ip.is_unspecified() && !ip.is_broadcast() && !ip.is_multicast();
        (is_one && self.port > 0).then(|| SocketAddrV4::new(ip, self.port).into())
    }
}

/// Those who are told over UDP.
#[derive(Debug, Default)]
pub(crate) struct Udp {
    leases: Mutex<Leases>,
    /// There is something to do sooner than thought.
    sooner: Notify,
}

/// Listens to a service for one client.
struct UdpListener {
    udp: Arc<Udp>,
    who: Who,
}

impl Listener for UdpListener {
    fn service_changed(&self, _: &ServiceKey) {
        self.udp.leases.lock().changed(&self.who, Instant::now());
        self.udp.sooner.notify_one();
    }
}

impl Naming {
    /// Subscribes who asks for a list with a port, or keeps it subscribed. False when it is not told:
    /// its kind takes no datagrams, its address is not its own, or there are too many.
    pub(crate) fn subscribe_udp(
        &self,
        key: &Allowed<Read, ServiceKey>,
        asker: &UdpClient<'_>,
        clusters: &str,
    ) -> bool {
        let switches = self.switches();
        if !switches.push_enabled || !agent::takes_datagrams(asker.agent, &switches) {
            return false;
        }
        let Some(address) = asker.address() else { return false };
        let who = Who { address, service: ServiceKey::clone(key) };
        let form = if asker.is_of_1x { InfoForm::OldUdp } else { InfoForm::Udp };
        let list = LeasedList { clusters: clusters.into(), form };
        if !self.udp.leases.lock().ask(&who, list, Instant::now()) {
            return false;
        }
        self.udp.sooner.notify_one();
        let subscriber = Subscriber {
            client: client(address),
            ip: address.ip().to_string(),
            port: asker.port,
            agent: asker.agent.to_owned(),
            app: asker.app.to_owned(),
            clusters: clusters.to_owned(),
        };
        let listener = Arc::new(UdpListener { udp: Arc::clone(&self.udp), who });
        self.subscriptions.enter(key, subscriber, listener)
    }
}

/// Its id among the subscribers.
fn client(address: SocketAddr) -> String {
    format!("{address}#true")
}

/// Tells clients, for as long as the server runs.
pub(crate) async fn run(naming: Arc<Naming>) {
    let udp = &naming.udp;
    udp.sooner.notified().await;
    let socket = open().await;
    let mut buffer = [0; ACK_BYTES];
    loop {
        let next = udp.leases.lock().next();
        tokio::select! {
            received = socket.recv_from(&mut buffer) => {
                // What a client's closed port reports shows here, too.
                if let Ok((length, from)) = received
                    && let Some(id) = buffer.get(..length).and_then(acknowledged)
                    && udp.leases.lock().acknowledged(from, id)
                {
                    naming.metrics.udp.acknowledged.inc();
                }
            }
            () = udp.sooner.notified() => {}
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
        }
        for _ in 0..TURN {
            let step = udp.leases.lock().step(Instant::now());
            let Some((who, step)) = step else { break };
            take(&naming, &socket, &who, step).await;
        }
    }
}

/// Any port of any address will do: clients answer to where a datagram came from.
async fn open() -> UdpSocket {
    loop {
        match UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await {
            Ok(socket) => return socket,
            Err(error) => {
                tracing::warn!(%error, "cannot open a UDP socket for pushes to 1.x clients; retrying")
            }
        }
        sleep(AGAIN).await;
    }
}

async fn take(naming: &Naming, socket: &UdpSocket, who: &Who, step: LeaseStep) {
    match step {
        LeaseStep::Send { id, list } => {
            let filter = Filter { clusters: list.clusters, healthy_only: false };
            // It has asked for the list itself.
            let service = Allowed::by_server(who.service.clone());
            let info = naming.info(&service, list.form, &filter);
            match send(socket, who.address, &info, id).await {
                Ok(()) => {
                    naming.metrics.udp.sent.inc();
                }
                Err(error) => tracing::debug!(%error, to = %who.address, "UDP push failed"),
            }
        }
        LeaseStep::GiveUp => {
            naming.metrics.udp.lost.inc();
        }
        // Who asks again at this very moment is entered again by its next question.
        LeaseStep::Leave => naming.subscriptions.leave(&who.service, &client(who.address)),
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
    /// JSON in a text.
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

/// The number of the datagram that a client has taken; it comes back as a text.
fn acknowledged(text: &[u8]) -> Option<u64> {
    let ack: Ack = serde_json::from_slice(text).ok()?;
    let id = ack.last_ref_time.as_u64().or_else(|| ack.last_ref_time.as_str()?.parse().ok());
    id.filter(|_| ack.r#type == "push-ack")
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn nobody_has_datagrams_sent_to_others() {
        for (peer, said, want) in [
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
            let (agent, app, is_of_1x, is_judged) = ("", "", false, false);
            let asker =
                UdpClient { peer, client_ip: said, port: 5, agent, app, is_of_1x, is_judged };
            let got = asker.address().map(|address| address.to_string());
            assert_eq!(got.as_deref(), want, "{peer} {said}");
            let judged = UdpClient { is_judged: true, ..asker }.address();
            let want = want.filter(|_| said.is_empty() || said == peer.to_canonical().to_string());
            assert_eq!(judged.map(|it| it.to_string()).as_deref(), want, "{peer} {said}, enforced");
            assert_eq!(UdpClient { port: 0, ..asker }.address(), None);
        }
    }

    #[test]
    fn datagrams_are_json_in_json_and_long_ones_compressed() {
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
    fn acknowledgements_name_the_datagram() {
        for (text, want) in [
            (r#"{"type":"push-ack","lastRefTime":"7","data":""}"#, Some(7)),
            (r#"{"type":"push-ack","lastRefTime":7}"#, Some(7)),
            (r#"{"type":"unknown-ack","lastRefTime":"7"}"#, None),
            ("{}", None),
        ] {
            assert_eq!(acknowledged(text.as_bytes()), want, "{text}");
        }
    }
}
