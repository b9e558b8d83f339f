//! Bootstraps a new cluster from the `peers` setting, or joins the existing cluster of those peers.
//!
//! An empty node with peers never bootstraps alone. It contacts every configured peer. Only when
//! all have responded, are empty and have the same `peers` setting does the node with the lowest ID
//! initialize the cluster, with all of them as voters. If a peer already belongs to a cluster, the
//! node joins that cluster instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError};
use quorate_core::shell;

use super::handshake::Handshaker;
use super::handshake::state::LocalNode;
use super::handshake_results::PeerStatuses;
use super::join::{JoinObstacle, request_join};
use crate::node::alarms::{Alarm, AlarmKind, Alarms, join_names};
use crate::node::base_parts::NodeContext;
use crate::node::identity::{IdentityError, JoinTarget};
use crate::node::identity_store::IdentityStore;
use crate::node::state_machine::Raft;
use crate::node::tasks::NodeTasks;
use crate::peer::codec::member_from_wire;
use crate::peer::gate::PeersClosed;
use crate::peer::generated::HelloReply;
use crate::peer::pool::PeerPool;
use crate::peer::wrong_port;
use crate::types::{Member, NodeId, TypeConfig};

const BOOTSTRAP_INTERVAL: Duration = Duration::from_millis(200);
/// Alarm delay while waiting for peers, which may be started one after another.
const WAIT_ALARM_DELAY: Duration = Duration::from_secs(15);
/// Alarm delay for bootstrap problems that need an operator. The same conditions can occur briefly
/// while other nodes join and leave, and should not raise an alarm then.
const ALARM_DELAY: Duration = Duration::from_secs(2);

/// The next step of a node without a cluster, based on one round of handshakes with its peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum BootstrapStep {
    /// These peers did not respond.
    PeersUnreachable(Vec<String>),
    /// The peer at this address is join-only, advertises another address, repeats a node ID, or has
    /// a different `peers` setting.
    PeersMismatch(String),
    /// The peer at this address already belongs to a cluster, which this node should join.
    JoinExisting(String),
    /// The peers belong to different clusters, and several clusters tie for the most peers. Holds
    /// one peer address of each cluster.
    Ambiguous(Vec<String>),
    /// This other node has the lowest ID and bootstraps the cluster.
    OtherBootstraps(NodeId),
    /// This node is join-only, and none of its peers belongs to a cluster yet.
    WaitToJoin,
    /// No member of the cluster to join responds. Holds the address that the operator gave.
    TargetUnreachable(String),
    /// This node bootstraps the cluster with these members.
    Bootstrap(BTreeMap<NodeId, Member>),
}

type HelloResult = Result<HelloReply, tonic::Status>;

/// The response or error of the hello RPC to the address `peer`.
struct PeerReply {
    peer: String,
    reply: HelloResult,
}

/// The task that bootstraps or joins a cluster.
pub(crate) struct Bootstrapper {
    id: NodeId,
    local: Arc<LocalNode>,
    raft: Raft,
    identity: Arc<IdentityStore>,
    peers: Arc<PeerPool>,
    peer_statuses: Arc<PeerStatuses>,
    alarms: Arc<Alarms>,
    tasks: Arc<NodeTasks>,
    handshaker: Arc<Handshaker>,
}

impl Bootstrapper {
    pub(crate) fn new(context: &NodeContext, handshaker: &Arc<Handshaker>) -> Self {
        Self {
            id: context.peers.id,
            local: Arc::clone(&context.peers.local),
            raft: context.raft.clone(),
            identity: Arc::clone(&context.identity),
            peers: Arc::clone(&context.peers),
            peer_statuses: Arc::clone(&context.peer_statuses),
            alarms: Arc::clone(&context.alarms),
            tasks: Arc::clone(&context.tasks),
            handshaker: Arc::clone(handshaker),
        }
    }

