//! Detects and resolves cluster ID conflicts, where `peers` lists nodes of other clusters. This
//! happens when nodes were first started separately, or when a data directory is misplaced.
//!
//! Such a node raises an alarm. A single-node cluster also rejects clients, because each node would
//! serve different data, until an operator chooses: [`Node::join`] sets the node's data aside, and
//! [`Node::keep`] continues with it. A node that has already served with the same `peers` keeps
//! serving, because the other nodes came later. An outdated list is not a conflict, since former
//! members are recorded in `node.json`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

use super::MembershipError;
use super::change::TURN_LIMIT;
use super::heard::{Heard, Neighbour};
use super::introductions::explain_failed_hello;
use crate::identity::{Identity, IdentityError, KnownPeers, Target};
use crate::inner::Inner;
use crate::node::Node;
use crate::problem::{About, Problem, listed};
use crate::types::{Member, NodeId};

/// Time that a node waits for peers started at the same time before it serves alone.
const SILENCE: Duration = Duration::from_secs(3);
/// After serving this long with its `peers`, a node no longer stops serving because of them.
const SETTLED: Duration = Duration::from_secs(60);
/// Delay of the alarm, so that all peers have responded and the log line names them.
const PATIENCE: Duration = Duration::from_secs(2);

/// An address at which a node of another cluster responded, and that node.
type Foreign = (String, Neighbour);

/// Returns the member addresses and `peers` at which nodes of other clusters respond. Ignores
/// `peers` that are former members.
fn foreign(
    cluster: u64,
    members: &BTreeSet<String>,
    peers: &[String],
    past: &KnownPeers,
    heard: impl Fn(&str) -> Heard,
) -> Vec<Foreign> {
    let listed = peers.iter().filter(|peer| !past.members.contains(*peer));
    let expected: BTreeSet<&String> = members.iter().chain(listed).collect();
    let answered = expected.into_iter().filter_map(|address| {
        let neighbour = heard(address).neighbour?;
        let is_foreign = neighbour.cluster.is_some_and(|theirs| theirs != cluster);
        is_foreign.then(|| (address.clone(), neighbour))
    });
    answered.collect()
}

/// Returns the key by which a cluster is recommended for a merge. All nodes compute the same order.
fn rank(of: &Neighbour) -> impl Ord + use<> {
    (of.is_ready, of.members, of.configs, Reverse(of.cluster))
}

fn counted(configs: u64) -> String {
    if configs == 1 { "1 configuration".to_owned() } else { format!("{configs} configurations") }
}

/// Returns the alarm for a conflict with the `foreign` nodes, if there are any.
fn describe(
    me: (&str, &Neighbour),
    foreign: &[Foreign],
    is_undecided: bool,
    command: impl Fn(&str) -> String,
) -> Option<Problem> {
    let (my_address, me) = me;
    let (best, them) = foreign.iter().max_by_key(|(_, neighbour)| rank(neighbour))?;
    let join = command(&format!("join {best} --give-up-data"));
    let others: Vec<_> = foreign.iter().map(|(address, _)| address.as_str()).collect();
    let others = listed(&others);
    if is_undecided {
        let with: Vec<_> =
            foreign.iter().map(|(address, it)| format!("{address} with {}", it.configs)).collect();
        let what = format!(
            "cluster ID conflict: this node is a single-node cluster with {}, but `peers` lists \
             nodes of other clusters ({}). It rejects client requests until you choose which data \
             to keep",
            counted(me.configs),
            listed(&with)
        );
        let keep = command("keep");
        let todo = if rank(me) > rank(them) {
            format!(
                "to keep this node's data, run `{keep}` here and `quorate cluster join \
                 {my_address} --give-up-data` on the other nodes; to set it aside and join \
                 {best}, run `{join}`"
            )
        } else {
            format!(
                "to set this node's data aside and join {best}, run `{join}`; to keep it, run \
                 `{keep}`"
            )
        };
        return Some(Problem::new(what, todo));
    }
    let what = format!(
        "cluster ID conflict: `peers` or the member list includes nodes that belong to other \
         clusters ({others}). They do not replicate this cluster's data"
    );
    let todo = if rank(me) > rank(them) {
        format!(
            "correct `peers`, or run `quorate cluster join {my_address} --give-up-data` on each \
             of those nodes"
        )
    } else {
        format!(
            "correct `peers`, or set this node's data aside and join the other cluster with \
             `{join}`"
        )
    };
    Some(Problem::new(what, todo))
}

