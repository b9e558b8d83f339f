//! Detects a member that accepts connections without answering, such as a paused process.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::grace::{HangingMember, InstanceGrace, MAX_HANG};
use crate::host::{Host, PortState};
use crate::peer::pool::{ClusterMember, PeerPool};
use crate::types::NodeId;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time from the start of a hang to its detection, and between two probes: the timeout
/// of a sync request, the interval, and a probe of each port.
const DETECTION_TIME: Duration = Duration::from_secs(6);

/// Reports the hangs of one member to `grace`. Probes the member only while `is_reachable` returns
/// false. Never returns.
pub(super) async fn run(
    id: NodeId,
    peers: &PeerPool,
    grace: &InstanceGrace,
    is_reachable: impl Fn() -> bool,
) {
    // The time of the last connection that the member has accepted and not answered.
    let mut unanswered_since = None;
    loop {
        sleep(PROBE_INTERVAL).await;
        let member = (!is_reachable()).then(|| peers.others().into_iter().find(|it| it.id == id));
        let Some(member) = member.flatten() else {
            unanswered_since = None;
            continue;
        };
        let state = probe(&peers.local.credentials.host, peers, &member).await;
        let now = Instant::now();
        unanswered_since = match state {
            PortState::Hanging => Some(now),
            PortState::Refused | PortState::Responding => None,
            // A full accept queue takes no new connections, but those in it keep hanging.
            PortState::Unreachable => unanswered_since.filter(|since| now < *since + MAX_HANG),
        };
        if unanswered_since.is_some() {
            let member =
                if member.is_voter { HangingMember::Any } else { HangingMember::Learner(id) };
            grace.add_hang(member, now.checked_sub(DETECTION_TIME).unwrap_or(now)..now);
        }
    }
}

/// Probes the port of the clients. The peer port stands in for it if a firewall hides it from this
/// node, or if the clients have filled its accept queue.
async fn probe(host: &Host, peers: &PeerPool, member: &ClusterMember) -> PortState {
    let state = host.probe(&member.member.http).await;
    if state != PortState::Unreachable {
        return state;
    }
    host.probe(&peers.address_of(member.id, &member.member.peer)).await
}
