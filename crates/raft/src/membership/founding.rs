//! Bootstraps a cluster from the `peers` list, once and automatically.
//!
//! An empty node with peers never bootstraps alone. It contacts every configured peer. Only when
//! all have responded, are empty and have the same list does the node with the lowest ID initialize
//! the cluster, with all of them as voters. If a peer already belongs to a cluster, the node joins
//! that cluster instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError};

use super::Myself;
use super::join::JoinObstacle;
use crate::identity::{Identity, IdentityError, Target};
use crate::inner::Inner;
use crate::peer::codec::member_in;
use crate::peer::wire::HelloReply;
use crate::peer::wrong_port;
use crate::problem::{About, Problem, listed};
use crate::types::{Member, NodeId};

const FOUNDING_PAUSE: Duration = Duration::from_millis(200);
/// Alarm delay while waiting for peers, which may be started one after another.
const FOUNDING_PATIENCE: Duration = Duration::from_secs(15);
/// Alarm delay for conditions that need an operator. They can also occur briefly while other nodes
/// join and leave.
const PATIENCE: Duration = Duration::from_secs(2);

/// The result of one round of hellos.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Round {
    /// These peers did not respond.
    Silent(Vec<String>),
    /// This peer has a different `peers` list, or is join-only.
    Differs(String),
    /// This peer belongs to a cluster.
    Exists(String),
    /// These peers belong to different clusters, and no cluster has more of the peers than every
    /// other.
    Torn(Vec<String>),
    /// This other node has the lowest ID and bootstraps the cluster.
    Other(NodeId),
    /// This node is join-only, and none of its peers belongs to a cluster yet.
    Waits,
    /// No member of the cluster to join responds. Holds the address that the operator gave.
    Seeks(String),
    /// This node bootstraps the cluster with these members.
    Found(BTreeMap<NodeId, Member>),
}

type Greeting = Result<HelloReply, tonic::Status>;

