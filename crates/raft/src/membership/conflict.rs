//! Detects and resolves cluster ID conflicts, where `peers` lists nodes of other clusters. This
//! happens when nodes were first started separately, or when a data directory is misplaced.
//!
//! Such a node raises an alarm. A single-node cluster also rejects clients, because each node would
//! serve different data, until an operator chooses: [`Node::join`] sets the node's data aside, and
//! [`Node::keep_data`] continues with it. A node that has already served with the same `peers` keeps
//! serving, because the other nodes came later. An outdated list is not a conflict, since former
//! members are recorded in `node.json`.

pub(super) mod state;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

use super::MembershipError;
use super::change::LOCK_TIMEOUT;
use super::handshake::state::explain_failed_hello;
use super::peer_status::{PeerInfo, PeerStatus};
use crate::node::Node;
use crate::node::alarms::{Alarm, AlarmKind, join_names};
use crate::node::identity::{Identity, IdentityError, JoinTarget, KnownPeers};
use crate::node::state::NodeState;
use crate::types::{Member, NodeId};

/// Time that a node waits for peers started at the same time before it serves alone.
const PEER_WAIT: Duration = Duration::from_secs(3);
/// After serving this long with its `peers`, a node no longer stops serving because of them.
const SERVED_AFTER: Duration = Duration::from_secs(60);
/// Delay of the alarm, so that all peers have responded and the log line names them.
const ALARM_DELAY: Duration = Duration::from_secs(2);

/// An address at which a node of another cluster responded, and that node.
type ConflictingPeer = (String, PeerInfo);

/// Returns the member addresses and `peers` at which nodes of other clusters respond. Ignores
/// `peers` that are former members.
fn conflicting_peers(
    cluster: u64,
    members: &BTreeSet<String>,
    peers: &[String],
    known_peers: &KnownPeers,
    status_of: impl Fn(&str) -> PeerStatus,
) -> Vec<ConflictingPeer> {
    let listed = peers.iter().filter(|peer| !known_peers.members.contains(*peer));
    let expected: BTreeSet<&String> = members.iter().chain(listed).collect();
    let responded = expected.into_iter().filter_map(|address| {
        let peer_info = status_of(address).peer_info?;
        let is_other_cluster = peer_info.cluster.is_some_and(|theirs| theirs != cluster);
        is_other_cluster.then(|| (address.clone(), peer_info))
    });
    responded.collect()
}

/// Returns the key by which a cluster is recommended for a merge. All nodes compute the same order.
fn rank(peer: &PeerInfo) -> impl Ord + use<> {
    (peer.is_ready, peer.members, peer.configs, Reverse(peer.cluster))
}

fn format_config_count(configs: u64) -> String {
    if configs == 1 { "1 configuration".to_owned() } else { format!("{configs} configurations") }
}

