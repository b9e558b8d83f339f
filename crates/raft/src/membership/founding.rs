//! Founding a cluster from a list of peers, once, without an operator.
//!
//! An empty node never founds alone: it asks every configured peer, and
//! only when all of them answered, all are empty and all have the same list does the one with the
//! lowest id initialise the cluster with all of them as voters. A peer that belongs to a cluster
//! means: join that one.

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
/// Nodes that are started one after the other are waited for so long before it counts as a problem.
const FOUNDING_PATIENCE: Duration = Duration::from_secs(15);
/// What does not come right by itself may be so for a moment, too, while others join and leave.
const PATIENCE: Duration = Duration::from_secs(2);

/// What one round of questions showed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Round {
    /// These peers did not answer.
    Silent(Vec<String>),
    /// This peer has other peers configured, or only joins.
    Differs(String),
    /// This peer belongs to a cluster.
    Exists(String),
    /// These peers belong to different clusters, and neither has more of them than the other.
    Torn(Vec<String>),
    /// Another node has the lowest id: it founds.
    Other(NodeId),
    /// This node only joins, and none of its peers belongs to a cluster yet.
    Waits,
    /// No member of the cluster that this node was told to join answers. One was here.
    Seeks(String),
    /// This node founds with these members.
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

    /// Asks all `peers`, and one more address, who is there.
    async fn ask_peers(&self, more: Option<&String>) -> Vec<(String, Greeting)> {
        let all: BTreeSet<&String> = self.myself.peers.iter().chain(more).collect();
        let others = all.into_iter().filter(|peer| **peer != self.myself.me.peer);
        let asked = others.map(|peer| async move { (peer.clone(), self.hello(peer).await) });
        futures_util::future::join_all(asked).await
    }

    /// A member of the cluster that this node was told to join.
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
        // Kept before anything is written to the log: a crash in between founds the same cluster.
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
            // It was founded meanwhile, by an earlier try or by a call that reached us.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(FoundError::Refused(error.to_string())),
        }
    }

    /// Takes a cluster id, once, durably. Returns the one that holds.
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
        // An error means that Raft has stopped: there is nothing left to found.
        self.raft.is_initialized().await.unwrap_or(true)
    }
}

/// The cluster that most of the answering peers belong to; the first of them that does.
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
    /// What keeps this node from belonging to a cluster, and what to do about it.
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

/// What happens in each founding and joining.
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
        // They are problems from the beginning.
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
        // One of an old list that is of another cluster by now.
        assert_eq!(existing(&replies(&[Some(1), Some(2), Some(2)])), exists("n1"));
        let torn = Round::Torn(vec!["n0".to_owned(), "n1".to_owned()]);
        assert_eq!(existing(&replies(&[Some(1), Some(2)])), Some(torn));
    }
}
