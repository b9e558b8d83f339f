//! The hello handshake, in which nodes exchange their identities. It runs at startup, every two
//! seconds, and when a call arrives before a handshake.
//!
//! A node accepts no entries, snapshots or votes from a process until it has sent that process a
//! hello, which gives the process the chance to reject this node.

pub(super) mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use quorate_core::time::Revision;
use tokio::time::{Instant, sleep_until};

use self::state::peer_hello_from_wire;
use super::conflict::ServingSince;
use super::incarnations::{Admission, PeerHello, duplicate_id_message};
use crate::node::alarms::{Alarm, AlarmKind};
use crate::node::clock::ClockReading;
use crate::node::state::NodeState;
use crate::node::version::{FEATURE_LEVEL, RELEASE};
use crate::peer::codec::member_to_wire;
use crate::peer::wire;
use crate::types::{LogId, NodeId};

/// Timeout of the hello that checks whether a node's previous incarnation is still running.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_millis(600);
/// Interval between hellos to each member.
const HELLO_INTERVAL: Duration = Duration::from_secs(2);
/// The shorter interval while this node may not serve because of a possible cluster ID conflict.
const CONFLICT_HELLO_INTERVAL: Duration = Duration::from_millis(200);
/// Delay of a hello that is requested ahead of schedule.
const EARLY_HELLO_DELAY: Duration = Duration::from_millis(50);

/// The result of a hello to one address.
#[derive(Debug)]
enum HelloOutcome {
    Admitted(NodeId),
    /// A member responded that must not take part.
    Rejected(NodeId, Alarm),
    /// No member of this cluster responded.
    Absent,
}

/// Returns the reason for rejecting this node, if the reply is a rejection from its own cluster.
fn rejection_reason(reply: &wire::HelloReply, cluster: u64) -> Option<String> {
    (reply.cluster_id == Some(cluster) && !reply.refused.is_empty()).then(|| reply.refused.clone())
}

impl NodeState {
    pub(crate) async fn hello(&self, address: &str) -> Result<wire::HelloReply, tonic::Status> {
        let cluster = self.peers.cluster.get().copied();
        let reply = self.local.hello(cluster, address).await;
        self.peer_statuses.record_hello(address, &reply);
        let reply = reply?;
        if let Some(clocks) =
            reply.clocks.filter(|_| cluster.is_some() && reply.cluster_id == cluster)
        {
            self.observe_clocks(reply.node_id, clocks);
        }
        Ok(reply)
    }

    fn observe_clocks(&self, peer: NodeId, clocks: wire::Clocks) {
        let clock = &self.replica.clock;
        clock.observe_wall_clock(peer, clocks.date_ms);
        // An earlier release does not report its revision, so its clock counts only while it leads.
        let is_leader = self.leader.borrow().as_ref().is_some_and(|leader| leader.id == peer);
        let assumed = is_leader.then(|| self.replica.store.revision());
        if let Some(applied) = clocks.applied.map(Revision).or(assumed) {
            clock.observe_monotonic(peer, ClockReading { monotonic_us: clocks.steady_us, applied });
        }
    }

    fn clocks(&self) -> wire::Clocks {
        let (date_ms, ClockReading { monotonic_us: steady_us, applied }) =
            self.replica.clock.read();
        wire::Clocks { date_ms, steady_us, applied: Some(applied.0) }
    }

    /// Handles a hello.
    pub(crate) async fn hello_reply(&self, request: wire::HelloRequest) -> wire::HelloReply {
        let is_bootstrapped = self.is_initialized().await;
        // Report the cluster ID only once the log has its first entry. Until then, this node may
        // still bootstrap.
        let is_leaving = self.conflict.is_leaving();
        let cluster_id =
            self.peers.cluster.get().copied().filter(|_| is_bootstrapped && !is_leaving);
        let wire::HelloRequest { node_id, member, run, feature_level, release, .. } = request;
        let rejection = if cluster_id.is_some() && request.cluster_id == cluster_id {
            let hello = peer_hello_from_wire(node_id, member, run, (release, feature_level));
            self.admit(&hello).await.err()
        } else {
            None
        };
        let local_info = self.local_peer_info();
        wire::HelloReply {
            node_id: self.id,
            cluster_id,
            member: Some(member_to_wire(&self.local.member)),
            peers: self.local.peers.clone(),
            join_only: self.local.join_only || is_leaving || self.has_join_target().await,
            is_ready: local_info.is_ready,
            run: Some(self.local.incarnation_to_wire()),
            feature_level: FEATURE_LEVEL,
            refused: rejection.unwrap_or_default(),
            release: RELEASE.to_owned(),
            members: local_info.members,
            configs: local_info.configs,
            clocks: Some(self.clocks()),
        }
    }

