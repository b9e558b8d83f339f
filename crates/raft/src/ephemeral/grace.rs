//! Decides how long an ephemeral instance stays registered while its client is silent.
//!
//! If Quorate has separated a client from its node, the client's instances stay until it has had a
//! real chance to return. [`outage`] tracks the outages of the cluster, and [`silence`] decides how much
//! of a client's silence counts. Any other closed connection ends its instances at once, unless its
//! SDK is known to be reconnecting.

mod outage;
mod silence;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::naming::registry::node_records::SetId;
use quorate_core::naming::registry::orphans::OrphanPolicy;
use quorate_core::naming::registry::silence::SilenceRule as _;
use quorate_core::naming::{ChangeCause, ClientId, Instance, Registry, ServiceKey};
use tokio::time::Instant;

pub(crate) use self::outage::ClusterState;
use self::outage::{GRACE, MAX_GRACE, OutagePhase, OutageTracker};
use self::silence::FaultHistory;
pub(super) use self::silence::{HangingMember, MAX_HANG};
use crate::types::NodeId;

/// Time for a client that moves to another node. The Python SDK misses one of its turns if it is
/// reconnecting at that moment.
const MOVE_GRACE: Duration = Duration::from_secs(65);
/// Time for a client that was forced to reconnect and authenticate.
const REAUTHENTICATION_GRACE: Duration = Duration::from_secs(15);
/// Time for every node to learn where a client has registered, after an isolation ends or while the
/// sync switches to a relay.
const RESYNC_GRACE: Duration = Duration::from_secs(5);
/// For this long after a process pause, a disconnect is attributed to the pause, because clients
/// are still abandoning the requests that stalled during it.
const POST_PAUSE_WINDOW: Duration = Duration::from_secs(5);

/// The way in which the connection of a registered client ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disconnect {
    /// The client closed it, was silent, or had a revoked credential.
    Closed,
    /// This node sent the client away, or rejected its requests.
    Moved,
    /// This node closed it, so that the client authenticates again.
    Reauthentication,
    /// The Go SDK closed a new connection, and is probably opening another.
    GoReconnect,
    /// The same for the Java SDK.
    JavaReconnect,
}

impl Disconnect {
    const fn grace(self) -> Duration {
        match self {
            Self::Closed => Duration::ZERO,
            Self::Moved => MOVE_GRACE,
            Self::Reauthentication => REAUTHENTICATION_GRACE,
            // The Go SDK registers as soon as it connects, and the Java SDK from a task that runs
            // every 3 s. The registration must then reach all nodes.
            Self::GoReconnect => Duration::from_secs(1),
            Self::JavaReconnect => Duration::from_secs(4),
        }
    }
}

/// A client of this node whose connection has closed.
#[derive(Debug)]
struct DisconnectedClient {
    client: ClientId,
    /// The start and the length of its grace period.
    since: Instant,
    grace: Duration,
    /// Whether Quorate caused the disconnect, so that an outage extends the grace period.
    is_separated: bool,
    /// The time at which a newer registration of its instances was found.
    superseded_at: Option<Instant>,
    /// The cause of the removal, unless the client registers again.
    cause: ChangeCause,
}

impl DisconnectedClient {
    /// Takes a pause of this process as the cause of the disconnect, unless another one is known.
    fn attribute_to(&mut self, pause: Option<ProcessPause>) {
        if let Some(pause) = pause.filter(|_| !self.is_separated) {
            self.is_separated = true;
            if pause.grace_start + GRACE > self.since + self.grace {
                self.since = pause.grace_start;
                self.grace = GRACE;
            }
        }
    }

    fn has_expired(&self, faults: &FaultHistory, now: Instant) -> bool {
        if self.is_separated {
            faults.has_expired(self.since, self.grace, now)
        } else {
            now >= self.since + self.grace
        }
    }
}

/// A period during which this process was paused.
#[derive(Debug, Clone, Copy)]
struct ProcessPause {
    /// The start of the grace period of the clients that disconnected because of the pause.
    grace_start: Instant,
    /// The time at which the process was found running again.
    ended: Instant,
    has_begun_outage: bool,
}

/// The grace periods of this node's silent clients, and of the instances of lost nodes.
pub(crate) struct InstanceGrace {
    registry: Arc<Registry>,
    orphan_policy: OrphanPolicy,
    /// Lock order: before `disconnected`.
    outage: Mutex<OutageTracker>,
    /// Lock order: before the registry.
    disconnected: Mutex<BTreeMap<ServiceKey, Vec<DisconnectedClient>>>,
    faults: Mutex<FaultHistory>,
    /// See [`Self::current_at`].
    current_at: Mutex<Option<Instant>>,
    last_pause: Mutex<Option<ProcessPause>>,
    held_back: AtomicUsize,
}

