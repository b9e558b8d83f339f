//! The hello handshake, in which nodes exchange their identities. It runs at startup, every two
//! seconds, and when a call arrives before a handshake.
//!
//! A node accepts no entries, snapshots or votes from a process until it has sent that process a
//! hello, which gives the process the chance to reject this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use quorate_core::time::Revision;
use tokio::time::{Instant, sleep_until};

use super::decide::Serving;
use super::introductions::introduction;
use crate::clock::Reading;
use crate::inner::Inner;
use crate::met::{Introduction, Judgement, copied};
use crate::peer::codec::member_out;
use crate::peer::wire;
use crate::problem::{About, Problem};
use crate::release::{FEATURE_LEVEL, RELEASE};
use crate::types::{LogId, NodeId};

/// Timeout of the hello that checks whether a node's previous incarnation is still running.
const LOOK_TIMEOUT: Duration = Duration::from_millis(600);
/// Interval between hellos to each member.
const PROBE_PAUSE: Duration = Duration::from_secs(2);
/// The shorter interval while this node may not serve because of a possible cluster ID conflict.
const UNDECIDED_PAUSE: Duration = Duration::from_millis(200);
/// Delay of a hello that is requested ahead of schedule.
const STRANGER_PAUSE: Duration = Duration::from_millis(50);

/// The result of a hello to one address.
#[derive(Debug)]
enum Probed {
    Admitted(NodeId),
    /// A member responded that must not take part.
    Rejected(NodeId, Problem),
    /// No member of this cluster responded.
    Absent,
}

/// Returns the reason for rejecting this node, if the reply is a rejection from its own cluster.
fn refusal(reply: &wire::HelloReply, cluster: u64) -> Option<String> {
    (reply.cluster_id == Some(cluster) && !reply.refused.is_empty()).then(|| reply.refused.clone())
}

impl Inner {
    pub(crate) async fn hello(&self, address: &str) -> Result<wire::HelloReply, tonic::Status> {
        let cluster = self.peers.cluster.get().copied();
        let reply = self.myself.hello(cluster, address).await;
        self.hearing.note(address, &reply);
        let reply = reply?;
        if let Some(clocks) =
            reply.clocks.filter(|_| cluster.is_some() && reply.cluster_id == cluster)
        {
            self.observe_clocks(reply.node_id, clocks);
        }
        Ok(reply)
    }

    fn observe_clocks(&self, peer: NodeId, clocks: wire::Clocks) {
        let clock = &self.applied.clock;
        clock.observe_date(peer, clocks.date_ms);
        // An earlier release does not report its revision, so its clock counts only while it leads.
        let leads = self.leader.borrow().as_ref().is_some_and(|leader| leader.id == peer);
        let assumed = leads.then(|| self.applied.store.revision());
        if let Some(applied) = clocks.applied.map(Revision).or(assumed) {
            clock.observe_steady(peer, Reading { steady_us: clocks.steady_us, applied });
        }
    }

    fn clocks(&self) -> wire::Clocks {
        let (date_ms, Reading { steady_us, applied }) = self.applied.clock.read();
        wire::Clocks { date_ms, steady_us, applied: Some(applied.0) }
    }

    /// Handles a hello.
    pub(crate) async fn hello_reply(&self, request: wire::HelloRequest) -> wire::HelloReply {
        let is_founded = self.is_initialized().await;
        // Report the cluster ID only once the log has its first entry. Until then, this node may
        // still bootstrap.
        let is_leaving = self.decision.is_leaving();
        let cluster_id = self.peers.cluster.get().copied().filter(|_| is_founded && !is_leaving);
        let wire::HelloRequest { node_id, member, run, feature_level, release, .. } = request;
        let refused = if cluster_id.is_some() && request.cluster_id == cluster_id {
            let who = introduction(node_id, member, run, (release, feature_level));
            self.admit(&who).await.err()
        } else {
            None
        };
        let me = self.as_neighbour();
        wire::HelloReply {
            node_id: self.id,
            cluster_id,
            member: Some(member_out(&self.myself.me)),
            peers: self.myself.peers.clone(),
            join_only: self.myself.join_only || is_leaving || self.seeks().await,
            is_ready: me.is_ready,
            run: Some(self.myself.run_out()),
            feature_level: FEATURE_LEVEL,
            refused: refused.unwrap_or_default(),
            release: RELEASE.to_owned(),
            members: me.members,
            configs: me.configs,
            clocks: Some(self.clocks()),
        }
    }

    /// Checks the identity that a node presents, and records it.
    ///
    /// # Errors
    /// Returns the reason for rejecting the node, with the remedy.
    pub(crate) async fn admit(&self, who: &Introduction) -> Result<(), String> {
        if self.applied.store.is_retired(who.id) {
            return Err(format!(
                "node {:016x} was removed from this cluster: delete its data directory so that \
                 it can join with a new ID",
                who.id
            ));
        }
        if who.id == self.id && who.run != Some(self.myself.credentials.run) {
            return Err(copied(who.id));
        }
        match self.peers.met.judge(who) {
            Judgement::Welcome => Ok(()),
            Judgement::Refused(why) => Err(why),
            Judgement::After(before, address) => {
                let limit = self.peers.round_trips.extend(LOOK_TIMEOUT, 3);
                // A process at the same address cannot be running next to its predecessor.
                if let Some(address) = address.filter(|address| *address != who.member.peer)
                    && let Ok(Ok(reply)) = tokio::time::timeout(limit, self.hello(&address)).await
                    && reply.node_id == who.id
                    && reply.run.is_some_and(|run| run.nonce == before.nonce)
                {
                    return Err(copied(who.id));
                }
                self.check_position(who)?;
                self.peers.met.succeed(who);
                Ok(())
            }
        }
    }