    /// Checks the identity that a node presents, and records it.
    ///
    /// # Errors
    /// Returns the reason for rejecting the node, with the remedy.
    pub(crate) async fn admit(&self, hello: &PeerHello) -> Result<(), String> {
        if self.replica.store.is_retired(hello.id) {
            return Err(format!(
                "node {:016x} was removed from this cluster: delete its data directory so that \
                 it can join with a new ID",
                hello.id
            ));
        }
        if hello.id == self.id && hello.incarnation != Some(self.local.credentials.incarnation) {
            return Err(duplicate_id_message(hello.id));
        }
        match self.peers.incarnations.admit(hello) {
            Admission::Admitted => Ok(()),
            Admission::Rejected(reason) => Err(reason),
            Admission::Successor(before, address) => {
                let limit = self.peers.round_trips.extend(PREDECESSOR_TIMEOUT, 3);
                // A process at the same address cannot be running next to its predecessor.
                if let Some(address) = address.filter(|address| *address != hello.member.peer)
                    && let Ok(Ok(reply)) = tokio::time::timeout(limit, self.hello(&address)).await
                    && reply.node_id == hello.id
                    && reply.run.is_some_and(|run| run.nonce == before.nonce)
                {
                    return Err(duplicate_id_message(hello.id));
                }
                self.check_position(hello)?;
                self.peers.incarnations.record_successor(hello);
                Ok(())
            }
        }
    }