/// Returns the alarm for a conflict with the `conflicting_peers` nodes, if there are any.
fn conflict_alarm(
    local: (&str, &PeerInfo),
    conflicting_peers: &[ConflictingPeer],
    is_unresolved: bool,
    command: impl Fn(&str) -> String,
) -> Option<Alarm> {
    let (my_address, local) = local;
    let (best, best_peer) =
        conflicting_peers.iter().max_by_key(|(_, peer_info)| rank(peer_info))?;
    let join = command(&format!("join {best} --give-up-data"));
    let others: Vec<_> = conflicting_peers.iter().map(|(address, _)| address.as_str()).collect();
    let others = join_names(&others);
    if is_unresolved {
        let with: Vec<_> = conflicting_peers
            .iter()
            .map(|(address, it)| format!("{address} with {}", it.configs))
            .collect();
        let condition = format!(
            "cluster ID conflict: this node is a single-node cluster with {}, but `peers` lists \
             nodes of other clusters ({}). It rejects client requests until you choose which data \
             to keep",
            format_config_count(local.configs),
            join_names(&with)
        );
        let keep_data = command("keep");
        let remedy = if rank(local) > rank(best_peer) {
            format!(
                "to keep this node's data, run `{keep_data}` here and `quorate cluster join \
                 {my_address} --give-up-data` on the other nodes; to set it aside and join \
                 {best}, run `{join}`"
            )
        } else {
            format!(
                "to set this node's data aside and join {best}, run `{join}`; to keep it, run \
                 `{keep_data}`"
            )
        };
        return Some(Alarm::new(condition, remedy));
    }
    let condition = format!(
        "cluster ID conflict: `peers` or the member list includes nodes that belong to other \
         clusters ({others}). They do not replicate this cluster's data"
    );
    let remedy = if rank(local) > rank(best_peer) {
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
    Some(Alarm::new(condition, remedy))
}

/// The time since which a node has served with its `peers`, for [`NodeState::check_cluster_conflict`].
#[derive(Debug, Default)]
pub(super) struct ServingSince(Option<Instant>);

impl NodeState {
    /// Returns whether `peers` lists any other node.
    fn has_peers(&self) -> bool {
        self.local.peers.iter().any(|peer| *peer != self.local.member.peer)
    }

    /// Blocks client requests at startup if this is a single-node cluster with changed `peers`,
    /// until they have been checked.
    pub(crate) async fn await_peers(&self) {
        let known_peers = self.identity.lock().await.known_peers().cloned();
        let is_settled =
            known_peers.is_none_or(|known_peers| known_peers.served == self.local.peers);
        // Raft has loaded the membership once it responds to this call.
        if self.has_peers() && !is_settled && self.is_initialized().await {
            self.conflict.set_unresolved(self.peers.members().len() == 1);
        }
    }

    /// Checks `peers` and the member addresses for nodes of other clusters, and updates the
    /// conflict state.
    pub(super) async fn check_cluster_conflict(&self, serving: &mut ServingSince) {
        let Some(cluster) = self.peers.cluster.get().copied() else { return };
        let members = self.peers.members();
        if members.is_empty() {
            return;
        }
        let known_peers = self.update_known_peers(&members).await;
        let is_alone = members.len() == 1;
        let others = members.iter().filter(|(id, ..)| *id != self.id);
        let others =
            others.map(|(id, member, _)| self.peers.address_of(*id, &member.peer)).collect();
        let peers = &self.local.peers;
        let conflicting_peers =
            conflicting_peers(cluster, &others, peers, &known_peers, |address| {
                self.peer_statuses.get(address)
            });
        let is_new = known_peers.served != *peers && self.has_peers();
        let is_waiting = self.started.elapsed() < PEER_WAIT
            && peers.iter().any(|peer| {
                *peer != self.local.member.peer && self.peer_statuses.get(peer).peer_info.is_none()
            });
        let is_unresolved = is_new && is_alone && (is_waiting || !conflicting_peers.is_empty());
        self.conflict.set_unresolved(is_unresolved);
        self.set_conflict_alarms(&conflicting_peers, is_unresolved);
        if !is_new || !self.is_ready() {
            serving.0 = None;
        } else if serving.0.get_or_insert_with(Instant::now).elapsed() >= SERVED_AFTER {
            self.accept_peers().await;
        }
    }

    fn set_conflict_alarms(&self, conflicting_peers: &[ConflictingPeer], is_unresolved: bool) {
        let local = self.local_peer_info();
        let alarm = conflict_alarm(
            (self.local.member.peer.as_str(), &local),
            conflicting_peers,
            is_unresolved,
            |subcommand| self.local.command(subcommand),
        );
        let (decision, peers) = if is_unresolved { (alarm, None) } else { (None, alarm) };
        self.alarms.set(AlarmKind::UnresolvedConflict, decision, ALARM_DELAY);
        self.alarms.set(AlarmKind::ClusterConflict, peers, ALARM_DELAY);
    }

    /// Returns the addresses that must respond before this node can be part of a cluster.
    pub(crate) fn awaited_peers(&self) -> Vec<String> {
        if self.peers.members().is_empty() { self.peer_statuses.unreachable() } else { Vec::new() }
    }

    /// Returns this node's summary as its peers see it.
    pub(super) fn local_peer_info(&self) -> PeerInfo {
        PeerInfo {
            id: self.id,
            cluster: self.peers.cluster.get().copied(),
            members: u32::try_from(self.peers.members().len()).unwrap_or(u32::MAX),
            configs: self.replica.store.with_state(|state| state.config_count()) as u64,
            is_ready: self.is_ready(),
        }
    }

    /// Returns the history of `peers`, after adding and persisting the current members.
    async fn update_known_peers(&self, members: &[(NodeId, Member, bool)]) -> KnownPeers {
        let saved = self.identity.lock().await.known_peers().cloned();
        let peers = &self.local.peers;
        let are_members: BTreeSet<&String> = members
            .iter()
            .map(|(_, member, _)| &member.peer)
            .filter(|it| peers.contains(it))
            .collect();
        // An earlier release kept no history. If the list names a current member and the cluster
        // has removed others, assume that the list is outdated.
        let has_removed =
            || self.replica.store.with_state(|state| !state.header().cluster.retired.is_empty());
        let is_old = saved.is_none() && !are_members.is_empty() && has_removed();
        // Keep serving with the `peers` that the earlier release served with.
        let served = || KnownPeers { served: peers.clone(), ..KnownPeers::default() };
        let mut known = saved.clone().unwrap_or_else(served);
        known.members.extend(are_members.into_iter().cloned());
        if is_old {
            known.members.extend(peers.iter().cloned());
        }
        if saved.as_ref() != Some(&known) {
            self.save_known_peers(known.clone()).await;
        }
        known
    }

    /// Records that this node serves with its `peers` from now on, whichever clusters they belong
    /// to.
    async fn accept_peers(&self) {
        let mut known_peers = self.identity.lock().await.known_peers().cloned().unwrap_or_default();
        known_peers.served.clone_from(&self.local.peers);
        self.save_known_peers(known_peers).await;
    }

    async fn save_known_peers(&self, known_peers: KnownPeers) {
        // The write is retried later. Until it succeeds, a restart repeats the check.
        if let Err(error) =
            self.update_identity(|identity| identity.save_known_peers(known_peers)).await
        {
            tracing::debug!(%error, "failed to save the known peers");
        }
    }

    /// Changes the node's identity and persists it.
    pub(super) async fn update_identity(
        &self,
        change: impl FnOnce(&mut Identity) -> Result<(), IdentityError> + Send + 'static,
    ) -> Result<(), IdentityError> {
        let mut identity = self.identity.lock().await;
        let mut updated = identity.clone();
        let written = self.host().run_blocking(move || change(&mut updated).map(|()| updated));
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

fn reject<T>(reason: impl Into<String>) -> Result<T, MembershipError> {
    Err(MembershipError::Rejected(reason.into()))
}

impl Node {
    /// Returns whether clients may read and write on this node. False during an unresolved cluster
    /// ID conflict, and while the node is leaving its cluster. Cheap enough for every request.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.inner.conflict.may_serve()
    }

    /// Resolves a cluster ID conflict by keeping this node's data. Returns a description of the
    /// result.
    ///
    /// # Errors
    /// [`MembershipError::Rejected`] if the decision cannot be persisted.
    pub async fn keep_data(&self) -> Result<String, MembershipError> {
        let inner = &self.inner;
        if !inner.conflict.is_unresolved() {
            return Ok(
                "nothing to do: this node is not waiting for a cluster ID conflict to be resolved"
                    .to_owned(),
            );
        }
        let peers = inner.local.peers.clone();
        let saved = inner.update_identity(move |identity| {
            let known_peers = identity.known_peers().cloned().unwrap_or_default();
            let known_peers = KnownPeers { served: peers, ..known_peers };
            identity.save_known_peers(known_peers)
        });
        if let Err(error) = saved.await {
            return reject(format!("cannot save the decision: {error}"));
        }
        inner.conflict.set_unresolved(false);
        inner.handshakes.request_hellos();
        Ok(format!(
            "this node keeps its data and serves clients; to add the other nodes, run `quorate \
             cluster join {} --give-up-data` on each of them",
            inner.local.member.peer
        ))
    }

    /// Makes this node join the cluster of the node at a peer address. If this node belongs to
    /// another cluster, it must be restarted ([`Node::restart_requested`]), which sets its data aside.
    /// Returns the cluster ID and a description of the result.
    ///
    /// # Errors
    /// [`MembershipError::Rejected`] with the reason why the node cannot join.
    pub async fn join(
        &self,
        address: &str,
        discard_data: bool,
    ) -> Result<(u64, String), MembershipError> {
        let inner = &self.inner;
        let Ok(_guard) = tokio::time::timeout(LOCK_TIMEOUT, inner.membership_lock.lock()).await
        else {
            return reject("another membership change is in progress: try again later");
        };
        let cluster = inner.cluster_at(address).await?;
        let own = inner.peers.cluster.get().copied();
        if own == Some(cluster) {
            return Ok((cluster, format!("this node is already in the same cluster as {address}")));
        }
        let target = JoinTarget { cluster, address: address.to_owned() };
        if own.is_none() {
            return match inner.update_identity(|identity| identity.set_join_target(target)).await {
                Ok(()) => Ok((cluster, format!("joining the cluster of {address}"))),
                Err(error) => reject(format!("cannot prepare to join: {error}")),
            };
        }
        inner.check_can_leave(discard_data).await?;
        // From here on, this node acknowledges no write that it would discard, and no other node
        // can join it. If two nodes try to join each other, both notice in the check below.
        inner.conflict.set_leaving(true);
        let prepared = match inner.cluster_at(address).await {
            Ok(again) if again == cluster => {
                let saved =
                    inner.update_identity(|identity| identity.set_join_target(target)).await;
                saved.or_else(|error| reject(format!("cannot prepare to join: {error}")))
            }
            Ok(_) => {
                reject(format!("the node at {address} has moved to another cluster: try again"))
            }
            Err(error) => Err(error),
        };
        if let Err(error) = prepared {
            inner.conflict.set_leaving(false);
            return Err(error);
        }
        tracing::info!(
            address,
            cluster = format!("{cluster:016x}"),
            "setting local data aside to join another cluster, as requested by an operator"
        );
        inner.conflict.restart.cancel();
        let set_aside_dir = inner.identity.lock().await.set_aside_dir();
        let text = format!(
            "this node's data will be set aside in {}; the node restarts and joins the cluster \
             of {address}",
            set_aside_dir.display()
        );
        Ok((cluster, text))
    }

    /// Resolves when this node must be restarted on the same data directory.
    pub async fn restart_requested(&self) {
        self.inner.conflict.restart.cancelled().await;
    }
}

impl NodeState {
    /// Returns whether this node was instructed to join a cluster and has not joined it yet.
    pub(super) async fn has_join_target(&self) -> bool {
        self.identity.lock().await.target().is_some()
    }

    async fn cluster_at(&self, address: &str) -> Result<u64, MembershipError> {
        let local = &self.local.member.peer;
        if address == local {
            return reject(format!(
                "{address} is this node's own address: specify a member of the cluster to join"
            ));
        }
        if is_loopback(local) && !is_loopback(address) {
            return reject(format!(
                "this node advertises the loopback address {local}, which other hosts cannot reach: \
                 restart it with `advertise`, `peers` and the cluster secret first"
            ));
        }
        match self.hello(address).await {
            Ok(reply) => match reply.cluster_id {
                Some(cluster) => Ok(cluster),
                None => reject(format!(
                    "the node at {address} is not in a cluster, or is leaving its cluster: \
                     specify another member"
                )),
            },
            Err(status) => {
                let remedy = "check that the node is running and that the address has its peer \
                              port (default 7848)";
                reject(explain_failed_hello(address, &status, remedy))
            }
        }
    }

    /// Checks that no reachable member depends on this node, and that the operator agreed to set
    /// its data aside.
    async fn check_can_leave(&self, discard_data: bool) -> Result<(), MembershipError> {
        let cluster = self.peers.cluster.get().copied();
        let others = self.peers.others().into_iter();
        let probes = others.map(|(id, member, _)| async move {
            let address = self.peers.address_of(id, &member.peer);
            let reply = self.hello(&address).await.ok();
            reply.is_some_and(|it| it.cluster_id == cluster && it.node_id == id).then_some(address)
        });
        let reachable: Vec<_> =
            futures_util::future::join_all(probes).await.into_iter().flatten().collect();
        if !reachable.is_empty() {
            return reject(format!(
                "this node is still in a cluster with {}: remove it from that cluster first \
                 (`quorate cluster remove {}`)",
                join_names(&reachable),
                self.local.member.peer
            ));
        }
        if !discard_data {
            return reject(format!(
                "this node has its own data ({} and any other stored data), which it stops \
                 serving when it joins: pass --give-up-data to set the data aside",
                format_config_count(self.local_peer_info().configs)
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
