//! The timeline of each service. A node records the changes that it makes itself, and a query
//! merges the events of all nodes (docs/decisions/service-timeline.md).
//!
//! - [`event`]: an event. [`history`], [`file`]: this node's events in memory and on disk.
//! - [`receipts`]: the config changes that a client received before its instance failed.
//! - [`query`]: the merged timeline of one service, without the refuted [`unconfirmed`] events.

pub mod event;
mod file;
mod history;
pub mod query;
mod receipts;
mod unconfirmed;

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, Once};
use quorate_core::naming::change::JournalEntry;
use quorate_core::naming::registry::journal::{InstanceJournal, Suspicion};
use quorate_core::naming::{ChangeCause, ChangeEffect, ServiceKey};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use self::event::{ServiceEvent, ServiceEventKind};
use self::file::TimelineFile;
use self::history::{EventHistory, NodeEvents};
use self::receipts::ReceiptQueue;
use super::state::Naming;
use super::unhealthy_cause::UnhealthyCause;
use super::verdict::{LOSS_WINDOW_MS, Turnover};
use crate::domain::clients::model::registrants::HttpRegistrants;
use crate::domain::service_records;
use crate::platform::{blocking, clock};

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::naming::timeline";
/// Maximum time for which a change stays in the registry's journal, where a crash loses it.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum pause per recorded event, so that queries cannot lift the journal's rate limit.
const PAUSE_PER_EVENT: Duration = Duration::from_millis(1);
/// Time for which a query waits for the latest changes to be recorded.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout for a peer query that flushes the timeline.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Time between two journals that shows a process pause. For as long afterward, the node may not
/// know where its clients have moved.
const PROCESS_PAUSE: Duration = Duration::from_secs(10);
/// Maximum number of removals that are logged per `LOG_INTERVAL`.
const MAX_LOGGED_REMOVALS: u64 = 100;
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const MAX_OPERATOR_REQUESTS: usize = 256;
/// Time within which the requests of two operators cannot be told apart.
const CONCURRENT_MS: u64 = 1000;

/// This node's part of the timelines.
pub(crate) struct ServiceTimeline {
    naming: Arc<Naming>,
    pub(crate) registrants: HttpRegistrants,
    history: Mutex<EventHistory>,
    /// The service, time and user of the latest requests by operators, newest first.
    operators: Mutex<VecDeque<(ServiceKey, u64, String)>>,
    loaded: Once,
    flush_requested: Notify,
    /// The services whose receipts a query awaits. Each round of recording empties it.
    awaited: Mutex<HashSet<ServiceKey>>,
    /// The time up to which changes are in the history.
    recorded_until: watch::Sender<Option<Instant>>,
}

impl ServiceTimeline {
    pub(crate) fn new(naming: Arc<Naming>) -> Self {
        Self {
            naming,
            registrants: HttpRegistrants::default(),
            history: Mutex::default(),
            operators: Mutex::default(),
            loaded: Once::new(),
            flush_requested: Notify::new(),
            awaited: Mutex::default(),
            recorded_until: watch::Sender::new(None),
        }
    }

    /// Waits until the earlier changes are recorded and saved, or until the timeout. The receipts
    /// of `services` are recorded too, and during a shutdown those of all services.
    pub(crate) async fn flush(&self, services: &[ServiceKey]) {
        self.awaited.lock().extend(services.iter().cloned());
        let now = Some(Instant::now());
        let mut recorded = self.recorded_until.subscribe();
        self.flush_requested.notify_one();
        drop(timeout(FLUSH_TIMEOUT, recorded.wait_for(|until| *until >= now)).await);
    }

    /// Returns this node's events of a service.
    pub(crate) fn local_events(&self, service: &ServiceKey) -> NodeEvents {
        self.history.lock().events(service)
    }

    /// Returns this node's last event that changed an instance of the service or deleted it.
    pub(crate) fn last_change(&self, service: &ServiceKey) -> Option<ServiceEvent> {
        self.history.lock().last_change(service)
    }

