//! Decides how long an ephemeral instance stays registered without a connection.
//!
//! If Quorate has separated a client from its node, the client's instances stay until it has had a
//! real chance to return. An outage of the cluster does not count toward that time; [`outage`]
//! tracks it. Any other closed connection ends its instances at once, unless its SDK is known to
//! be reconnecting.

mod outage;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::naming::registry::orphans::OrphanPolicy;
use quorate_core::naming::{ChangeCause, ClientId, Instance, Registry, ServiceKey};
use tokio::time::Instant;

use self::outage::Outage;

/// Time after which the instances of a lost node are removed, unless their clients appear on
/// another node. It allows for nacos-sdk-python, which tries to register again only every 30 s and
/// skips the attempt if it has not reconnected by then.
const GRACE: Duration = Duration::from_secs(45);
/// The limit for each extension of `GRACE`: by `held_back_percent`, and while clients are returning
/// after an outage. Nacos uses the same limit.
pub(super) const MAX_GRACE: Duration = Duration::from_secs(180);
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

/// The state of the cluster, as this node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClusterState {
    /// This node reaches no majority of the voters.
    Minority,
    /// This node rejects its clients, and no other node is ready.
    Rejecting,
    /// No node is known to be ready. That starts no outage, because it is true of every election.
    Unready,
    /// A node accepts clients.
    Ready,
}

/// A client of this node whose connection has closed.
#[derive(Debug)]
struct DisconnectedClient {
    client: ClientId,
    grace: Duration,
    until: Instant,
    /// Whether Quorate caused the disconnect, so that an outage extends the deadline.
    is_separated: bool,
    /// The cause of the removal, unless the client registers again.
    cause: ChangeCause,
}

impl DisconnectedClient {
    fn attribute_to_pause(&mut self, grace_until: Option<Instant>) {
        if let Some(grace_until) = grace_until {
            self.until = self.until.max(grace_until);
            self.is_separated = true;
        }
    }
}

/// A period during which this process was paused.
#[derive(Debug, Clone, Copy)]
struct ProcessPause {
    /// The end of the grace period of the clients that disconnected because of the pause.
    grace_until: Instant,
    /// The time at which the process was found running again.
    ended: Instant,
}

/// The grace periods of this node's disconnected clients, and of the instances of lost nodes.
pub(crate) struct InstanceGrace {
    registry: Arc<Registry>,
    orphan_policy: OrphanPolicy,
    /// Lock order: before `disconnected`.
    outage: Mutex<Outage>,
    /// Lock order: before the registry.
    disconnected: Mutex<BTreeMap<ServiceKey, Vec<DisconnectedClient>>>,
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
        is_current: bool,
    ) {
        let now = Instant::now();
        let grace = how.grace();
        let is_separated = how == Disconnect::Moved;
        let client = client.clone();
        let mut waiting =
            DisconnectedClient { client, grace, until: now + grace, is_separated, cause };
        waiting.attribute_to_pause(self.pause_grace_until(now));
        if is_current && waiting.until <= now {
            self.registry.remove(service, &waiting.client, None, Some(cause), now);
        } else {
            self.disconnected.lock().entry(service.clone()).or_default().push(waiting);
        }
    }

    /// Records that this process was paused from `paused_at` until `now`.
    pub(super) fn resume(&self, paused_at: Instant, now: Instant, has_majority_run: bool) {
        // A running majority has counted the grace period from the start of the pause.
        let since = if has_majority_run { paused_at } else { now };
        *self.last_pause.lock() = Some(ProcessPause { grace_until: since + GRACE, ended: now });
        if !has_majority_run {
            self.begin_outage();
        }
    }

    /// Returns the end of the grace period of a client that disconnects now, if a pause of this
    /// process may be the cause.
    pub(super) fn pause_grace_until(&self, now: Instant) -> Option<Instant> {
        let pause = (*self.last_pause.lock())?;
        (now < pause.grace_until.min(pause.ended + POST_PAUSE_WINDOW)).then_some(pause.grace_until)
    }

    /// Records that clients have had no node to register with.
    pub(super) fn begin_outage(&self) {
        *self.outage.lock() = Outage::Ongoing;
    }

    /// Returns the time since the end of an outage, or zero during it, if it still keeps instances.
    pub(super) fn outage_age(&self, now: Instant) -> Option<Duration> {
        self.outage.lock().age(now)
    }

    /// Takes over a peer's [`Self::outage_age`], and the time for which that peer's heartbeats do not
    /// expire. A starting node has missed the outage, which its own start may end.
    pub(super) fn adopt(&self, outage_age: Option<Duration>, retained_for: Duration, now: Instant) {
        // A check that began a moment ago would extend even a deadline of `now`.
        if !retained_for.is_zero() {
            self.registry.retain_until(now + retained_for.min(GRACE));
        }
        if let Some(age) = outage_age {
            self.outage.lock().adopt(age, now);
        }
    }

    /// Returns whether this node would still list an instance whose node was lost this long ago.
    pub(super) fn keeps_orphan(&self, orphaned_for: Duration, now: Instant) -> bool {
        orphaned_for < MAX_GRACE
            || self.outage_age(now).is_some()
            || !self.registry.retained_for(now).is_zero()
    }

    /// Returns the number of instances that are kept beyond the grace period although their node is
    /// unreachable, because removing them would take away too large a share of their service.
    pub(crate) fn held_back(&self) -> usize {
        self.held_back.load(Ordering::Relaxed)
    }

    /// Removes the instances whose time is up. Call it about once per second.
    pub(super) fn expire(&self, cluster: ClusterState, now: Instant) {
        let registry = &self.registry;
        let is_minority = cluster == ClusterState::Minority;
        let mut outage = self.outage.lock();
        outage.update(cluster, now, registry, |service| self.separated_clients(service));
        let is_ongoing = outage.is_ongoing();
        let is_holding = outage.age(now).is_some();
        drop(outage);
        registry.set_minority(is_minority);
        // A minority cannot tell a dead HTTP client from one whose heartbeats reach other nodes.
        if is_minority || is_ongoing && !registry.retained_for(now).is_zero() {
            registry.retain_until(now + GRACE);
        }
        registry.expire_instances(now);
        let held_back =
            if is_holding { 0 } else { registry.sweep_orphans(now, &self.orphan_policy) };
        self.held_back.store(held_back, Ordering::Relaxed);

        let pause_grace_until = self.pause_grace_until(now);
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
                    it.until = it.until.min(now + RESYNC_GRACE);
                    let is_kept = replaced.contains(&it.client) && now < it.until;
                    if !is_kept {
                        registry.remove(service, &it.client, None, None, now);
                    }
                    return is_kept;
                }
                it.attribute_to_pause(pause_grace_until);
                if it.is_separated && is_ongoing {
                    it.until = it.until.max(now + it.grace);
                }
                let is_kept = now < it.until || it.is_separated && is_holding;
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
