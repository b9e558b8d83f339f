//! Resolves a cluster ID conflict as an operator decides: keeps this node's data, or sets it aside
//! and joins another cluster.

use std::net::IpAddr;
use std::sync::Arc;

use quorate_core::shell;
use tokio_util::sync::CancellationToken;

use super::advice::format_config_count;
use super::state::ConflictState;
use crate::membership::change::MembershipChanger;
use crate::membership::change_request::MembershipError;
use crate::membership::handshake::Handshaker;
use crate::membership::handshake::state::{Handshakes, LocalNode, explain_failed_hello};
use crate::node::alarms::join_names;
use crate::node::base_parts::NodeContext;
use crate::node::identity::{JoinTarget, KnownPeers};
use crate::node::identity_store::IdentityStore;
use crate::peer::pool::{ClusterMember, PeerPool};

/// Returns whether a `HOST:PORT` is a loopback address.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    ip.map_or(host == "localhost", |ip| ip.is_loopback())
}

fn reject<T>(reason: impl Into<String>) -> Result<T, MembershipError> {
    Err(MembershipError::Rejected(reason.into()))
}

/// Resolves a cluster ID conflict by keeping this node's data or by joining another cluster.
pub(crate) struct ConflictResolver {
    local: Arc<LocalNode>,
    identity: Arc<IdentityStore>,
    peers: Arc<PeerPool>,
    handshakes: Arc<Handshakes>,
    conflict: Arc<ConflictState>,
    handshaker: Arc<Handshaker>,
    changer: Arc<MembershipChanger>,
    /// Canceled to request the restart that sets this node's data aside.
    restart: CancellationToken,
}

impl ConflictResolver {
    pub(crate) fn new(
        context: &NodeContext,
        handshaker: &Arc<Handshaker>,
        changer: &Arc<MembershipChanger>,
    ) -> Self {
        Self {
            local: Arc::clone(&context.peers.local),
            identity: Arc::clone(&context.identity),
            peers: Arc::clone(&context.peers),
            handshakes: Arc::clone(&context.handshakes),
            conflict: Arc::clone(&context.conflict),
            handshaker: Arc::clone(handshaker),
            changer: Arc::clone(changer),
            restart: CancellationToken::new(),
        }
    }

    /// Resolves a cluster ID conflict by keeping this node's data. Returns a description of the
    /// result.
    pub(crate) async fn keep_data(&self) -> Result<String, MembershipError> {
        if !self.conflict.is_unresolved() {
            return Ok(
                "nothing to do: this node is not waiting for a cluster ID conflict to be resolved"
                    .to_owned(),
            );
        }
        let peers = self.local.peers.clone();
        let saved = self.identity.update(move |identity| {
            let known_peers = identity.known_peers().cloned().unwrap_or_default();
            let known_peers = KnownPeers { served: peers, ..known_peers };
            identity.save_known_peers(known_peers)
        });
        if let Err(error) = saved.await {
            return reject(format!("cannot save the decision: {error}"));
        }
        self.conflict.set_unresolved(false);
        self.handshakes.request_hellos();
        Ok(format!(
            "this node keeps its data and serves clients; to add the other nodes, run `quorate \
             cluster join {} --discard-data` on each of them",
            shell::quote(&self.local.member.peer)
        ))
    }

    /// Makes this node join the cluster of the node at a peer address. If this node belongs to
    /// another cluster, it must be restarted ([`Self::restart_requested`]), which sets its data aside.
    /// Returns the cluster ID and a description of the result.
    pub(crate) async fn join(
        &self,
        address: &str,
        discard_data: bool,
    ) -> Result<(u64, String), MembershipError> {
        let Some(_guard) = self.changer.lock().await else {
            return reject("another membership change is in progress: try again later");
        };
        let cluster = self.cluster_at(address).await?;
        let own = self.peers.cluster.get().copied();
        if own == Some(cluster) {
            return Ok((cluster, format!("this node is already in the same cluster as {address}")));
        }
        let target = JoinTarget { cluster, address: address.to_owned() };
        if own.is_none() {
            return match self.identity.update(|identity| identity.set_join_target(target)).await {
                Ok(()) => Ok((cluster, format!("joining the cluster of {address}"))),
                Err(error) => reject(format!("cannot prepare to join: {error}")),
            };
        }
        self.check_can_leave(discard_data).await?;
        // Once marked as leaving, this node acknowledges no more writes, which it would discard,
        // and no other node can join it. If two nodes try to join each other at once, each sees in
        // the check below that the other is leaving.
        self.conflict.set_leaving(true);
        let prepared = match self.cluster_at(address).await {
            Ok(again) if again == cluster => {
                let saved = self.identity.update(|identity| identity.set_join_target(target)).await;
                saved.or_else(|error| reject(format!("cannot prepare to join: {error}")))
            }
            Ok(_) => {
                reject(format!("the node at {address} has moved to another cluster: try again"))
            }
            Err(error) => Err(error),
        };
        if let Err(error) = prepared {
            self.conflict.set_leaving(false);
            return Err(error);
        }
        tracing::info!(
            address,
            cluster = format!("{cluster:016x}"),
            "setting local data aside to join another cluster, as requested by an operator"
        );
        self.restart.cancel();
        let set_aside_dir = self.identity.set_aside_dir();
        let text = format!(
            "this node's data will be set aside in {}; the node restarts and joins the cluster \
             of {address}",
            set_aside_dir.display()
        );
        Ok((cluster, text))
    }

    /// Resolves when this node must be restarted on the same data directory.
    pub(crate) async fn restart_requested(&self) {
        self.restart.cancelled().await;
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
        match self.handshaker.hello(address).await {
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

    /// Checks that this node may leave its cluster: no other member of it is reachable, and the
    /// operator has agreed to set the data aside (`discard_data`).
    async fn check_can_leave(&self, discard_data: bool) -> Result<(), MembershipError> {
        let cluster = self.peers.cluster.get().copied();
        let others = self.peers.others().into_iter();
        let probes = others.map(|ClusterMember { id, member, .. }| async move {
            let address = self.peers.address_of(id, &member.peer);
            let reply = self.handshaker.hello(&address).await.ok();
            reply.is_some_and(|it| it.cluster_id == cluster && it.node_id == id).then_some(address)
        });
        let reachable: Vec<_> =
            futures_util::future::join_all(probes).await.into_iter().flatten().collect();
        if !reachable.is_empty() {
            return reject(format!(
                "this node is still in a cluster with {}: remove it from that cluster first \
                 (`quorate cluster remove {}`)",
                join_names(&reachable),
                shell::quote(&self.local.member.peer)
            ));
        }
        if !discard_data {
            return reject(format!(
                "this node has its own data ({} and any other stored data), which it stops \
                 serving when it joins: pass --discard-data to set the data aside",
                format_config_count(self.handshaker.local_peer_info().configs)
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_loopback_recognizes_local_addresses() {
        for (address, want) in [
            ("127.0.0.1:7848", true),
            ("[::1]:7848", true),
            ("localhost:7848", true),
            ("10.0.0.1:7848", false),
            ("node-1:7848", false),
        ] {
            assert_eq!(is_loopback(address), want, "{address}");
        }
    }
}