impl Inner {
    /// Runs until this node belongs to a cluster.
    pub(crate) async fn found_or_wait(self: Arc<Self>) {
        let mut told = None;
        while !self.is_initialized().await {
            let pause = tokio::time::sleep(FOUNDING_PAUSE);
            let round = self.round().await;
            if told.as_ref() != Some(&round) {
                tell(&round);
            }
            let (mut refused, mut leaderless) = (None, None);
            match &round {
                Round::Found(members) => {
                    if let Err(error) = self.found(members.clone()).await {
                        let what = format!(
                            "cannot bootstrap the cluster, so this node is not ready: {error}"
                        );
                        refused = Some(Problem::new(what, "check the disk of the data directory"));
                    }
                }
                Round::Exists(peer) => match self.ask_to_join(peer).await {
                    Some(JoinObstacle::Refused(problem)) => refused = Some(problem),
                    Some(JoinObstacle::NoLeader(problem)) => leaderless = Some(problem),
                    None => {}
                },
                Round::Silent(_)
                | Round::Differs(_)
                | Round::Torn(_)
                | Round::Other(_)
                | Round::Waits
                | Round::Seeks(_) => {}
            }
            if matches!(round, Round::Silent(_) | Round::Waits) {
                refused = self.wrong_port_problem();
            }
            let is_ordinary = refused.is_none()
                && (leaderless.is_some()
                    || matches!(round, Round::Silent(_) | Round::Waits | Round::Seeks(_)));
            let patience = if is_ordinary { FOUNDING_PATIENCE } else { PATIENCE };
            let hindrance = refused.or(leaderless).or_else(|| self.myself.hindrance(&round));
            self.problems.set(About::Founding, hindrance, patience);
            told = Some(round);
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = pause => {}
            }
        }
        self.problems.set(About::Founding, None, Duration::ZERO);
    }

    /// Returns an alarm if `peers` lists HTTP or client gRPC ports.
    fn wrong_port_problem(&self) -> Option<Problem> {
        let peers = self.myself.peers.iter();
        let wrong: Vec<_> = peers.filter(|peer| self.hearing.of(peer).is_wrong_port).collect();
        (!wrong.is_empty()).then(|| {
            let what = format!(
                "bootstrap is incomplete, so this node is not ready: `peers` lists addresses that \
                 are not peer ports ({})",
                listed(&wrong)
            );
            Problem::new(what, wrong_port::REMEDY)
        })
    }

    async fn round(&self) -> Round {
        let target = self.identity.lock().await.target().cloned();
        if let Some(target) = target {
            return self.seek(&target).await;
        }
        let Myself { peers, join_only, me, .. } = &*self.myself;
        match (peers.is_empty(), join_only) {
            (true, false) => Round::Found(BTreeMap::from([(self.id, me.clone())])),
            (true, true) => Round::Waits,
            (false, true) => existing(&self.ask_peers(None).await).unwrap_or(Round::Waits),
            (false, false) => self.judge(self.ask_peers(None).await),
        }
    }

    /// Sends a hello to all other `peers`, and to the address `more`.
    async fn ask_peers(&self, more: Option<&String>) -> Vec<(String, Greeting)> {
        let all: BTreeSet<&String> = self.myself.peers.iter().chain(more).collect();
        let others = all.into_iter().filter(|peer| **peer != self.myself.me.peer);
        let asked = others.map(|peer| async move { (peer.clone(), self.hello(peer).await) });
        futures_util::future::join_all(asked).await
    }

    /// Looks for a member of the cluster that this node was told to join.
    async fn seek(&self, target: &Target) -> Round {
        let replies = self.ask_peers(Some(&target.address)).await;
        let is_there = |reply: &Greeting| {
            reply.as_ref().is_ok_and(|reply| reply.cluster_id == Some(target.cluster))
        };
        match replies.into_iter().find(|(_, reply)| is_there(reply)) {
            Some((peer, _)) => Round::Exists(peer),
            None => Round::Seeks(target.address.clone()),
        }
    }

    fn judge(&self, replies: Vec<(String, Greeting)>) -> Round {
        if let Some(round) = existing(&replies) {
            return round;
        }
        let mut members = BTreeMap::from([(self.id, self.myself.me.clone())]);
        let mut silent = Vec::new();
        for (peer, reply) in replies {
            let reply = match reply {
                Ok(reply) => reply,
                Err(status) => {
                    tracing::debug!(%peer, %status, "hello failed");
                    silent.push(peer);
                    continue;
                }
            };
            let member = member_in(reply.member);
            if reply.join_only
                || reply.peers != self.myself.peers
                || member.peer != peer
                || members.contains_key(&reply.node_id)
            {
                return Round::Differs(peer);
            }
            members.insert(reply.node_id, member);
        }
        if !silent.is_empty() {
            return Round::Silent(silent);
        }
        match members.first_key_value() {
            Some((lowest, _)) if *lowest != self.id => Round::Other(*lowest),
            _ => Round::Found(members),
        }
    }

    async fn found(&self, members: BTreeMap<NodeId, Member>) -> Result<(), FoundError> {
        // Persist the ID before writing to the log, so that a crash in between bootstraps the same
        // cluster.
        let cluster = match self.peers.cluster.get() {
            Some(cluster) => *cluster,
            None => {
                let drawn = self.host().random()?.max(1);
                self.join_cluster(drawn).await?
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
            // An earlier attempt, or a leader's call, has already initialized Raft.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(FoundError::Refused(error.to_string())),
        }
    }

    /// Persists a cluster ID unless the node already has one. Returns the ID in effect.
    pub(crate) async fn join_cluster(&self, cluster: u64) -> Result<u64, IdentityError> {
        let set = move |identity: &mut Identity| match identity.cluster_id() {
            Some(_) => Ok(()),
            None => identity.set_cluster(cluster),
        };
        self.rewrite(set).await?;
        let held = self.identity.lock().await.cluster_id().unwrap_or(cluster);
        Ok(*self.peers.cluster.get_or_init(|| held))
    }

    pub(crate) async fn is_initialized(&self) -> bool {
        // An error means that Raft has stopped, so there is nothing left to bootstrap.
        self.raft.is_initialized().await.unwrap_or(true)
    }
}

/// Returns the first peer of the cluster to which most responding peers belong, or `Torn` in a tie.
/// Returns `None` if no peer has a cluster.
fn existing(replies: &[(String, Greeting)]) -> Option<Round> {
    let mut clusters: BTreeMap<u64, Vec<&String>> = BTreeMap::new();
    for (peer, reply) in replies {
        if let Some(cluster) = reply.as_ref().ok().and_then(|reply| reply.cluster_id) {
            clusters.entry(cluster).or_default().push(peer);
        }
    }
    let most = clusters.values().map(Vec::len).max()?;
    let mut largest = clusters.values().filter(|peers| peers.len() == most);
    let first = (*largest.next()?.first()?).clone();
    if largest.next().is_none() {
        return Some(Round::Exists(first));
    }
    let firsts = clusters.values().filter_map(|peers| peers.first());
    Some(Round::Torn(firsts.map(|peer| (*peer).clone()).collect()))
}