    pub(super) fn last_receipt(&self, service: &ServiceKey) -> Option<ServiceEvent> {
        self.history.lock().last_receipt(service)
    }

    /// Returns the recent turnover of the services in some namespaces, or in all.
    pub(crate) fn local_turnover(
        &self,
        namespaces: Option<&BTreeSet<String>>,
    ) -> BTreeMap<ServiceKey, Vec<(u64, Turnover)>> {
        let since_ms = clock::unix_ms().saturating_sub(LOSS_WINDOW_MS);
        self.history.lock().turnover(since_ms, namespaces)
    }

    /// Notes the user who is about to change a service's instances. The journal has no users.
    pub(crate) fn note_operator(&self, service: &ServiceKey, user: String) {
        let mut operators = self.operators.lock();
        operators.push_front((service.clone(), clock::unix_ms(), user));
        operators.truncate(MAX_OPERATOR_REQUESTS);
    }

    fn operator(&self, service: &ServiceKey, entry: &JournalEntry) -> Option<String> {
        let operators = (entry.cause == ChangeCause::Operator).then(|| self.operators.lock())?;
        let earlier = operators.iter().filter(|it| it.0 == *service && it.1 <= entry.time_ms);
        let (_, time_ms, user) = earlier.clone().next()?;
        let mut concurrent = earlier.take_while(|it| it.1 + CONCURRENT_MS > *time_ms);
        (!user.is_empty() && concurrent.all(|it| it.2 == *user)).then(|| user.clone())
    }

    /// Drops a deleted service from this node's lists. The event keeps its last removal from being
    /// taken for an outage, also after a restart.
    pub(crate) async fn record_deletion(&self, service: &ServiceKey) {
        let event = ServiceEvent::new(ServiceEventKind::Deleted, clock::unix_ms());
        self.history.lock().push(service.clone(), event);
        let registry = self.naming.node.naming();
        registry.remove_service(service);
        self.naming.deleted_services.lock().insert(service.clone());
        self.naming.set_pending_outage(service, None);
        // The next check stops tracking the service.
        registry.suspect(service, Suspicion::Changed);
        self.flush(&[]).await;
    }