    /// Checks that a node still has the committed entries that it acknowledged to this leader.
    fn check_position(&self, who: &Introduction) -> Result<(), String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matching = metrics.replication.as_ref().and_then(|all| *all.get(&who.id)?);
        let acknowledged = matching.min(metrics.local_committed);
        if acknowledged.is_none() || who.last >= acknowledged {
            return Ok(());
        }
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        Err(format!(
            "the data directory of node {:016x} is an outdated copy: its log ends at index {}, \
             but the node has acknowledged index {}; move the directory aside and start the node \
             with an empty one",
            who.id,
            index(who.last),
            index(acknowledged),
        ))
    }

    /// Sends a hello to every other member periodically and on demand, until the node stops. Each
    /// response takes effect at once, so an address that times out delays no other handshake.
    pub(crate) async fn probe_members(self: Arc<Self>) {
        let mut serving = Serving::default();
        let mut in_flight = FuturesUnordered::new();
        let (mut pending, mut results) = (BTreeSet::<String>::new(), BTreeMap::new());
        let mut last_round = Instant::now();
        let mut requested = Some(last_round);
        loop {
            let pause = if self.decision.may_serve() { PROBE_PAUSE } else { UNDECIDED_PAUSE };
            let next_round = requested.unwrap_or(last_round + pause);
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                Some((address, result)) = in_flight.next() => {
                    pending.remove::<String>(&address);
                    results.insert(address, result);
                    self.publish_probes(&results);
                    if pending.is_empty() {
                        self.look_at_peers(&mut serving).await;
                    }
                }
                () = self.hello_requested(), if requested.is_none() => {
                    requested = Some(Instant::now() + STRANGER_PAUSE);
                }
                () = sleep_until(next_round) => {
                    (last_round, requested) = (Instant::now(), None);
                    let addresses = self.start_probe_round();
                    results.retain(|address, _| addresses.contains::<String>(address));
                    self.publish_probes(&results);
                    // Otherwise the last response of this round triggers the check.
                    if addresses.is_empty() || !pending.is_empty() {
                        self.look_at_peers(&mut serving).await;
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
            () = self.introductions.wanted() => {}
            () = self.applied.clock.was_set_back() => {}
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
        addresses.extend(self.myself.peers.iter().cloned());
        addresses.append(&mut self.introductions.take_callers());
        addresses.remove(&self.myself.me.peer);
        if self.peers.cluster.get().is_none() {
            return BTreeSet::new();
        }
        self.hearing.keep_only(&addresses);
        self.peers.met.retain(|id| members.iter().any(|(member, _, _)| *member == id));
        addresses
    }

    /// Sends a hello to one member now, and returns whether that member responded and was admitted.
    pub(crate) async fn meet(&self, id: NodeId) -> bool {
        let Some(member) = self.peers.membership().get_node(&id).cloned() else { return false };
        let (_, result) = self.probe(self.peers.address_of(id, &member.peer)).await;
        matches!(result, Probed::Admitted(admitted) if admitted == id)
    }

    async fn probe(&self, address: String) -> (String, Probed) {
        let result = match (self.hello(&address).await, self.peers.cluster.get()) {
            (Ok(reply), Some(cluster)) => self.check_reply(reply, *cluster).await,
            (Err(_), _) | (_, None) => Probed::Absent,
        };
        (address, result)
    }

    async fn check_reply(&self, reply: wire::HelloReply, cluster: u64) -> Probed {
        if let Some(why) = refusal(&reply, cluster) {
            self.introductions.give_up(why);
            return Probed::Absent;
        }
        if reply.cluster_id != Some(cluster) {
            return Probed::Absent;
        }
        let wire::HelloReply { node_id, member, run, feature_level, release, .. } = reply;
        let who = introduction(node_id, member, run, (release, feature_level));
        if let Err(why) = self.admit(&who).await {
            let what = format!(
                "node {node_id:016x} at {} was rejected and cannot participate in the cluster",
                who.member
            );
            return Probed::Rejected(node_id, Problem::new(what, why));
        }
        if let Some(run) = who.run {
            self.introductions.has_met(node_id, run);
        }
        Probed::Admitted(node_id)
    }

    /// Updates the reachable members and the alarms from the last result of each address.
    fn publish_probes(&self, results: &BTreeMap<String, Probed>) {
        let (mut reachable, mut rejected) = (BTreeSet::new(), BTreeMap::new());
        for result in results.values() {
            match result {
                Probed::Admitted(id) => {
                    reachable.insert(*id);
                }
                Probed::Rejected(id, problem) => {
                    rejected.insert(*id, problem.clone());
                }
                Probed::Absent => {}
            }
        }
        // One ID can be in both sets: a copy is rejected while its original is admitted.
        self.problems.end(|it| matches!(it, About::Refusal(id) if !rejected.contains_key(id)));
        for (id, problem) in rejected {
            self.problems.set(About::Refusal(id), Some(problem), Duration::ZERO);
        }
        self.introductions.have_answered(reachable);
    }
}
