//! Decides whether this node's instance lists are complete enough to serve.
//!
//! A node that starts, or has been isolated, waits once for each peer's instances. The wait for a peer
//! has no time limit while its transfer advances. A peer that fails or returns later starts no wait,
//! so it cannot interrupt this node's clients.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::naming::registry::node_records::SetId;
use tokio::sync::watch;

use crate::types::NodeId;

/// Time without a sign of life after which a peer counts as silent, and for which a node with a leader
/// waits for a silent peer. It is longer than the interval of the handshakes.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time without progress after which the wait for a responding peer ends. It covers one request that
/// times out, and a starting peer's own wait for a silent third node.
const PROGRESS_TIMEOUT: Duration = SILENCE_TIMEOUT.saturating_mul(2);
/// Time after its start at which a node without a leader serves its cached instances.
const CACHE_FALLBACK_DELAY: Duration = Duration::from_secs(10);

/// The instances that a peer has delivered since it was last unreachable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    Incomplete,
    /// All that the peer has. It is starting, and has yet to load its cache file, which is newer than
    /// this node's if this node stopped first.
    WithoutCache,
    Complete,
}

/// One record set that a peer sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SetTransfer {
    /// The peer's own set.
    Own(SetId),
    /// The peer's copy of another set, before or after the peer has loaded its cache file.
    Copy { set: SetId, has_cache: bool },
}

/// The point that a transfer has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TransferPosition {
    /// The version after which the requested delta starts.
    pub(super) since: u64,
    /// The bytes of that delta that have arrived.
    pub(super) bytes: u64,
}

/// The state of this node at one check.
#[derive(Debug)]
pub(super) struct WaitSample {
    /// The time since the previous check.
    pub(super) elapsed: Duration,
    /// The other members, and whether each one responds.
    pub(super) peers: BTreeMap<NodeId, bool>,
    /// Whether the membership contains this node. It is empty just after the start.
    pub(super) is_member: bool,
    /// Whether this node knows a leader and has caught up.
    pub(super) is_ready: bool,
    /// Whether this node has caught up once, or has fallen back to its last state.
    pub(super) has_caught_up: bool,
    /// Whether another node is ready and waits for no instances.
    pub(super) has_ready_peer: bool,
}

/// The results of the wait.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct WaitStatus {
    /// Whether this node has loaded its cache file.
    pub(crate) is_settled: bool,
    /// Whether this node has served instances since its start, if only those of its cache file.
    pub(crate) has_served: bool,
    /// Whether the wait after the start has ended for all peers.
    pub(crate) has_synced: bool,
    /// Whether this node waits for no peer now.
    pub(crate) is_idle: bool,
    /// Whether this node serves instance lists now.
    pub(crate) has_lists: bool,
    /// Whether clients have no other node, so that this one is ready although it waits.
    pub(crate) is_needed: bool,
}

/// An unfinished wait for one peer.
#[derive(Debug, Default)]
struct PeerWait {
    /// The time for which the peer has responded since the last progress.
    stalled_for: Duration,
    /// The furthest position of each transfer. A retry makes progress only beyond it.
    furthest: BTreeMap<SetTransfer, TransferPosition>,
    /// Whether the peer's own set has been complete once.
    has_own_set: bool,
    /// Whether the peer has nothing more to send until it has loaded its cache file.
    awaits_cache: bool,
    /// Whether the sync of the peer's own set has started over.
    has_started_over: bool,
}

impl PeerWait {
    fn advance(&mut self, transfer: SetTransfer, position: TransferPosition) {
        let mut furthest = self.furthest.get(&transfer).copied();
        if let SetTransfer::Own(_) = transfer {
            // Later changes, or the new set of a peer in a crash loop, are not what this node waits for.
            if self.has_own_set {
                return;
            }
            // An outdated copy needs a full sync after its changes. That is no retry the first time.
            let starts_over = position.since == 0 && furthest.is_some_and(|it| it.since > 0);
            if starts_over && !self.has_started_over {
                self.has_started_over = true;
                furthest = None;
            }
        }
        if Some(position) > furthest {
            self.furthest.insert(transfer, position);
            self.stalled_for = Duration::ZERO;
            self.awaits_cache = false;
        }
    }
}

