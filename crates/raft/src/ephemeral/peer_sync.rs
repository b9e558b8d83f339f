//! Follows one peer: fetches its copies of other nodes' sets, and then long-polls for the changes of its
//! own set.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::naming::registry::node_records::{Delta, SetId};
use tokio::time::{Instant, sleep, sleep_until};

use super::messages::{InstanceSyncError, SyncRequest};
use super::orphan_exchange::{OrphanDownload, OrphanExchange};
use super::routes::{IDLE_TIMEOUT, LONG_POLL_TIMEOUT, RESPONSE_SLACK};
use super::wait::{Delivery, SetTransfer, TransferPosition};
use crate::peer::pool::PeerPool;
use crate::types::NodeId;

/// Minimum interval between sync requests to a peer whose instances change constantly. One request
/// costs both nodes as much CPU time as several registrations. Syncing more often would gain
/// little, because subscribers of a constantly changing service are notified only every 100 ms.
const MIN_SYNC_INTERVAL: Duration = Duration::from_millis(50);
/// Minimum interval between attempts to reach a peer that does not respond.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// Time without a response after which a peer is marked unreachable.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);

/// The facts that the sync tasks of all peers collect.
#[derive(Debug, Default)]
pub(super) struct PeerResponses {
    /// Whether a peer that had finished its initial sync has sent its orphaned sets.
    pub(super) has_settled_peer: AtomicBool,
    /// The peers to which a request has timed out since their last response.
    pub(super) timed_out: Mutex<BTreeSet<NodeId>>,
}

/// The state of the transfer of a peer's orphaned sets.
#[derive(Debug, Default)]
struct OrphanTransfer {
    /// The peer's own set at the time that its orphaned sets were last fetched.
    fetched_from: Option<SetId>,
    download: OrphanDownload,
}

/// The sync with one peer.
pub(super) struct PeerSync<'a> {
    pub(super) id: NodeId,
    pub(super) peers: &'a PeerPool,
    pub(super) exchange: OrphanExchange<'a>,
    pub(super) responses: &'a PeerResponses,
}

impl PeerSync<'_> {
    /// Applies the peer's changes. Never returns.
    pub(super) async fn run(&self) {
        let id = self.id;
        let OrphanExchange { registry, routes, wait, .. } = self.exchange;
        let mut last_response = Instant::now();
        let mut orphans = OrphanTransfer::default();
        let mut is_malformed = false;
        loop {
            let sent_at = Instant::now();
            let changes = tokio::select! {
                biased;
                changes = self.fetch_changes(&mut orphans) => changes,
                never = self.forward_heartbeats_meanwhile() => match never {},
            };
            match changes {
                Ok((delta, delivery)) => {
                    self.responses.timed_out.lock().remove(&id);
                    last_response = Instant::now();
                    is_malformed = false;
                    if registry.apply_delta(delta, last_response) {
                        wait.record_delivery(id, delivery);
                        // Limit the request rate to a busy peer. An idle peer has already held the
                        // request for longer than this interval, so no sleep follows.
                        sleep_until(sent_at + MIN_SYNC_INTERVAL).await;
                    }
                }
                Err(reason) => {
                    let node = format!("{id:016x}");
                    if !matches!(reason, InstanceSyncError::Query(_))
                        && !std::mem::replace(&mut is_malformed, true)
                    {
                        tracing::warn!(node, error = %reason, "cannot parse a peer's instances");
                    }
                    routes.forget(id);
                    if sent_at.elapsed() >= RESPONSE_SLACK {
                        self.responses.timed_out.lock().insert(id);
                    }
                    if last_response.elapsed() > UNREACHABLE_AFTER {
                        let why = reason.to_string();
                        tracing::debug!(node, why, "cannot sync ephemeral instances from peer");
                        // The outage normally counts from the last response. If this process was
                        // paused, that response may be much older than the outage, so go back at
                        // most one request timeout plus `UNREACHABLE_AFTER`.
                        let now = Instant::now();
                        let earliest =
                            now.checked_sub(IDLE_TIMEOUT + UNREACHABLE_AFTER).unwrap_or(now);
                        registry.mark_unreachable(id, last_response.max(earliest));
                        wait.record_delivery(id, Delivery::Incomplete);
                        orphans.fetched_from = None;
                    }
                    sleep_until(sent_at + RETRY_DELAY).await;
                }
            }
        }
    }

    /// Waits for the peer's next changes. Also returns what the peer has delivered if they complete its
    /// own set.
    async fn fetch_changes(
        &self,
        orphans: &mut OrphanTransfer,
    ) -> Result<(Delta, Delivery), InstanceSyncError> {
        let id = self.id;
        let OrphanExchange { registry, routes, wait, .. } = self.exchange;
        routes.select(id).await?;
        let mut delivery = Delivery::Complete;
        // Fetch the peer's orphaned sets at first contact, and after each outage or restart of the
        // peer, which may have sets that this node missed.
        if orphans.fetched_from.is_none_or(|from| from < registry.synced_version(id).set) {
            let fetched = self.exchange.fetch(id, &mut orphans.download).await;
            delivery = match fetched {
                Ok(Some(_)) => Delivery::Complete,
                Ok(None) => Delivery::WithoutCache,
                Err(_) => Delivery::Incomplete,
            };
            orphans.fetched_from = fetched.ok().flatten();
            let is_settled = orphans.fetched_from.is_some();
            self.responses.has_settled_peer.fetch_or(is_settled, Ordering::Relaxed);
        }
        // A copy from another peer may have advanced the version meanwhile.
        let known = registry.synced_version(id);
        let (beats, learner) = self.take_heartbeats(known.set);
        // A long poll would delay the end of the wait.
        let request = if beats.is_empty() && wait.is_waiting_for(id) {
            SyncRequest::Now { known }
        } else {
            SyncRequest::Changes { known, beats, learner }
        };
        let on_bytes = |bytes| {
            let position = TransferPosition { since: known.version, bytes };
            wait.record_bytes(id, SetTransfer::Own(known.set), position);
        };
        let payload = routes.download(id, &request, on_bytes).await?;
        Ok((Delta::decode(&payload)?, delivery))
    }

    /// Forwards heartbeats during a transfer that outlasts a request's timeout. The requests also keep
    /// the peer from sending a keepalive ping, which would time out behind the transfer.
    async fn forward_heartbeats_meanwhile(&self) -> Infallible {
        let OrphanExchange { registry, routes, .. } = self.exchange;
        sleep(IDLE_TIMEOUT).await;
        loop {
            sleep(LONG_POLL_TIMEOUT).await;
            if routes.is_working(self.id) {
                let set = registry.synced_version(self.id).set;
                let (beats, learner) = self.take_heartbeats(set);
                // The response can time out behind the transfer too, although the request has arrived.
                drop(routes.send(self.id, &SyncRequest::Heartbeats { set, beats, learner }).await);
            }
        }
    }

    /// Returns the heartbeats for a set of the peer, and this node's ID if it is a learner.
    fn take_heartbeats(&self, set: SetId) -> (Vec<u64>, Option<NodeId>) {
        let beats = self.exchange.registry.take_pending_heartbeats(set);
        let is_learner = || self.peers.membership().voter_ids().all(|it| it != self.peers.id);
        let learner = (!beats.is_empty() && is_learner()).then_some(self.peers.id);
        (beats, learner)
    }
}
