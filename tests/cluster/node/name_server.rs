//! A name server on a loopback address, which nodes use through the real system resolver.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::{RData, Record, RecordType};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use crate::harness::{Cluster, READY_TIMEOUT, Role, free_addresses, wait_until};

/// The way in which the server responds to every query.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum DnsMode {
    #[default]
    Healthy,
    Silent,
    Error(ResponseCode),
}

#[derive(Default)]
struct Zone {
    mode: DnsMode,
    /// The address of each name below `test.`. A name also covers its subdomains.
    addresses: BTreeMap<String, Ipv4Addr>,
}

pub(super) struct NameServer {
    zone: Arc<Mutex<Zone>>,
    /// Holds `resolv.conf` and `nsswitch.conf`.
    files: TempDir,
    _task: JoinSet<()>,
}

impl NameServer {
    pub(super) async fn start() -> Self {
        // `resolv.conf` cannot name a port, so each server has an IP address of its own.
        let (ip, files) = (free_addresses(1)[0].ip(), tempfile::tempdir().unwrap());
        let socket = UdpSocket::bind((ip, 53)).await.expect("port 53, which needs root");
        let settings = format!("nameserver {ip}\noptions timeout:10 attempts:1\n");
        std::fs::write(files.path().join("resolv.conf"), settings).unwrap();
        std::fs::write(files.path().join("nsswitch.conf"), "hosts: files dns\n").unwrap();
        let (zone, mut task) = (Arc::default(), JoinSet::new());
        task.spawn(serve(socket, Arc::clone(&zone)));
        Self { zone, files, _task: task }
    }

    pub(super) fn set_mode(&self, mode: DnsMode) {
        self.zone.lock().mode = mode;
    }

    /// Sets the address of `NAME.test`.
    pub(super) fn set(&self, name: &str, ip: IpAddr) {
        let IpAddr::V4(ip) = ip else { panic!("only IPv4") };
        self.zone.lock().addresses.insert(name.to_owned(), ip);
    }

    /// Returns a wrapper that runs a node in a mount namespace in which this is the name server.
    pub(super) fn wrapper(&self) -> Vec<String> {
        let script = r#"for file in resolv.conf nsswitch.conf; do
            mount --bind "$0/$file" "/etc/$file" || exit; done; exec "$@""#;
        let files = self.files.path().to_str().unwrap();
        ["unshare", "--mount", "sh", "-c", script, files].map(str::to_owned).into()
    }

    /// Makes the nodes address each other as `node0.test`, `node1.test` and so on.
    pub(super) fn name_nodes(&self, cluster: &mut Cluster) {
        let addresses = cluster.nodes().iter().map(|node| node.peer_address()).enumerate();
        let peers: Vec<_> =
            addresses.map(|(at, it)| format!("node{at}.test:{}", it.port())).collect();
        for (at, peer) in peers.iter().enumerate() {
            let node = cluster.node(at);
            self.set(&format!("node{at}"), node.peer_address().ip());
            node.set_flag("--advertise", peer);
            node.set_flag("--peers", &peers.join(","));
            node.set_wrapper(self.wrapper());
        }
    }
}

/// Returns the index of the leader. `Cluster::leader` knows the nodes only by their IP addresses.
pub(super) async fn named_leader(cluster: &Cluster) -> usize {
    wait_until("a leader", READY_TIMEOUT, async || {
        for (at, node) in cluster.nodes().iter().enumerate().filter(|(_, it)| it.is_running()) {
            if node.client().state().await.is_ok_and(|state| state.role == Role::Leader) {
                return Some(at);
            }
        }
        None
    })
    .await
}

async fn serve(socket: UdpSocket, zone: Arc<Mutex<Zone>>) {
    let mut buffer = [0; 512];
    loop {
        let Ok((length, from)) = socket.recv_from(&mut buffer).await else { continue };
        let response = respond(&zone.lock(), Message::from_vec(&buffer[..length]).unwrap());
        if let Some(response) = response {
            drop(socket.send_to(&response.to_vec().unwrap(), from).await);
        }
    }
}

fn respond(zone: &Zone, mut request: Message) -> Option<Message> {
    let query = request.queries.remove(0);
    let name = query.name.to_ascii();
    let label = name.strip_suffix(".test.").and_then(|name| name.rsplit('.').next());
    let mut response = Message::response(request.metadata.id, OpCode::Query);
    response.metadata.recursion_available = true;
    match (zone.mode, label.and_then(|label| zone.addresses.get(label))) {
        (DnsMode::Silent, _) => return None,
        (DnsMode::Error(code), _) => response.metadata.response_code = code,
        (DnsMode::Healthy, None) => response.metadata.response_code = ResponseCode::NXDomain,
        (DnsMode::Healthy, Some(ip)) if query.query_type == RecordType::A => {
            response.answers.push(Record::from_rdata(
                query.name.clone(),
                0,
                RData::A((*ip).into()),
            ));
        }
        (DnsMode::Healthy, Some(_)) => {}
    }
    response.add_query(query);
    Some(response)
}