#[derive(Debug)]
struct PeerTransfers {
    delivery: Delivery,
    silent_for: Duration,
    wait: Option<PeerWait>,
    /// Whether the wait has ended although the peer responds and has not delivered.
    is_stalled: bool,
}

impl PeerTransfers {
    fn new(is_awaited: bool) -> Self {
        Self {
            delivery: Delivery::Incomplete,
            silent_for: SILENCE_TIMEOUT,
            wait: is_awaited.then(PeerWait::default),
            is_stalled: false,
        }
    }

    fn responds(&self) -> bool {
        self.silent_for < SILENCE_TIMEOUT
    }

    /// Returns whether this node waits for instances that the peer is known to have.
    fn is_sending(&self) -> bool {
        self.responds() && self.wait.as_ref().is_some_and(|wait| !wait.awaits_cache)
    }

    /// Ends a wait that makes no progress. The wait for a silent or starting peer counts only while
    /// this node has a leader, because the peers may start much later than this node.
    fn check(&mut self, responds: bool, elapsed: Duration, ready_for: Duration) {
        self.silent_for = if responds { Duration::ZERO } else { self.silent_for + elapsed };
        let responds = self.responds();
        self.is_stalled &= responds;
        let is_sending = self.is_sending();
        let Some(wait) = &mut self.wait else { return };
        let has_ended = if responds {
            wait.stalled_for += elapsed;
            wait.stalled_for >= PROGRESS_TIMEOUT && (is_sending || ready_for >= PROGRESS_TIMEOUT)
        } else {
            ready_for >= SILENCE_TIMEOUT
        };
        if has_ended {
            self.wait = None;
            self.is_stalled = is_sending;
        }
    }
}

#[derive(Debug, Default)]
struct WaitState {
    peers: BTreeMap<NodeId, PeerTransfers>,
    is_member: bool,
    uptime: Duration,
    /// The time for which this node has been ready, and for which it has been the only ready one.
    ready_for: Duration,
    alone_for: Duration,
    status: WaitStatus,
}

impl WaitState {
    fn is_receiving(&self) -> bool {
        self.peers.values().any(PeerTransfers::is_sending)
    }

    fn may_fall_back(&self) -> bool {
        self.uptime >= CACHE_FALLBACK_DELAY && !self.is_receiving()
    }

    fn update_status(&mut self) {
        let is_receiving = self.is_receiving();
        let has_waits = self.peers.values().any(|peer| peer.wait.is_some());
        let status = &mut self.status;
        status.has_synced |= status.is_settled && self.is_member && !has_waits;
        status.has_served |= status.has_synced;
        status.is_idle = status.has_synced && !has_waits;
        status.has_lists = status.has_served && !is_receiving;
        // The peers become ready with the same election, but their handshakes report that later.
        status.is_needed = !status.is_idle && self.alone_for >= SILENCE_TIMEOUT;
    }
}

/// This node's wait for the instances of its peers.
#[derive(Debug, Default)]
pub(crate) struct InstanceWait {
    state: Mutex<WaitState>,
    status: watch::Sender<WaitStatus>,
}

impl InstanceWait {
    /// Returns the current results. Cheap enough for every request.
    pub(crate) fn status(&self) -> WaitStatus {
        *self.status.borrow()
    }

    /// Waits until this node serves instance lists.
    pub(crate) async fn until_served(&self) {
        drop(self.status.subscribe().wait_for(|status| status.has_lists).await);
    }

    fn update<T>(&self, change: impl FnOnce(&mut WaitState) -> T) -> T {
        let mut state = self.state.lock();
        let was_receiving = state.is_receiving();
        let result = change(&mut state);
        state.update_status();
        match (was_receiving, state.is_receiving()) {
            (false, true) => {
                tracing::info!("withholding instance lists during a transfer from peers")
            }
            (true, false) => tracing::info!("instance transfer from peers ended"),
            (false, false) | (true, true) => {}
        }
        self.status.send_if_modified(|it| std::mem::replace(it, state.status) != state.status);
        result
    }

