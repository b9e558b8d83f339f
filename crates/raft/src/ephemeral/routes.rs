//! Sends instance sync requests to a peer: directly or, if that link is broken, through another
//! member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::select_ok;
use parking_lot::Mutex;
use quorate_core::naming::registry::node_records::SetId;
use tokio::time::{Instant, sleep};

use super::messages::{InstanceSyncError, SyncRequest};
use crate::membership::handshake::state::Handshakes;
use crate::node::alarms::{Alarm, AlarmKind, Alarms};
use crate::node::base_parts::NodeContext;
use crate::peer::pool::PeerPool;
use crate::types::NodeId;

/// Time for which a node without changes holds a sync request. It also bounds the delay of a
/// forwarded heartbeat.
pub(super) const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// Time allowed for the next bytes of a sync response, in addition to `LONG_POLL_TIMEOUT`.
pub(super) const RESPONSE_SLACK: Duration = Duration::from_secs(2);
/// Time without bytes after which a sync request fails.
pub(super) const IDLE_TIMEOUT: Duration = LONG_POLL_TIMEOUT.saturating_add(RESPONSE_SLACK);
/// Time for which the direct link is tried alone, so that it wins whenever it works.
const RELAY_DELAY: Duration = Duration::from_millis(200);
/// Time for which a link must be broken before an alarm is raised. It spans several handshakes.
const ALARM_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SyncRoute {
    Direct,
    Through(NodeId),
}

/// The route to each peer.
pub(super) struct SyncRoutes {
    peers: Arc<PeerPool>,
    handshakes: Arc<Handshakes>,
    alarms: Arc<Alarms>,
    /// The routes that have not failed since they were selected.
    working: Mutex<BTreeMap<NodeId, SyncRoute>>,
}

impl SyncRoutes {
    pub(super) fn new(context: &NodeContext) -> Self {
        Self {
            peers: Arc::clone(&context.peers),
            handshakes: Arc::clone(&context.handshakes),
            alarms: Arc::clone(&context.alarms),
            working: Mutex::default(),
        }
    }

    /// Finds a route to a peer, unless the current one is still the best.
    pub(super) async fn select(&self, to: NodeId) -> Result<(), InstanceSyncError> {
        let current = self.working.lock().get(&to).copied();
        match current {
            Some(SyncRoute::Direct) => return Ok(()),
            Some(SyncRoute::Through(relay)) if !self.handshakes.reachable().contains(&to) => {
                self.alarms.set(AlarmKind::BrokenLink(to), self.alarm(to, relay), ALARM_DELAY);
                return Ok(());
            }
            Some(SyncRoute::Through(_)) | None => {}
        }
        self.alarms.set(AlarmKind::BrokenLink(to), None, Duration::ZERO);
        // No node has this set, so every release responds at once and without records.
        let probe = &SyncRequest::Part { set: SetId::default(), since: 0 };
        let relays: Vec<_> = self.peers.others().into_iter().filter(|it| it.id != to).collect();
        let pending_relays = &AtomicUsize::new(relays.len());
        // A peer that is starting rejects the first requests. Repeat them, or a relay that hangs
        // would hide the direct link until it times out.
        let direct = async {
            let last_retry = Instant::now() + RESPONSE_SLACK;
            let mut result = self.send_over(SyncRoute::Direct, to, probe, drop).await;
            while result.is_err()
                && pending_relays.load(Ordering::Relaxed) > 0
                && Instant::now() < last_retry
            {
                sleep(RELAY_DELAY / 2).await;
                result = self.send_over(SyncRoute::Direct, to, probe, drop).await;
            }
            result.map(|_| SyncRoute::Direct)
        };
        let relayed = async |route| {
            sleep(RELAY_DELAY).await;
            let result = self.send_over(route, to, probe, drop).await;
            pending_relays.fetch_sub(1, Ordering::Relaxed);
            result.map(|_| route)
        };
        let mut attempts = vec![direct.boxed()];
        attempts.extend(relays.iter().map(|it| relayed(SyncRoute::Through(it.id)).boxed()));
        let (route, _) = select_ok(attempts).await?;
        self.working.lock().insert(to, route);
        Ok(())
    }

    /// Returns whether a peer has responded, and no request to it has failed since.
    pub(super) fn is_working(&self, to: NodeId) -> bool {
        self.working.lock().contains_key(&to)
    }

    /// Returns whether the last sync request or the last handshake with a peer has succeeded.
    pub(super) fn responds(&self, to: NodeId) -> bool {
        self.is_working(to) || self.handshakes.reachable().contains(&to)
    }

    /// Discards the route to a peer, after a request failed or the peer left the cluster.
    pub(super) fn forget(&self, to: NodeId) {
        self.working.lock().remove(&to);
        self.alarms.set(AlarmKind::BrokenLink(to), None, Duration::ZERO);
    }

    fn alarm(&self, to: NodeId, relay: NodeId) -> Option<Alarm> {
        let members = self.peers.membership();
        let from = &self.peers.local.member;
        let to = members.get_node(&to)?;
        let relay = members.get_node(&relay)?;
        let condition = format!(
            "broken link: {from} cannot reach {to}, although {relay} can. Instances are relayed, \
             but the failure of another node can stop writes"
        );
        Some(Alarm::new(condition, "check the firewall rules and routes between the two nodes"))
    }

    /// Sends a request over the current route to a peer.
    pub(super) async fn send(
        &self,
        to: NodeId,
        request: &SyncRequest,
    ) -> Result<Bytes, InstanceSyncError> {
        self.download(to, request, drop).await
    }

    /// Like [`Self::send`], and calls `on_bytes` with the number of bytes that have arrived.
    pub(super) async fn download(
        &self,
        to: NodeId,
        request: &SyncRequest,
        on_bytes: impl Fn(u64),
    ) -> Result<Bytes, InstanceSyncError> {
        let route = self.working.lock().get(&to).copied();
        self.send_over(route.unwrap_or(SyncRoute::Direct), to, request, on_bytes).await
    }

    async fn send_over(
        &self,
        route: SyncRoute,
        to: NodeId,
        request: &SyncRequest,
        on_bytes: impl Fn(u64),
    ) -> Result<Bytes, InstanceSyncError> {
        let request = serde_json::to_string(request)?;
        let (next, request) = match route {
            SyncRoute::Direct => (to, request),
            SyncRoute::Through(relay) => {
                (relay, serde_json::to_string(&SyncRequest::Relay { to, request })?)
            }
        };
        self.send_directly(next, request, on_bytes).await
    }

    /// Sends an encoded request without a relay, so that a relayed request cannot loop.
    pub(super) async fn send_directly(
        &self,
        to: NodeId,
        request: String,
        on_bytes: impl Fn(u64),
    ) -> Result<Bytes, InstanceSyncError> {
        Ok(self.peers.query_instances(to, request.into(), IDLE_TIMEOUT, on_bytes).await?)
    }
}
