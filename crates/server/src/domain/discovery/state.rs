//! The node's service discovery state, and the start of its background tasks: health checks, change
//! notifications and removal of stale instance overrides. [`quorate_raft::ephemeral`] synchronizes
//! ephemeral instances between nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::capacity::CapacityPool;
use quorate_core::naming::ServiceKey;
use quorate_core::time::Revision;
use quorate_core::watch::KeyFeed;
use quorate_raft::node::Node;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::health_check::schedule::Schedule;
use super::list_changes::ListChanges;
use super::outage_record::Outage;
use super::service_info::InstanceListCache;
use super::subscribe::Subscriptions;
use super::switches::{self, Switches};
use super::udp_push::shared_state::UdpPush;
use crate::domain::clients::model::unregistered_ends::UnregisteredEnds;
use crate::domain::events::invalidation::{InvalidationLog, InvalidationSubject};
use crate::domain::operation::naming_error::NamingError;
use crate::domain::service_records;
use crate::platform::address_filter::AddressFilter;
use crate::platform::cpu_stats::CpuUsage;
use crate::telemetry::metrics::Metrics;

/// The service discovery settings.
#[derive(Debug, Clone)]
pub(crate) struct NamingSettings {
    /// Time after a push during which further changes to the service are merged into one push.
    pub(crate) merge_window: Duration,
    /// The directory of the timeline's file.
    pub(crate) data_dir: PathBuf,
    /// Timeout for a write to commit.
    pub(crate) deadline: Duration,
    /// The addresses that health checks may connect to.
    pub(crate) health_check_filter: AddressFilter,
}

/// The service discovery state that all protocols share.
#[derive(Debug)]
pub(crate) struct Naming {
    pub(super) node: Node,
    pub(super) metrics: Arc<Metrics>,
    pub(crate) settings: NamingSettings,
    pub(crate) bodies: InstanceListCache,
    pub(super) list_changes: ListChanges,
    pub(crate) subscriptions: Subscriptions,
    pub(super) udp: Arc<UdpPush>,
    pub(crate) cpu: CpuUsage,
    /// Changed services, for fuzzy watchers.
    pub(crate) feed: KeyFeed<ServiceKey>,
    /// The changes after which the console's pages reload.
    pub(crate) invalidations: Arc<InvalidationLog>,
    pub(super) switches: Mutex<(Option<Revision>, Arc<Switches>)>,
    /// The health checks that this node runs.
    pub(super) health_checks: Mutex<Schedule>,
    /// The outages that this node has noticed and the leader has not announced.
    pub(super) pending_outages: Mutex<BTreeMap<ServiceKey, Outage>>,
    /// The services that were deleted since the current check for outages began.
    pub(super) deleted_services: Mutex<BTreeSet<ServiceKey>>,
    pub(super) unregistered_ends: UnregisteredEnds,
    is_stopping: AtomicBool,
    /// Signaled when a push is withheld because the instance lists are incomplete.
    pub(super) withheld_push: Notify,
}

impl Naming {
    /// Sets or removes the pending outage of a service. A deleted service gets none from the check
    /// in progress, which may have gathered its facts before the deletion.
    pub(super) fn set_pending_outage(&self, service: &ServiceKey, outage: Option<Outage>) {
        let mut pending = self.pending_outages.lock();
        match outage.filter(|_| !self.deleted_services.lock().contains(service)) {
            Some(outage) => pending.insert(service.clone(), outage),
            None => pending.remove(service),
        };
        drop(pending);
        self.invalidations.record(InvalidationSubject::Service(service.clone()));
    }

    pub(crate) fn new(
        node: Node,
        metrics: Arc<Metrics>,
        settings: NamingSettings,
        subscription_memory: Arc<CapacityPool>,
    ) -> Self {
        let invalidations = Arc::new(InvalidationLog::new(node.clone()));
        // Capture only the store. The node owns this closure, so capturing the node would form a
        // reference cycle.
        let store = Arc::clone(node.store());
        node.naming().set_override_lookup(Box::new(move |key, instance| {
            service_records::effective_metadata(&store, key, instance)
        }));
        Self {
            node,
            metrics,
            settings,
            bodies: InstanceListCache::default(),
            list_changes: ListChanges::default(),
            subscriptions: Subscriptions::new(subscription_memory),
            udp: Arc::default(),
            cpu: CpuUsage::default(),
            feed: KeyFeed::default(),
            invalidations,
            switches: Mutex::default(),
            health_checks: Mutex::default(),
            pending_outages: Mutex::default(),
            deleted_services: Mutex::default(),
            unregistered_ends: UnregisteredEnds::default(),
            is_stopping: AtomicBool::new(false),
            withheld_push: Notify::new(),
        }
    }

    /// Returns the current naming switches. Their stored record is parsed again only after it
    /// changes.
    pub(crate) fn switches(&self) -> Arc<Switches> {
        let at = self.node.store().kv_revision(&switches::SWITCHES_KEY);
        let mut cached = self.switches.lock();
        if cached.0 != at {
            *cached = (at, Arc::new(switches::read(&self.node)));
        }
        Arc::clone(&cached.1)
    }

    /// Overrides a switch on this node until the replicated switches next change.
    pub(crate) fn set_local_switch(&self, entry: &str, value: &str) -> Result<(), NamingError> {
        let mut changed = (*self.switches()).clone();
        changed.set(entry, value)?;
        self.switches.lock().1 = Arc::new(changed);
        Ok(())
    }

    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.settings.deadline
    }

    /// Returns whether a list may be pushed now. If not, all subscribers are notified again when the
    /// lists are complete.
    pub(crate) fn admits_push(&self) -> bool {
        let has_lists = self.node.has_instance_lists();
        if !has_lists {
            self.withheld_push.notify_one();
        }
        has_lists
    }

    /// Prepares for shutdown, so that closing this node's client connections does not deregister
    /// their instances. The other nodes keep those instances while the clients reconnect elsewhere.
    pub(crate) async fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.node.save_instances().await;
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }
}

/// Once a second, enables or disables instance expiry according to the naming switches, frees expired
/// instance lists and samples the naming metrics.
pub(crate) async fn run_maintenance(naming: Arc<Naming>) {
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    loop {
        ticks.tick().await;
        naming.cpu.sample();
        let node = &naming.node;
        node.naming().set_expiry_enabled(naming.switches().health_check_enabled);
        // The size of a subscribed service's last list determines its next merge window.
        let expired = naming.bodies.expired();
        for service in expired.iter().filter(|it| !naming.subscriptions.has(it)) {
            naming.bodies.remove(service);
        }
        let subscribers = naming.subscriptions.count();
        naming.metrics.sample_naming(&node.naming().counts(), subscribers, node.retained_orphans());
    }
}
