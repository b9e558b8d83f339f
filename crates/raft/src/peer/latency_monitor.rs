//! Measures the round-trip time to each peer, and detects when it is too long for the Raft timeouts.
//!
//! The pings also keep the connections for votes open, so that an election needs no TCP or TLS
//! handshake.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep, timeout};

use super::control_connection::ControlConnections;
use super::generated;
use super::pool::{ClusterMember, PeerPool};
use crate::node::alarms::{Alarm, join_names};
use crate::node::base_parts::NodeContext;
use crate::node::state_machine::Raft;
use crate::node::tasks::NodeTasks;
use crate::node::timing::Timing;
use crate::types::NodeId;

const PING_INTERVAL: Duration = Duration::from_secs(1);
/// Time allowed for a ping in addition to the connect timeout. It is generous, so that a slow peer
/// is not reported as unreachable.
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Another voter that responds to pings.
struct MeasuredVoter {
    address: String,
    round_trip: Duration,
}

/// Returns an alarm if enough voters respond for a quorum, but too few of them within the
/// round-trip limit. `voters` is the total number of voters, including this node.
fn diagnose(measured: &[MeasuredVoter], voters: usize, timing: Timing) -> Option<Alarm> {
    let limit = timing.max_round_trip();
    let far: Vec<_> = measured.iter().filter(|voter| voter.round_trip > limit).collect();
    let responding = measured.len() + 1;
    let quorum = voters / 2 + 1;
    if responding < quorum || responding - far.len() >= quorum {
        return None;
    }
    let longest = far.iter().map(|voter| voter.round_trip).max()?;
    let election_min = (longest * 2).max(timing.election_min).as_millis().next_multiple_of(100);
    let far: Vec<_> = far
        .iter()
        .map(|it| format!("{} ms to {}", it.round_trip.as_millis(), it.address))
        .collect();
    Some(Alarm::new(
        format!(
            "network latency is too high for this node to be the leader, and writes fail if that \
             applies to every voter (the round trip is {}; the election timeouts allow {} ms)",
            join_names(&far),
            limit.as_millis()
        ),
        format!(
            "reduce the latency, or set raft_election_min to {election_min}ms and \
             raft_election_max to {}ms on every node",
            election_min * 2
        ),
    ))
}

/// Returns an alarm if network latency keeps this voter from leading.
pub(crate) fn latency_alarm(peers: &PeerPool) -> Option<Alarm> {
    let mut voters = peers.members();
    voters.retain(|it| it.is_voter);
    voters.iter().find(|it| it.id == peers.id)?;
    let measured = voters.iter().filter_map(|ClusterMember { id, member, .. }| {
        let round_trip = peers.round_trips.get(*id)?;
        Some(MeasuredVoter { address: peers.address_of(*id, &member.peer), round_trip })
    });
    diagnose(&measured.collect::<Vec<_>>(), voters.len(), peers.timing())
}

/// The task that pings the other members.
pub(crate) struct LatencyProber {
    raft: Raft,
    peers: Arc<PeerPool>,
    tasks: Arc<NodeTasks>,
    control: Arc<ControlConnections>,
}

impl LatencyProber {
    pub(crate) fn new(context: &NodeContext, control: &Arc<ControlConnections>) -> Self {
        Self {
            raft: context.raft.clone(),
            peers: Arc::clone(&context.peers),
            tasks: Arc::clone(&context.tasks),
            control: Arc::clone(control),
        }
    }

    /// Runs one ping task for each other member, until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut metrics = self.raft.server_metrics();
        let mut tasks = BTreeMap::new();
        loop {
            let members = self.peers.stored_membership();
            let others: Vec<_> = self.peers.others().into_iter().map(|it| it.id).collect();
            for (id, _) in tasks.extract_if(.., |id, _| !others.contains(id)) {
                self.peers.round_trips.forget(id);
                self.control.forget(id);
            }
            for id in others {
                tasks.entry(id).or_insert_with(|| {
                    let ping = move |prober: Arc<Self>| async move { prober.ping_loop(id).await };
                    self.tasks.per_peer(&format!("pings of {id:016x}"), Arc::clone(&self), ping)
                });
            }
            let changed =
                metrics.wait_until(|it| it.membership_config.log_id() != members.log_id());
            if changed.await.is_err() {
                return;
            }
        }
    }

    async fn ping_loop(&self, id: NodeId) {
        let mut is_connected = false;
        loop {
            let sample = self.ping(id).await;
            let was_connected = std::mem::replace(&mut is_connected, sample.is_some());
            match sample {
                // Discard the first ping on a connection, whose time includes the TCP and TLS
                // handshakes.
                Some(_) if !was_connected => continue,
                Some(sample) => self.peers.round_trips.record(id, sample),
                None => self.peers.round_trips.forget(id),
            }
            sleep(PING_INTERVAL).await;
        }
    }

    async fn ping(&self, id: NodeId) -> Option<Duration> {
        let address = self.peers.address_of(id, &self.peers.membership().get_node(&id)?.peer);
        let mut client = self.control.client(id, &address).ok()?;
        let sent = Instant::now();
        let limit = self.peers.timing().connect_timeout() + PING_TIMEOUT;
        timeout(limit, client.ping(generated::PingRequest {})).await.ok()?.ok()?;
        Some(sent.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alarm(round_trips: &[u64], voters: usize) -> Option<String> {
        let [heartbeat, election_min, election_max] = [100, 400, 800].map(Duration::from_millis);
        let voter = |ms: &u64| MeasuredVoter {
            address: "a:1".to_owned(),
            round_trip: Duration::from_millis(*ms),
        };
        let measured: Vec<_> = round_trips.iter().map(voter).collect();
        let problem = diagnose(&measured, voters, Timing { heartbeat, election_min, election_max });
        problem.map(|problem| problem.to_string())
    }

    #[test]
    fn alarm_is_raised_only_when_quorum_needs_far_voter() {
        assert_eq!(alarm(&[250, 250], 3), None);
        assert_eq!(alarm(&[1, 600], 3), None);
        assert_eq!(alarm(&[600], 5), None, "the quorum is lost regardless of latency");
        assert_eq!(alarm(&[], 1), None);
        assert!(alarm(&[1, 600, 600], 5).is_some());
        let text = alarm(&[600], 3).unwrap();
        assert!(text.contains("600 ms to a:1; the election timeouts allow 350 ms"), "{text}");
        assert!(text.contains("raft_election_min to 1200ms and raft_election_max to 2400ms"));
    }
}