impl InstanceGrace {
    /// `protect_percent` is the setting `held_back_percent`.
    pub(super) fn new(registry: Arc<Registry>, protect_percent: usize) -> Self {
        Self {
            registry,
            orphan_policy: OrphanPolicy { grace: GRACE, protect_percent, max_retention: MAX_GRACE },
            outage: Mutex::default(),
            disconnected: Mutex::default(),
            faults: Mutex::new(FaultHistory::new(Instant::now())),
            current_at: Mutex::default(),
            last_pause: Mutex::default(),
            held_back: AtomicUsize::new(0),
        }
    }

    /// Removes a disconnected client's instances of a service, now or after a grace period.
    /// `is_current` is false if this process has been paused and has not called
    /// [`Self::resume`] yet.
    pub(crate) fn disconnect(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        how: Disconnect,
        cause: ChangeCause,
        last_request: Instant,
        is_current: bool,
    ) {
        let now = Instant::now();
        let mut waiting = DisconnectedClient {
            client: client.clone(),
            since: now,
            grace: how.grace(),
            is_separated: how == Disconnect::Moved,
            superseded_at: None,
            cause,
        };
        waiting
            .attribute_to(self.recent_pause(now).or_else(|| self.pause_after(last_request, now)));
        if is_current && !waiting.is_separated && waiting.grace.is_zero() {
            self.registry.remove(service, &waiting.client, None, Some(cause), now);
        } else {
            self.disconnected.lock().entry(service.clone()).or_default().push(waiting);
        }
    }

    /// Records that this process was paused from `paused_at` until `now`.
    pub(super) fn resume(&self, paused_at: Instant, now: Instant, has_majority_run: bool) {
        // A running majority has counted the grace period from the start of the pause.
        let grace_start = if has_majority_run { paused_at } else { now };
        *self.last_pause.lock() =
            Some(ProcessPause { grace_start, ended: now, has_begun_outage: !has_majority_run });
        self.add_hang(HangingMember::Any, paused_at..now);
        if !has_majority_run {
            self.begin_outage(now);
        }
    }

    /// Returns the pause of this process that may be the cause if a client disconnects now.
    fn recent_pause(&self, now: Instant) -> Option<ProcessPause> {
        let pause = *self.last_pause.lock();
        pause.filter(|it| now < (it.grace_start + GRACE).min(it.ended + POST_PAUSE_WINDOW))
    }

    /// Returns the pause that has begun the current outage, if a client has not used its connection
    /// since. An SDK closes a connection that it has given up only when it has another one, which
    /// behind a load balancer is after the outage.
    fn pause_after(&self, last_request: Instant, now: Instant) -> Option<ProcessPause> {
        let pause = (*self.last_pause.lock())?;
        let is_unused = pause.has_begun_outage && last_request < pause.ended + POST_PAUSE_WINDOW;
        (is_unused && self.outage_age(now).is_some()).then_some(pause)
    }

    /// Returns whether a pause of this process may be the cause if a client disconnects now.
    pub(super) fn was_paused(&self, now: Instant) -> bool {
        self.recent_pause(now).is_some()
    }

    /// Records that a member has accepted connections without answering.
    pub(super) fn add_hang(&self, member: HangingMember, period: Range<Instant>) {
        self.faults.lock().add_hang(member, period);
    }

    /// Forgets a node that has left the cluster.
    pub(super) fn forget_member(&self, id: NodeId) {
        self.faults.lock().forget_learner(id);
    }

    /// Records that clients have had no node to register with since the last check.
    pub(super) fn begin_outage(&self, now: Instant) {
        self.outage.lock().begin();
        self.faults.lock().advance(OutagePhase::Ongoing, false, now);
    }

    /// Returns the time since the end of an outage, or zero during it, if it still keeps instances.
    pub(super) fn outage_age(&self, now: Instant) -> Option<Duration> {
        self.outage.lock().age(now)
    }

    /// Takes over a peer's [`Self::outage_age`]. A starting node has missed the outage, which its own
    /// start may end.
    pub(super) fn adopt_outage(&self, outage_age: Option<Duration>, now: Instant) {
        if let Some(age) = outage_age {
            self.outage.lock().adopt(age, now);
        }
    }

    /// Returns the time at which all nodes restarted. Orphaned instances count as no older than that.
    pub(super) fn restarted_at(&self) -> Option<Instant> {
        self.faults.lock().restarted_at
    }