/// The time since which a node has served with its `peers`, for [`Inner::look_at_peers`].
#[derive(Debug, Default)]
pub(super) struct Serving(Option<Instant>);

impl Inner {
    /// Returns whether `peers` lists any other node.
    fn has_peers(&self) -> bool {
        self.myself.peers.iter().any(|peer| *peer != self.myself.me.peer)
    }

    /// Blocks client requests at startup if this is a single-node cluster with changed `peers`,
    /// until they have been checked.
    pub(crate) async fn await_peers(&self) {
        let past = self.identity.lock().await.past().cloned();
        let is_settled = past.is_none_or(|past| past.served == self.myself.peers);
        // Raft has loaded the membership once it responds to this call.
        if self.has_peers() && !is_settled && self.is_initialized().await {
            self.decision.set_open(self.peers.members().len() == 1);
        }
    }

    /// Checks `peers` and the member addresses for nodes of other clusters, and updates the
    /// conflict state.
    pub(super) async fn look_at_peers(&self, serving: &mut Serving) {
        let Some(cluster) = self.peers.cluster.get().copied() else { return };
        let members = self.peers.members();
        if members.is_empty() {
            return;
        }
        let past = self.past_with(&members).await;
        let is_alone = members.len() == 1;
        let others = members.iter().filter(|(id, ..)| *id != self.id);
        let others =
            others.map(|(id, member, _)| self.peers.address_of(*id, &member.peer)).collect();
        let peers = &self.myself.peers;
        let foreign = foreign(cluster, &others, peers, &past, |address| self.hearing.of(address));
        let is_new = past.served != *peers && self.has_peers();
        let is_waiting = self.started.elapsed() < SILENCE
            && peers.iter().any(|peer| {
                *peer != self.myself.me.peer && self.hearing.of(peer).neighbour.is_none()
            });
        let is_undecided = is_new && is_alone && (is_waiting || !foreign.is_empty());
        self.decision.set_open(is_undecided);
        self.tell_foreign(&foreign, is_undecided);
        if !is_new || !self.is_ready() {
            serving.0 = None;
        } else if serving.0.get_or_insert_with(Instant::now).elapsed() >= SETTLED {
            self.settle_peers().await;
        }
    }

    fn tell_foreign(&self, foreign: &[Foreign], is_undecided: bool) {
        let me = self.as_neighbour();
        let problem =
            describe((self.myself.me.peer.as_str(), &me), foreign, is_undecided, |words| {
                self.myself.command(words)
            });
        let (decision, peers) = if is_undecided { (problem, None) } else { (None, problem) };
        self.problems.set(About::Decision, decision, PATIENCE);
        self.problems.set(About::Peers, peers, PATIENCE);
    }

    /// Returns the addresses that must respond before this node can be part of a cluster.
    pub(crate) fn waits_for(&self) -> Vec<String> {
        if self.peers.members().is_empty() { self.hearing.silent() } else { Vec::new() }
    }

    /// Returns this node's summary as its peers see it.
    pub(super) fn as_neighbour(&self) -> Neighbour {
        Neighbour {
            id: self.id,
            cluster: self.peers.cluster.get().copied(),
            members: u32::try_from(self.peers.members().len()).unwrap_or(u32::MAX),
            configs: self.applied.store.look(|state| state.config_count()) as u64,
            is_ready: self.is_ready(),
        }
    }