    /// Runs until this node belongs to a cluster.
    pub(crate) async fn run(self) {
        let mut last_logged = None;
        while !self.peers.is_initialized().await {
            let pause = tokio::time::sleep(BOOTSTRAP_INTERVAL);
            let step = self.step().await;
            if last_logged.as_ref() != Some(&step) {
                log_step(&step);
            }
            let mut rejected = None;
            let mut leaderless = None;
            match &step {
                BootstrapStep::Bootstrap(members) => {
                    if let Err(error) = self.bootstrap(members.clone()).await {
                        let condition = format!(
                            "cannot bootstrap the cluster, so this node is not ready: {error}"
                        );
                        rejected =
                            Some(Alarm::new(condition, "check the disk of the data directory"));
                    }
                }
                BootstrapStep::JoinExisting(peer) => match request_join(&self.peers, peer).await {
                    Some(JoinObstacle::Rejected(alarm)) => rejected = Some(alarm),
                    Some(JoinObstacle::NoLeader(alarm)) => leaderless = Some(alarm),
                    None => {}
                },
                BootstrapStep::PeersUnreachable(_)
                | BootstrapStep::PeersMismatch(_)
                | BootstrapStep::Ambiguous(_)
                | BootstrapStep::OtherBootstraps(_)
                | BootstrapStep::WaitToJoin
                | BootstrapStep::TargetUnreachable(_) => {}
            }
            if matches!(step, BootstrapStep::PeersUnreachable(_) | BootstrapStep::WaitToJoin) {
                rejected = self.wrong_port_alarm().or_else(|| self.closed_peer_alarm());
                rejected = rejected.or_else(|| self.unsupported_peer_alarm());
            }
            let is_ordinary = rejected.is_none()
                && (leaderless.is_some()
                    || matches!(
                        step,
                        BootstrapStep::PeersUnreachable(_)
                            | BootstrapStep::WaitToJoin
                            | BootstrapStep::TargetUnreachable(_)
                    ));
            let delay = if is_ordinary { WAIT_ALARM_DELAY } else { ALARM_DELAY };
            let blocking_alarm =
                rejected.or(leaderless).or_else(|| self.local.blocking_alarm(&step));
            self.alarms.set(AlarmKind::Bootstrap, blocking_alarm, delay);
            last_logged = Some(step);
            tokio::select! {
                biased;
                () = self.tasks.stopped() => return,
                () = pause => {}
            }
        }
        self.alarms.set(AlarmKind::Bootstrap, None, Duration::ZERO);
    }

    /// Returns an alarm if the `peers` setting lists HTTP or client gRPC ports instead of peer
    /// ports.
    fn wrong_port_alarm(&self) -> Option<Alarm> {
        let peers = self.local.peers.iter();
        let wrong: Vec<_> =
            peers.filter(|peer| self.peer_statuses.get(peer).is_wrong_port).collect();
        (!wrong.is_empty()).then(|| {
            let condition = format!(
                "bootstrap is incomplete, so this node is not ready: `peers` lists addresses that \
                 are not peer ports ({})",
                join_names(&wrong)
            );
            Alarm::new(condition, wrong_port::REMEDY)
        })
    }

    /// Returns an alarm if a node in the `peers` setting accepts no peers.
    fn closed_peer_alarm(&self) -> Option<Alarm> {
        let peer = self.local.peers.iter().find(|it| self.peer_statuses.get(it).requires_secret)?;
        let condition = format!("this node is not ready: {peer} rejected it");
        Some(Alarm::new(condition, PeersClosed::SecretRequired.to_string()))
    }

    /// Returns an alarm if a node in the `peers` setting runs an unsupported release.
    fn unsupported_peer_alarm(&self) -> Option<Alarm> {
        let peer = self.local.peers.iter().find_map(|it| self.peer_statuses.get(it).unsupported)?;
        Some(peer.alarm())
    }

    async fn step(&self) -> BootstrapStep {
        if let Some(target) = self.identity.join_target() {
            return self.find_join_target(&target).await;
        }
        let LocalNode { peers, join_only, member: me, .. } = &*self.local;
        match (peers.is_empty(), join_only) {
            (true, false) => BootstrapStep::Bootstrap(BTreeMap::from([(self.id, me.clone())])),
            (true, true) => BootstrapStep::WaitToJoin,
            (false, true) => {
                existing_cluster(&self.hello_peers(None).await).unwrap_or(BootstrapStep::WaitToJoin)
            }
            (false, false) => self.decide_bootstrap(self.hello_peers(None).await),
        }
    }