    pub(super) fn set_restarted_at(&self, time: Option<Instant>) {
        self.faults.lock().restarted_at = time;
    }

    /// Returns the last time at which this node, or one whose orphans it has taken over, was part of a
    /// working cluster: one with a ready node, whose clients have returned from any outage.
    pub(super) fn current_at(&self) -> Option<Instant> {
        *self.current_at.lock()
    }

    /// Advances [`Self::current_at`] to that of another node, and returns its previous value.
    pub(super) fn adopt_current_at(&self, time: Option<Instant>) -> Option<Instant> {
        let mut current_at = self.current_at.lock();
        let previous = *current_at;
        *current_at = previous.max(time);
        previous
    }

    /// Returns whether this node has already dropped a set that was orphaned at `since`, if it had it.
    pub(super) fn has_dropped(&self, set: SetId, since: Instant, now: Instant) -> bool {
        let silence = self.faults.lock().of_orphans(set, since, now);
        self.outage_age(now).is_none()
            && silence.is_some_and(|it| it.connections.min(it.heartbeats) >= MAX_GRACE)
    }

    /// Returns the number of instances that are kept beyond the grace period although their node is
    /// unreachable, because removing them would take away too large a share of their service.
    pub(crate) fn held_back(&self) -> usize {
        self.held_back.load(Ordering::Relaxed)
    }

    /// Removes the instances whose time is up. `is_ready` is whether this node passes its readiness
    /// probe. Call it about once per second.
    pub(super) fn expire(&self, cluster: ClusterState, is_ready: bool, now: Instant) {
        let registry = &self.registry;
        let mut outage = self.outage.lock();
        outage.update(cluster, now, registry, |service| self.separated_clients(service));
        let phase = outage.phase();
        drop(outage);
        let mut faults = self.faults.lock();
        faults.advance(phase, is_ready, now);
        // Work on a copy, because a large sweep takes long.
        let history = faults.clone();
        drop(faults);
        registry.set_minority(cluster == ClusterState::Minority);
        registry.expire_instances(now, &history);
        let held_back = registry.sweep_orphans(now, &self.orphan_policy, &history);
        self.held_back.store(held_back, Ordering::Relaxed);
        self.expire_disconnected(&history, now);
        if cluster == ClusterState::Ready && phase == OutagePhase::None {
            self.adopt_current_at(Some(now));
        }
    }

    fn expire_disconnected(&self, faults: &FaultHistory, now: Instant) {
        let registry = &self.registry;
        let pause = self.recent_pause(now);
        self.disconnected.lock().retain(|service, clients| {
            let superseded = registry.superseded_clients(service);
            let mut replaced = None;
            clients.retain_mut(|it| {
                if superseded.contains(&it.client) {
                    // A third node could otherwise receive the removal before the new registration.
                    // If that registration has ended too, the old one must not keep the instance listed.
                    let replaced = replaced.get_or_insert_with(|| {
                        with_live_successor(&registry.publishers(service), &superseded)
                    });
                    let until = *it.superseded_at.get_or_insert(now) + RESYNC_GRACE;
                    let is_kept = replaced.contains(&it.client)
                        && now < until
                        && !it.has_expired(faults, now);
                    if !is_kept {
                        registry.remove(service, &it.client, None, None, now);
                    }
                    return is_kept;
                }
                it.attribute_to(pause);
                let is_kept = !it.has_expired(faults, now);
                if !is_kept {
                    registry.remove(service, &it.client, None, Some(it.cause), now);
                }
                is_kept
            });
            !clients.is_empty()
        });
    }

    fn separated_clients(&self, service: &ServiceKey) -> Vec<ClientId> {
        let disconnected = self.disconnected.lock();
        let clients = disconnected.get(service).into_iter().flatten();
        clients.filter(|it| it.is_separated).map(|it| it.client.clone()).collect()
    }
}

/// Returns the superseded clients that share an instance address with a current registration.
fn with_live_successor(
    publishers: &[(ClientId, Arc<[Instance]>)],
    superseded: &HashSet<ClientId>,
) -> BTreeSet<ClientId> {
    let current = publishers.iter().filter(|(client, _)| !superseded.contains(client));
    let addresses: BTreeSet<_> =
        current.flat_map(|(_, it)| it.iter()).map(Instance::instance_address).collect();
    let is_current = |instance: &Instance| addresses.contains(&instance.instance_address());
    publishers
        .iter()
        .filter(|(client, instances)| {
            superseded.contains(client) && instances.iter().any(is_current)
        })
        .map(|(client, _)| client.clone())
        .collect()
}