    /// Returns the history of `peers`, after adding and persisting the current members.
    async fn past_with(&self, members: &[(NodeId, Member, bool)]) -> KnownPeers {
        let kept = self.identity.lock().await.past().cloned();
        let peers = &self.myself.peers;
        let are_members: BTreeSet<&String> = members
            .iter()
            .map(|(_, member, _)| &member.peer)
            .filter(|it| peers.contains(it))
            .collect();
        // An earlier release kept no history. If the list names a current member and the cluster
        // has removed others, assume that the list is outdated.
        let has_removed =
            || self.applied.store.look(|state| !state.header().cluster.retired.is_empty());
        let is_old = kept.is_none() && !are_members.is_empty() && has_removed();
        // Keep serving with the `peers` that the earlier release served with.
        let served = || KnownPeers { served: peers.clone(), ..KnownPeers::default() };
        let mut known = kept.clone().unwrap_or_else(served);
        known.members.extend(are_members.into_iter().cloned());
        if is_old {
            known.members.extend(peers.iter().cloned());
        }
        if kept.as_ref() != Some(&known) {
            self.remember(known.clone()).await;
        }
        known
    }

    /// Records that this node serves with its `peers` from now on, whichever clusters they belong
    /// to.
    async fn settle_peers(&self) {
        let mut past = self.identity.lock().await.past().cloned().unwrap_or_default();
        past.served.clone_from(&self.myself.peers);
        self.remember(past).await;
    }

    async fn remember(&self, past: KnownPeers) {
        // The write is retried later. Until it succeeds, a restart repeats the check.
        if let Err(error) = self.rewrite(|identity| identity.remember(past)).await {
            tracing::debug!(%error, "failed to save the known peers");
        }
    }

    /// Changes the node's identity and persists it.
    pub(super) async fn rewrite(
        &self,
        change: impl FnOnce(&mut Identity) -> Result<(), IdentityError> + Send + 'static,
    ) -> Result<(), IdentityError> {
        let mut identity = self.identity.lock().await;
        let mut fresh = identity.clone();
        let written = self.host().blocking(move || change(&mut fresh).map(|()| fresh));
        let written = written.await.map_err(|error| IdentityError::Io {
            op: "write",
            path: std::path::PathBuf::from("node.json"),
            source: std::io::Error::other(error),
        })?;
        *identity = written?;
        Ok(())
    }
}

/// Returns whether a `HOST:PORT` is a loopback address.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    ip.map_or(host == "localhost", |ip| ip.is_loopback())
}

fn refused<T>(why: impl Into<String>) -> Result<T, MembershipError> {
    Err(MembershipError::Refused(why.into()))
}