    fn update_peer(&self, id: NodeId, change: impl FnOnce(&mut PeerTransfers)) {
        self.update(|state| {
            let is_starting = !state.status.has_synced;
            change(state.peers.entry(id).or_insert_with(|| PeerTransfers::new(is_starting)));
        });
    }

    /// Advances the timeouts. Returns whether the cache file is due, which it is once every peer has
    /// delivered its own set or has been given up.
    pub(super) fn check(&self, sample: &WaitSample) -> bool {
        let WaitSample { elapsed, is_ready, .. } = *sample;
        let add_if = |holds: bool, time| if holds { time + elapsed } else { Duration::ZERO };
        self.update(|state| {
            state.is_member = sample.is_member;
            state.uptime += elapsed;
            state.ready_for = add_if(is_ready, state.ready_for);
            state.alone_for = add_if(is_ready && !sample.has_ready_peer, state.alone_for);
            state.peers.retain(|id, _| sample.peers.contains_key(id));
            let is_starting = !state.status.has_synced;
            for (id, responds) in &sample.peers {
                let peer =
                    state.peers.entry(*id).or_insert_with(|| PeerTransfers::new(is_starting));
                peer.check(*responds, elapsed, state.ready_for);
            }
            let serves_last_state = sample.has_caught_up && !is_ready;
            state.status.has_served |=
                state.status.is_settled && serves_last_state && state.may_fall_back();
            let mut waits = state.peers.values().filter_map(|peer| peer.wait.as_ref());
            let has_tried_all = state.is_member && waits.all(|wait| wait.has_own_set);
            !state.status.is_settled && (has_tried_all || state.may_fall_back())
        })
    }

    /// Records that this node has loaded its cache file.
    pub(super) fn mark_settled(&self) {
        self.update(|state| state.status.is_settled = true);
    }

    /// Begins a wait for each silent peer. Call it repeatedly while this node is isolated. This node
    /// serves its lists until one of those peers responds.
    pub(crate) fn record_isolation(&self) {
        self.update(|state| {
            state.ready_for = Duration::ZERO;
            for peer in state.peers.values_mut() {
                if !peer.responds() && peer.delivery != Delivery::Complete {
                    peer.wait = Some(PeerWait::default());
                }
            }
        });
    }

    /// Records that bytes of a delta have arrived.
    pub(super) fn record_bytes(
        &self,
        id: NodeId,
        transfer: SetTransfer,
        position: TransferPosition,
    ) {
        self.update_peer(id, |peer| {
            peer.silent_for = Duration::ZERO;
            if let Some(wait) = &mut peer.wait {
                wait.advance(transfer, position);
            }
        });
    }

    /// Records what a peer has delivered.
    pub(super) fn record_delivery(&self, id: NodeId, delivery: Delivery) {
        self.update_peer(id, |peer| {
            peer.delivery = delivery;
            peer.is_stalled &= delivery == Delivery::Incomplete;
            match (delivery, &mut peer.wait) {
                (Delivery::Complete, wait) => *wait = None,
                (Delivery::WithoutCache, Some(wait)) => {
                    wait.has_own_set = true;
                    wait.awaits_cache = true;
                }
                (Delivery::WithoutCache, None) | (Delivery::Incomplete, _) => {}
            }
        });
    }

    /// Returns whether this node waits for a peer.
    pub(super) fn is_waiting_for(&self, id: NodeId) -> bool {
        self.state.lock().peers.get(&id).is_some_and(|peer| peer.wait.is_some())
    }

    /// Returns whether the wait for a peer has ended, although it responds and has not delivered.
    pub(super) fn is_stalled(&self, id: NodeId) -> bool {
        self.state.lock().peers.get(&id).is_some_and(|peer| peer.is_stalled)
    }
}