impl Myself {
    /// Returns the alarm for a round that keeps this node from bootstrapping or joining.
    fn hindrance(&self, round: &Round) -> Option<Problem> {
        let add = format!("quorate cluster add {}", self.me.peer);
        let (what, todo) = match round {
            Round::Silent(peers) => (
                format!(
                    "bootstrap is incomplete: no response from {}. This node is not ready until \
                     all `peers` respond",
                    listed(peers)
                ),
                "start those nodes with the same `peers` and cluster secret, or correct `peers`"
                    .to_owned(),
            ),
            Round::Differs(peer) => (
                format!(
                    "bootstrap is incomplete, so this node is not ready: {peer} has a different \
                     `peers` list, advertises another address, or has `join_only` set"
                ),
                "set the same `peers` on all nodes, and include each node's `advertise` address \
                 in the list"
                    .to_owned(),
            ),
            Round::Torn(peers) => (
                format!(
                    "this node cannot choose a cluster and is not ready: `peers` lists nodes of \
                     different clusters ({})",
                    listed(peers)
                ),
                format!("choose the cluster to join with `{}`", self.command("join HOST:PORT")),
            ),
            Round::Waits => (
                "this node is not ready: it is waiting to join a cluster, and none of its \
                 `peers` is in one"
                    .to_owned(),
                format!("run `{add}` on a member of the cluster"),
            ),
            Round::Seeks(address) => (
                format!(
                    "this node is not ready: it is waiting to join the cluster of {address}, but \
                     no member responds"
                ),
                format!(
                    "start that node, or specify another member with `{}`",
                    self.command("join HOST:PORT")
                ),
            ),
            Round::Exists(_) | Round::Other(_) | Round::Found(_) => return None,
        };
        Some(Problem::new(what, todo))
    }
}

/// Logs the normal steps of bootstrapping and joining.
fn tell(round: &Round) {
    match round {
        Round::Silent(peers) => {
            tracing::info!(peers = peers.join(","), "waiting for peers to bootstrap the cluster");
        }
        Round::Exists(peer) => {
            tracing::info!(peer, "requesting to join an existing cluster")
        }
        Round::Waits => tracing::info!("waiting for a cluster to join"),
        Round::Seeks(address) => {
            tracing::info!(address, "waiting for a member of the cluster to join")
        }
        Round::Other(id) => tracing::info!(
            node = format!("{id:016x}"),
            "waiting for another node to bootstrap the cluster"
        ),
        Round::Found(members) => {
            tracing::info!(members = members.len(), "bootstrapping the cluster")
        }
        // These results are reported as alarms instead.
        Round::Differs(_) | Round::Torn(_) => {}
    }
}

#[derive(Debug, thiserror::Error)]
enum FoundError {
    #[error("cannot save the cluster ID")]
    Identity(#[from] IdentityError),
    #[error("cannot generate a random cluster ID")]
    Random(#[from] std::io::Error),
    #[error("Raft initialization failed: {0}")]
    Refused(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replies(clusters: &[Option<u64>]) -> Vec<(String, Greeting)> {
        let reply = |cluster_id| Ok(HelloReply { cluster_id, ..HelloReply::default() });
        let named = clusters.iter().enumerate().map(|(at, it)| (format!("n{at}"), reply(*it)));
        named.collect()
    }

    #[test]
    fn an_empty_node_joins_the_cluster_of_most_of_its_peers() {
        let exists = |peer: &str| Some(Round::Exists(peer.to_owned()));
        assert_eq!(existing(&replies(&[None, None])), None);
        assert_eq!(existing(&replies(&[None, Some(1)])), exists("n1"));
        // The first address of an outdated list now belongs to another cluster.
        assert_eq!(existing(&replies(&[Some(1), Some(2), Some(2)])), exists("n1"));
        let torn = Round::Torn(vec!["n0".to_owned(), "n1".to_owned()]);
        assert_eq!(existing(&replies(&[Some(1), Some(2)])), Some(torn));
    }
}