    /// Checks that a node still has the committed entries that it acknowledged to this leader.
    fn check_position(&self, hello: &PeerHello) -> Result<(), String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matching = metrics.replication.as_ref().and_then(|all| *all.get(&hello.id)?);
        let acknowledged = matching.min(metrics.local_committed);
        if acknowledged.is_none() || hello.last >= acknowledged {
            return Ok(());
        }
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        Err(format!(
            "the data directory of node {:016x} is an outdated copy: its log ends at index {}, \
             but the node has acknowledged index {}; move the directory aside and start the node \
             with an empty one",
            hello.id,
            index(hello.last),
            index(acknowledged),
        ))
    }

    /// Sends a hello to every other member periodically and on demand, until the node stops. Each
    /// response takes effect at once, so an address that times out delays no other handshake.
    pub(crate) async fn probe_members(self: Arc<Self>) {
        let mut serving = ServingSince::default();
        let mut in_flight = FuturesUnordered::new();
        let (mut pending, mut results) = (BTreeSet::<String>::new(), BTreeMap::new());
        let mut last_round = Instant::now();
        let mut requested = Some(last_round);
        loop {
            let pause =
                if self.conflict.may_serve() { HELLO_INTERVAL } else { CONFLICT_HELLO_INTERVAL };
            let next_round = requested.unwrap_or(last_round + pause);
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                Some((address, result)) = in_flight.next() => {
                    pending.remove::<String>(&address);
                    results.insert(address, result);
                    self.publish_probes(&results);
                    if pending.is_empty() {
                        self.check_cluster_conflict(&mut serving).await;
                    }
                }
                () = self.hello_requested(), if requested.is_none() => {
                    requested = Some(Instant::now() + EARLY_HELLO_DELAY);
                }
                () = sleep_until(next_round) => {
                    (last_round, requested) = (Instant::now(), None);
                    let addresses = self.start_probe_round();
                    results.retain(|address, _| addresses.contains::<String>(address));
                    self.publish_probes(&results);
                    // Otherwise the last response of this round triggers the check.
                    if addresses.is_empty() || !pending.is_empty() {
                        self.check_cluster_conflict(&mut serving).await;
                    }
                    let idle = addresses.into_iter().filter(|it| pending.insert(it.clone()));
                    in_flight.extend(idle.map(|address| self.probe(address)));
                }
            }
        }
    }

    /// Resolves when a round of hellos is needed ahead of schedule.
    async fn hello_requested(&self) {
        tokio::select! {
            biased;
            () = self.handshakes.hello_needed() => {}
            () = self.replica.clock.was_set_back() => {}
        }
    }

    /// Returns the addresses to probe, and forgets other addresses and former members.
    fn start_probe_round(&self) -> BTreeSet<String> {
        let members = self.peers.members();
        let mut addresses: BTreeSet<String> = members
            .iter()
            .map(|(id, member, _)| self.peers.address_of(*id, &member.peer))
            .collect();
        // If all members have moved, only the configured addresses are still valid.
        addresses.extend(self.local.peers.iter().cloned());
        addresses.append(&mut self.handshakes.take_callers());
        addresses.remove(&self.local.member.peer);
        if self.peers.cluster.get().is_none() {
            return BTreeSet::new();
        }
        self.peer_statuses.retain(&addresses);
        self.peers.incarnations.retain(|id| members.iter().any(|(member, _, _)| *member == id));
        addresses
    }

    /// Sends a hello to one member now, and returns whether that member responded and was admitted.
    pub(crate) async fn handshake_with(&self, id: NodeId) -> bool {
        let Some(member) = self.peers.membership().get_node(&id).cloned() else { return false };
        let (_, result) = self.probe(self.peers.address_of(id, &member.peer)).await;
        matches!(result, HelloOutcome::Admitted(admitted) if admitted == id)
    }

    async fn probe(&self, address: String) -> (String, HelloOutcome) {
        let result = match (self.hello(&address).await, self.peers.cluster.get()) {
            (Ok(reply), Some(cluster)) => self.check_reply(reply, *cluster).await,
            (Err(_), _) | (_, None) => HelloOutcome::Absent,
        };
        (address, result)
    }

    async fn check_reply(&self, reply: wire::HelloReply, cluster: u64) -> HelloOutcome {
        if let Some(reason) = rejection_reason(&reply, cluster) {
            self.handshakes.record_rejection(reason);
            return HelloOutcome::Absent;
        }
        if reply.cluster_id != Some(cluster) {
            return HelloOutcome::Absent;
        }
        let wire::HelloReply { node_id, member, run, feature_level, release, .. } = reply;
        let hello = peer_hello_from_wire(node_id, member, run, (release, feature_level));
        if let Err(reason) = self.admit(&hello).await {
            let condition = format!(
                "node {node_id:016x} at {} was rejected and cannot participate in the cluster",
                hello.member
            );
            return HelloOutcome::Rejected(node_id, Alarm::new(condition, reason));
        }
        if let Some(run) = hello.incarnation {
            self.handshakes.record_completed(node_id, run);
        }
        HelloOutcome::Admitted(node_id)
    }

    /// Updates the reachable members and the alarms from the last result of each address.
    fn publish_probes(&self, results: &BTreeMap<String, HelloOutcome>) {
        let (mut reachable, mut rejected) = (BTreeSet::new(), BTreeMap::new());
        for result in results.values() {
            match result {
                HelloOutcome::Admitted(id) => {
                    reachable.insert(*id);
                }
                HelloOutcome::Rejected(id, alarm) => {
                    rejected.insert(*id, alarm.clone());
                }
                HelloOutcome::Absent => {}
            }
        }
        // One ID can be in both sets: a copy is rejected while its original is admitted.
        self.alarms.clear_matching(
            |it| matches!(it, AlarmKind::MemberRejected(id) if !rejected.contains_key(id)),
        );
        for (id, alarm) in rejected {
            self.alarms.set(AlarmKind::MemberRejected(id), Some(alarm), Duration::ZERO);
        }
        self.handshakes.set_reachable(reachable);
    }
}
