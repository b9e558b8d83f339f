//! The test network: one Linux network namespace per node, joined by a bridge that the clients use.
//! Everything is nested in the test's own namespaces and removed with them.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;

/// The clients' address on the bridge.
const CLIENTS: &str = "10.78.0.254/24";

/// Returns the reason why network namespaces are unavailable, if they are.
pub(crate) fn unsupported_reason() -> Option<String> {
    for tool in ["unshare", "ip", "iptables", "mount"] {
        if !succeeds(&["sh", "-c", &format!("command -v {tool}")]) {
            return Some(format!("no {tool}"));
        }
    }
    let probe = "ip link add q0 type veth peer name q1 && ip link add q2 type bridge && \
                 iptables -A INPUT -m statistic --mode random --probability 0.1 -j DROP";
    let probe = ["unshare", "--net", "--mount", "--pid", "--fork", "sh", "-c", probe];
    (!succeeds(&probe)).then(|| "no network namespaces with veth, bridge and iptables".to_owned())
}

fn succeeds(args: &[&str]) -> bool {
    let output = Command::new(args[0]).args(&args[1..]).output();
    output.is_ok_and(|output| output.status.success())
}

/// Runs a command and panics if it fails.
pub(crate) fn run(line: &str) {
    let args: Vec<&str> = line.split_whitespace().collect();
    let output = Command::new(args[0]).args(&args[1..]).output().expect("start the command");
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Creates the bridge and one namespace per node.
pub(crate) fn set_up(nodes: usize) {
    // Namespace names are files under /run. A private mount keeps them off the host.
    run("mount -t tmpfs tmpfs /run");
    run("ip link set lo up");
    run("ip link add bridge type bridge");
    run(&format!("ip addr add {CLIENTS} dev bridge"));
    run("ip link set bridge up");
    for node in 0..nodes {
        run(&format!("ip netns add n{node}"));
        run(&format!("ip link add v{node} type veth peer name eth0 netns n{node}"));
        run(&format!("ip link set v{node} master bridge up"));
        run_in_namespace(node, "ip link set lo up");
        run_in_namespace(node, &format!("ip addr add {}/24 dev eth0", ip(node)));
        run_in_namespace(node, "ip link set eth0 up");
    }
}

pub(crate) fn ip(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 78, 0, u8::try_from(node + 1).expect("few nodes"))
}

/// Returns a node's peer, HTTP and gRPC addresses.
pub(crate) fn addresses(node: usize) -> [SocketAddr; 3] {
    [7848, 8848, 9848].map(|port| SocketAddr::from((ip(node), port)))
}

/// Returns the command prefix that runs a process in the node's namespace.
pub(crate) fn wrapper(node: usize) -> Vec<String> {
    ["ip", "netns", "exec", &format!("n{node}")].map(str::to_owned).to_vec()
}

fn run_in_namespace(node: usize, line: &str) {
    run(&format!("ip netns exec n{node} {line}"));
}

/// A fault in the traffic between one node and its peers. Client traffic is unaffected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cut {
    /// Drops packets in both directions.
    Both,
    /// Drops outbound packets.
    Outbound,
    /// Drops inbound packets.
    Inbound,
    /// Drops this percentage of packets. TCP retransmits them with backoff.
    Lossy(u8),
    /// Connections are reset.
    Reset,
}

/// Adds the iptables rules for a fault.
pub(crate) fn cut(node: usize, nodes: usize, cut: Cut) {
    for other in (0..nodes).filter(|other| *other != node) {
        let (from, to) = (format!("INPUT -s {}", ip(other)), format!("OUTPUT -d {}", ip(other)));
        let drops = match cut {
            Cut::Both => vec![format!("{from} -j DROP"), format!("{to} -j DROP")],
            Cut::Outbound => vec![format!("{to} -j DROP")],
            Cut::Inbound => vec![format!("{from} -j DROP")],
            Cut::Lossy(percent) => {
                let some = format!("-m statistic --mode random --probability 0.{percent:02}");
                vec![format!("{from} {some} -j DROP"), format!("{to} {some} -j DROP")]
            }
            Cut::Reset => vec![format!("{from} -p tcp -j REJECT --reject-with tcp-reset")],
        };
        drops.iter().for_each(|rule| run_in_namespace(node, &format!("iptables -A {rule}")));
    }
}

/// Drops the packets of the peer connections that `from` opens to `to`. Connections in the other
/// direction keep working. Healing `to` restores the link.
pub(crate) fn break_link(from: usize, to: usize) {
    let (source, port) = (ip(from), addresses(to)[0].port());
    run_in_namespace(to, &format!("iptables -A INPUT -s {source} -p tcp --dport {port} -j DROP"));
}

/// Removes all of a node's iptables rules.
pub(crate) fn heal(node: usize) {
    run_in_namespace(node, "iptables -F");
}