    /// Calls the hello RPC of every other node in the `peers` setting, and of the address `extra`.
    async fn hello_peers(&self, extra: Option<&String>) -> Vec<PeerReply> {
        let all: BTreeSet<&String> = self.local.peers.iter().chain(extra).collect();
        let others = all.into_iter().filter(|peer| **peer != self.local.member.peer);
        let requests = others.map(|peer| async move {
            PeerReply { peer: peer.clone(), reply: self.handshaker.hello(peer).await }
        });
        futures_util::future::join_all(requests).await
    }

    /// Looks for a member of the cluster that this node was instructed to join.
    async fn find_join_target(&self, target: &JoinTarget) -> BootstrapStep {
        let replies = self.hello_peers(Some(&target.address)).await;
        let is_target = |reply: &HelloResult| {
            reply.as_ref().is_ok_and(|reply| reply.cluster_id == Some(target.cluster))
        };
        match replies.into_iter().find(|it| is_target(&it.reply)) {
            Some(found) => BootstrapStep::JoinExisting(found.peer),
            None => BootstrapStep::TargetUnreachable(target.address.clone()),
        }
    }

    fn decide_bootstrap(&self, replies: Vec<PeerReply>) -> BootstrapStep {
        if let Some(step) = existing_cluster(&replies) {
            return step;
        }
        let mut members = BTreeMap::from([(self.id, self.local.member.clone())]);
        let mut unreachable = Vec::new();
        for PeerReply { peer, reply } in replies {
            let reply = match reply {
                Ok(reply) => reply,
                Err(status) => {
                    tracing::debug!(%peer, %status, "hello failed");
                    unreachable.push(peer);
                    continue;
                }
            };
            let member = member_from_wire(reply.member);
            if reply.join_only
                || reply.peers != self.local.peers
                || member.peer != peer
                || members.contains_key(&reply.node_id)
            {
                return BootstrapStep::PeersMismatch(peer);
            }
            members.insert(reply.node_id, member);
        }
        if !unreachable.is_empty() {
            return BootstrapStep::PeersUnreachable(unreachable);
        }
        match members.first_key_value() {
            Some((lowest, _)) if *lowest != self.id => BootstrapStep::OtherBootstraps(*lowest),
            _ => BootstrapStep::Bootstrap(members),
        }
    }

    async fn bootstrap(&self, members: BTreeMap<NodeId, Member>) -> Result<(), BootstrapError> {
        // Persist the cluster ID before writing to the log, so that a restart after a crash in
        // between reuses the same ID.
        let cluster = match self.peers.cluster.get() {
            Some(cluster) => *cluster,
            None => {
                let generated = self.tasks.host().random()?.max(1);
                self.identity.join_cluster(generated).await?
            }
        };
        let voters: BTreeSet<_> = members.keys().copied().collect();
        match self.raft.initialize(members).await {
            Ok(()) => {
                tracing::info!(
                    cluster = format!("{cluster:016x}"),
                    voters = voters.len(),
                    "bootstrapped the cluster"
                );
                Ok(())
            }
            // Count this as success: an earlier attempt or a leader has already initialized Raft.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(BootstrapError::Initialize(Box::new(error))),
        }
    }
}

/// Chooses the cluster to which most responding peers belong, and returns the step that joins it,
/// or `Ambiguous` in a tie. Returns `None` if no peer belongs to a cluster.
fn existing_cluster(replies: &[PeerReply]) -> Option<BootstrapStep> {
    let mut clusters: BTreeMap<u64, Vec<&String>> = BTreeMap::new();
    for PeerReply { peer, reply } in replies {
        if let Some(cluster) = reply.as_ref().ok().and_then(|reply| reply.cluster_id) {
            clusters.entry(cluster).or_default().push(peer);
        }
    }
    let max_peers = clusters.values().map(Vec::len).max()?;
    let mut largest = clusters.values().filter(|peers| peers.len() == max_peers);
    let first = (*largest.next()?.first()?).clone();
    if largest.next().is_none() {
        return Some(BootstrapStep::JoinExisting(first));
    }
    let firsts = clusters.values().filter_map(|peers| peers.first());
    Some(BootstrapStep::Ambiguous(firsts.map(|peer| (*peer).clone()).collect()))
}