impl Node {
    /// Returns whether clients may read and write on this node. False during an unresolved cluster
    /// ID conflict, and while the node is leaving its cluster. Cheap enough for every request.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.inner.decision.may_serve()
    }

    /// Resolves a cluster ID conflict by keeping this node's data. Returns a description of the
    /// result.
    ///
    /// # Errors
    /// [`MembershipError::Refused`] if the decision cannot be persisted.
    pub async fn keep(&self) -> Result<String, MembershipError> {
        let inner = &self.inner;
        if !inner.decision.is_open() {
            return Ok(
                "nothing to do: this node is not waiting for a cluster ID conflict to be resolved"
                    .to_owned(),
            );
        }
        let peers = inner.myself.peers.clone();
        let kept = inner.rewrite(move |identity| {
            let past = identity.past().cloned().unwrap_or_default();
            let past = KnownPeers { served: peers, ..past };
            identity.remember(past)
        });
        if let Err(error) = kept.await {
            return refused(format!("cannot save the decision: {error}"));
        }
        inner.decision.set_open(false);
        inner.introductions.repeat();
        Ok(format!(
            "this node keeps its data and serves clients; to add the other nodes, run `quorate \
             cluster join {} --give-up-data` on each of them",
            inner.myself.me.peer
        ))
    }

    /// Makes this node join the cluster of the node at a peer address. If this node belongs to
    /// another cluster, it must be restarted ([`Node::starts_anew`]), which sets its data aside.
    /// Returns the cluster ID and a description of the result.
    ///
    /// # Errors
    /// [`MembershipError::Refused`] with the reason why the node cannot join.
    pub async fn join(
        &self,
        address: &str,
        gives_up_data: bool,
    ) -> Result<(u64, String), MembershipError> {
        let inner = &self.inner;
        let Ok(_turn) = tokio::time::timeout(TURN_LIMIT, inner.changing.lock()).await else {
            return refused("another membership change is in progress: try again later");
        };
        let cluster = inner.cluster_at(address).await?;
        let own = inner.peers.cluster.get().copied();
        if own == Some(cluster) {
            return Ok((cluster, format!("this node is already in the same cluster as {address}")));
        }
        let target = Target { cluster, address: address.to_owned() };
        if own.is_none() {
            return match inner.rewrite(|identity| identity.seek(target)).await {
                Ok(()) => Ok((cluster, format!("joining the cluster of {address}"))),
                Err(error) => refused(format!("cannot prepare to join: {error}")),
            };
        }
        inner.may_leave(gives_up_data).await?;
        // From here on, this node acknowledges no write that it would discard, and no other node
        // can join it. If two nodes try to join each other, both notice in the check below.
        inner.decision.set_leaving(true);
        let left = match inner.cluster_at(address).await {
            Ok(again) if again == cluster => {
                let kept = inner.rewrite(|identity| identity.seek(target)).await;
                kept.or_else(|error| refused(format!("cannot prepare to join: {error}")))
            }
            Ok(_) => {
                refused(format!("the node at {address} has moved to another cluster: try again"))
            }
            Err(error) => Err(error),
        };
        if let Err(error) = left {
            inner.decision.set_leaving(false);
            return Err(error);
        }
        tracing::info!(
            address,
            cluster = format!("{cluster:016x}"),
            "setting local data aside to join another cluster, as requested by an operator"
        );
        inner.decision.anew.cancel();
        let aside = inner.identity.lock().await.aside();
        let text = format!(
            "this node's data will be set aside in {}; the node restarts and joins the cluster \
             of {address}",
            aside.display()
        );
        Ok((cluster, text))
    }

    /// Resolves when this node must be restarted on the same data directory.
    pub async fn starts_anew(&self) {
        self.inner.decision.anew.cancelled().await;
    }
}

impl Inner {
    /// Returns whether this node was told to join a cluster and has not joined it yet.
    pub(super) async fn seeks(&self) -> bool {
        self.identity.lock().await.target().is_some()
    }

    async fn cluster_at(&self, address: &str) -> Result<u64, MembershipError> {
        let me = &self.myself.me.peer;
        if address == me {
            return refused(format!(
                "{address} is this node's own address: specify a member of the cluster to join"
            ));
        }
        if is_loopback(me) && !is_loopback(address) {
            return refused(format!(
                "this node advertises the loopback address {me}, which other hosts cannot reach: \
                 restart it with `advertise`, `peers` and the cluster secret first"
            ));
        }
        match self.hello(address).await {
            Ok(reply) => match reply.cluster_id {
                Some(cluster) => Ok(cluster),
                None => refused(format!(
                    "the node at {address} is not in a cluster, or is leaving its cluster: \
                     specify another member"
                )),
            },
            Err(status) => {
                let remedy = "check that the node is running and that the address has its peer \
                              port (default 7848)";
                refused(explain_failed_hello(address, &status, remedy))
            }
        }
    }

    /// Checks that no reachable member depends on this node, and that the operator agreed to set
    /// its data aside.
    async fn may_leave(&self, gives_up_data: bool) -> Result<(), MembershipError> {
        let cluster = self.peers.cluster.get().copied();
        let others = self.peers.others().into_iter();
        let asked = others.map(|(id, member, _)| async move {
            let address = self.peers.address_of(id, &member.peer);
            let reply = self.hello(&address).await.ok();
            reply.is_some_and(|it| it.cluster_id == cluster && it.node_id == id).then_some(address)
        });
        let there: Vec<_> =
            futures_util::future::join_all(asked).await.into_iter().flatten().collect();
        if !there.is_empty() {
            return refused(format!(
                "this node is still in a cluster with {}: remove it from that cluster first \
                 (`quorate cluster remove {}`)",
                listed(&there),
                self.myself.me.peer
            ));
        }
        if !gives_up_data {
            return refused(format!(
                "this node has its own data ({} and any other stored data), which it stops \
                 serving when it joins: pass --give-up-data to set the data aside",
                counted(self.as_neighbour().configs)
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