    /// Loads the saved events, and then records changes until it is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let directory = self.naming.settings.data_dir.clone();
        let (mut file, saved) = blocking::run(move || TimelineFile::open(&directory)).await;
        let registry = self.naming.node.naming();
        // The process may have stopped between a removal and the announcement of its outage.
        saved.services_with_incidents().for_each(|it| registry.suspect(it, Suspicion::Changed));
        // After a restart of this task, the history already has the saved events.
        self.loaded.call_once_force(|_| self.history.lock().prepend(saved));
        let mut log = RemovalLog { since: Instant::now(), removals: 0 };
        let mut receipts = ReceiptQueue::default();
        let mut previous = Instant::now();
        let mut resumed = None::<Instant>;
        loop {
            let started = Instant::now();
            // Taken before the journal, which then has every change that those queries wait for.
            let awaited = std::mem::take(&mut *self.awaited.lock());
            let journal = registry.take_journal();
            if std::mem::replace(&mut previous, started).elapsed() > PROCESS_PAUSE {
                resumed = Some(Instant::now());
            }
            let was_paused = resumed.is_some_and(|it| it.elapsed() < PROCESS_PAUSE);
            let count = self.record(journal, was_paused, &awaited, &mut receipts, &mut log).await;
            log.report_suppressed();
            file.save(&self.history).await;
            self.recorded_until.send_replace(Some(started));
            let pause = SAVE_INTERVAL.min(PAUSE_PER_EVENT * count);
            sleep(pause).await;
            let requested = self.flush_requested.notified();
            timeout(SAVE_INTERVAL - pause, requested).await.unwrap_or_default();
        }
    }

    /// Adds a journal to the history, and returns the number of its entries.
    async fn record(
        &self,
        journal: InstanceJournal,
        was_paused: bool,
        awaited: &HashSet<ServiceKey>,
        queue: &mut ReceiptQueue,
        log: &mut RemovalLog,
    ) -> u32 {
        let now_ms = clock::unix_ms();
        let mut count = 0;
        let mut dropped = journal.dropped;
        let mut events = Vec::new();
        let mut incidents = Vec::new();
        for (service, changes) in journal.services {
            for mut entry in changes.entries {
                count += 1;
                self.record_heartbeats(&service, &mut entry);
                incidents.extend(receipts::incident(&service, &entry));
                let check = self.failed_check(&service, &entry);
                let user = self.operator(&service, &entry);
                events.push((
                    service.clone(),
                    ServiceEvent { check, user, ..ServiceEvent::from(entry) },
                ));
            }
            if changes.dropped > 0 {
                dropped += changes.dropped;
                let event = ServiceEvent::new(ServiceEventKind::Dropped, now_ms);
                events.push((service, ServiceEvent { count: Some(changes.dropped), ..event }));
            }
        }
        self.naming.metrics.events.timeline_dropped.inc_by(dropped);
        let is_awaited = |it: &ServiceKey| self.naming.is_stopping() || awaited.contains(it);
        let received = queue.find(&self.naming.node, incidents, is_awaited).await;
        let is_out_of_touch = was_paused || received.is_isolated;
        events.splice(..0, received.events);
        for (service, event) in &mut events {
            event.is_unconfirmed = is_out_of_touch && unconfirmed::may_be_move(event);
            log.record(service, event);
        }
        let mut history = self.history.lock();
        for (service, event) in events {
            history.push(service, event);
        }
        if journal.dropped > 0 {
            history.mark_dropped(now_ms);
        }
        count
    }

    /// Records that an instance's heartbeats have expired or resumed. If its credential was revoked,
    /// that becomes the cause of the expiry.
    fn record_heartbeats(&self, service: &ServiceKey, entry: &mut JournalEntry) {
        if !matches!(entry.cause, ChangeCause::HeartbeatExpired | ChangeCause::HeartbeatResumed) {
            return;
        }
        let address = (&*entry.address.ip, entry.address.port);
        if entry.cause == ChangeCause::HeartbeatExpired
            && self.registrants.is_revoked(&self.naming.node, service, address)
        {
            entry.cause = ChangeCause::PermissionRevoked;
        }
        self.registrants.record(service, address, entry.cause, None);
    }

    fn failed_check(&self, service: &ServiceKey, entry: &JournalEntry) -> Option<UnhealthyCause> {
        if (entry.effect, entry.cause) != (ChangeEffect::Unhealthy, ChangeCause::HealthCheck) {
            return None;
        }
        let key = service_records::instance_key(service, &entry.address.ip, entry.address.port);
        self.naming.health_checks.lock().last_failure(&key).map(UnhealthyCause::from_check)
    }
}

/// The rate limit of the log lines about removals.
struct RemovalLog {
    since: Instant,
    removals: u64,
}

impl RemovalLog {
    fn record(&mut self, service: &ServiceKey, event: &ServiceEvent) {
        if event.kind != ServiceEventKind::Instance(ChangeEffect::Removed) {
            return;
        }
        self.removals += 1;
        if self.removals <= MAX_LOGGED_REMOVALS {
            let ip = event.ip.as_deref();
            let port = event.port;
            let cause = event.cause.map(|it| it.to_string());
            let unconfirmed = event.is_unconfirmed.then_some(true);
            tracing::info!(
                target: LOG_TARGET, %service, ip, port, cause, unconfirmed, "instance removed"
            );
        }
    }

    fn report_suppressed(&mut self) {
        if self.since.elapsed() < LOG_INTERVAL {
            return;
        }
        let count = self.removals.saturating_sub(MAX_LOGGED_REMOVALS);
        if count > 0 {
            tracing::info!(target: LOG_TARGET, count, "further instance removals were not logged");
        }
        *self = Self { since: Instant::now(), removals: 0 };
    }
}