impl LocalNode {
    /// Returns an alarm if `step` means that this node can neither bootstrap nor join a cluster.
    fn blocking_alarm(&self, step: &BootstrapStep) -> Option<Alarm> {
        let add = format!("quorate cluster add {}", shell::quote(&self.member.peer));
        let (condition, remedy) = match step {
            BootstrapStep::PeersUnreachable(peers) => (
                format!(
                    "bootstrap is incomplete: no response from {}. This node is not ready until \
                     all `peers` respond",
                    join_names(peers)
                ),
                "start those nodes with the same `peers` and cluster secret, or correct `peers`"
                    .to_owned(),
            ),
            BootstrapStep::PeersMismatch(peer) => (
                format!(
                    "bootstrap is incomplete, so this node is not ready: {peer} has a different \
                     `peers` list, advertises another address, or has `join_only` set"
                ),
                "set the same `peers` on all nodes, and include each node's `advertise` address \
                 in the list"
                    .to_owned(),
            ),
            BootstrapStep::Ambiguous(peers) => (
                format!(
                    "this node cannot choose a cluster and is not ready: `peers` lists nodes of \
                     different clusters ({})",
                    join_names(peers)
                ),
                format!("choose the cluster to join with `{}`", self.command("join HOST:PORT")),
            ),
            BootstrapStep::WaitToJoin => (
                "this node is not ready: it is waiting to join a cluster, and none of its \
                 `peers` is in one"
                    .to_owned(),
                format!("run `{add}` on a member of the cluster"),
            ),
            BootstrapStep::TargetUnreachable(address) => (
                format!(
                    "this node is not ready: it is waiting to join the cluster of {address}, but \
                     no member responds"
                ),
                format!(
                    "start that node, or specify another member with `{}`",
                    self.command("join HOST:PORT")
                ),
            ),
            BootstrapStep::JoinExisting(_)
            | BootstrapStep::OtherBootstraps(_)
            | BootstrapStep::Bootstrap(_) => return None,
        };
        Some(Alarm::new(condition, remedy))
    }
}

/// Logs the normal steps of bootstrapping and joining.
fn log_step(step: &BootstrapStep) {
    match step {
        BootstrapStep::PeersUnreachable(peers) => {
            tracing::info!(peers = peers.join(","), "waiting for peers to bootstrap the cluster");
        }
        BootstrapStep::JoinExisting(peer) => {
            tracing::info!(peer, "requesting to join an existing cluster")
        }
        BootstrapStep::WaitToJoin => tracing::info!("waiting for a cluster to join"),
        BootstrapStep::TargetUnreachable(address) => {
            tracing::info!(address, "waiting for a member of the cluster to join")
        }
        BootstrapStep::OtherBootstraps(id) => tracing::info!(
            node = format!("{id:016x}"),
            "waiting for another node to bootstrap the cluster"
        ),
        BootstrapStep::Bootstrap(members) => {
            tracing::info!(members = members.len(), "bootstrapping the cluster")
        }
        // These results are reported as alarms instead.
        BootstrapStep::PeersMismatch(_) | BootstrapStep::Ambiguous(_) => {}
    }
}

#[derive(Debug, thiserror::Error)]
enum BootstrapError {
    #[error("cannot save the cluster ID")]
    Identity(#[from] IdentityError),
    #[error("cannot generate a random cluster ID")]
    Random(#[from] std::io::Error),
    #[error("Raft initialization failed: {0}")]
    Initialize(Box<RaftError<TypeConfig, InitializeError<TypeConfig>>>),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replies(clusters: &[Option<u64>]) -> Vec<PeerReply> {
        let reply = |cluster_id| Ok(HelloReply { cluster_id, ..HelloReply::default() });
        let named = clusters
            .iter()
            .enumerate()
            .map(|(at, it)| PeerReply { peer: format!("n{at}"), reply: reply(*it) });
        named.collect()
    }

    #[test]
    fn empty_node_joins_cluster_of_most_peers() {
        let exists = |peer: &str| Some(BootstrapStep::JoinExisting(peer.to_owned()));
        assert_eq!(existing_cluster(&replies(&[None, None])), None);
        assert_eq!(existing_cluster(&replies(&[None, Some(1)])), exists("n1"));
        // The first peer belongs to another cluster than the other two, so the node joins theirs.
        assert_eq!(existing_cluster(&replies(&[Some(1), Some(2), Some(2)])), exists("n1"));
        let torn = BootstrapStep::Ambiguous(vec!["n0".to_owned(), "n1".to_owned()]);
        assert_eq!(existing_cluster(&replies(&[Some(1), Some(2)])), Some(torn));
    }
}
