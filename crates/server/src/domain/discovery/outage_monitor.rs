//! Detects, announces and ends outages. Every node tracks them, so that a new leader continues
//! where the last one stopped. An announcement changes the outage's record and appends its event in
//! one conditional transaction, so it is made once.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_core::model::kv::{KvOp, Mutation, Precondition};
use quorate_core::naming::registry::journal::Suspicion;
use quorate_core::naming::{ChangeCause, ServiceKey};
use quorate_core::time::Revision;
use quorate_raft::node::alarms::Alarm;
use tokio::time::{Instant, sleep};

use super::activity::{self, DETECTION_MS, ServiceActivity};
use super::failed_starts::{self, FailingProgram};
use super::outage_record::{self, Outage};
use super::outages::{self, OutageCounts, has_serving_instance, is_serving};
use super::state::Naming;
use super::verdict::ServiceFacts;
use super::{services, write_kv};
use crate::domain::events::event::EventService;
use crate::domain::events::ring;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::kv;
use crate::domain::operation::turns::in_turns;
use crate::domain::service_records;
use crate::domain::service_records::Service;
use crate::platform::blocking;
use crate::platform::clock;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::naming::outage_monitor";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a service must stay down or up before that is announced. It spans two heartbeats.
const DEBOUNCE: Duration = Duration::from_secs(10);
/// Replaces `DEBOUNCE` while a node that does not respond may know that the service was shut down.
const MAX_CAUSE_WAIT: Duration = Duration::from_secs(60);
/// Maximum number of new suspects that one check examines, and of its announcements.
const MAX_PER_CHECK: usize = 300;
/// A namespace's announcements: a burst for all services of a process, and then a rate per check
/// that a webhook's receiver can follow, because other namespaces' events wait behind them.
const ANNOUNCEMENT_BURST: usize = 200;
const ANNOUNCEMENT_RATE: usize = 10;
/// The interval at which undecided services are examined again, and their maximum number.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
const MAX_UNDECIDED: usize = 1000;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// Time for which an abandoned outage is kept, because callers are briefly absent after a restart.
const ABANDONED_GRACE: Duration = Duration::from_mins(3);

struct OutageMonitor {
    naming: Arc<Naming>,
    /// The time since which each service has been down without a record (false), or serving despite
    /// its record (true).
    unannounced: BTreeMap<(ServiceKey, bool), Instant>,
    abandoned: BTreeMap<ServiceKey, Instant>,
    /// The services without a serving instance or a record, whose callers may still come or go. Each
    /// has the earliest time of a change that can be the cause.
    undecided: BTreeMap<ServiceKey, u64>,
    /// The services that are down unless a node that does not respond has recorded a clean shutdown.
    awaiting_cause: BTreeSet<ServiceKey>,
    rechecked_at: Instant,
    /// Empty unless this node is the leader.
    failing: Vec<FailingProgram>,
    /// The earliest time of the next search for `failing`.
    next_search: Instant,
    /// The part of its burst that each namespace has used.
    announced: BTreeMap<String, usize>,
}

/// Runs until it is dropped.
pub(crate) async fn run(naming: Arc<Naming>) {
    let node = naming.node.clone();
    let (unannounced, abandoned, undecided, failing, announced) = Default::default();
    let rechecked_at = Instant::now();
    let mut monitor = OutageMonitor {
        naming,
        unannounced,
        abandoned,
        undecided,
        awaiting_cause: BTreeSet::new(),
        rechecked_at,
        failing,
        next_search: rechecked_at,
        announced,
    };
    let mut was_leader = None;
    let mut expired_at = Instant::now();
    loop {
        sleep(CHECK_INTERVAL).await;
        monitor.naming.deleted_services.lock().clear();
        if !node.has_instance_lists() || !node.is_current() || node.staleness().is_some() {
            // The instance lists may be wrong, so this time does not count toward the debounce.
            monitor.unannounced.clear();
        }
        if !node.has_instance_lists() {
            continue;
        }
        let is_leader = node.is_leader();
        if was_leader.replace(is_leader) != Some(is_leader) {
            monitor.suspect_all().await;
        }
        let explained = monitor.find_failed_starts().await;
        monitor.detect().await;
        let due = monitor.debounce(&explained);
        if !is_leader {
            monitor.announced.clear();
        } else if !due.is_empty()
            && let Err(error) = monitor.announce(due).await
        {
            tracing::debug!(
                target: LOG_TARGET, %error, "cannot announce a service outage; will retry"
            );
        }
        if expired_at.elapsed() >= EXPIRY_INTERVAL {
            expired_at = Instant::now();
            monitor.expire().await;
        }
    }
}

fn delete_record(service: &ServiceKey, revision: Revision) -> KvOp {
    let key = outage_record::key(service);
    let precondition = Precondition::Written(revision);
    KvOp { key, precondition, mutation: Mutation::Delete }
}

fn limit_alarm(counts: &OutageCounts) -> Option<Alarm> {
    let names: Vec<_> = counts.full_namespaces().take(3).map(ToString::to_string).collect();
    (!names.is_empty()).then(|| Alarm {
        condition: format!(
            "too many services are down in {}. Further outages there may not be reported",
            names.join(", ")
        ),
        remedy: "start the applications, or remove retired services with `quorate service delete`"
            .to_owned(),
    })
}

impl OutageMonitor {
    /// Finds the services that are down in state that was loaded from a disk or a snapshot.
    async fn suspect_all(&self) {
        let node = self.naming.node.clone();
        let scan = blocking::run(move || {
            let all = services::all_unchecked(&node, None);
            let down = all.iter().filter(|service| !is_serving(&node, service));
            down.for_each(|service| node.naming().suspect(service, Suspicion::Changed));
        });
        scan.await;
    }

    /// Updates the failed starts at most once per recheck. Returns the services whose outages they
    /// explain, but were announced without them.
    async fn find_failed_starts(&mut self) -> Vec<ServiceKey> {
        if self.rechecked_at.elapsed() < RECHECK_INTERVAL {
            return Vec::new();
        }
        let node = &self.naming.node;
        let tracked = outages::tracked_services(&self.naming);
        if !node.is_leader() || tracked.is_empty() && self.undecided.is_empty() {
            self.failing.clear();
        } else if Instant::now() >= self.next_search
            && let Some(failing) = failed_starts::find(&self.naming, |_| true).await
        {
            self.next_search = Instant::now() + failing.pause;
            self.failing = failing.programs;
        }
        let is_newly_explained = |service: &ServiceKey| {
            self.failing_program(service).is_some()
                && outages::find(&self.naming, service).is_some_and(|it| !it.has_failed_starts)
        };
        tracked.into_iter().filter(is_newly_explained).collect()
    }

    fn failing_program(&self, key: &ServiceKey) -> Option<&FailingProgram> {
        self.failing.iter().find(|it| it.provides(key))
    }

    fn is_down(
        &self,
        service: &Service,
        activity: &ServiceActivity,
        outage: Option<Outage>,
    ) -> bool {
        let has_failed_starts = self.failing_program(&service.key).is_some();
        ServiceFacts { has_failed_starts, ..activity.facts(service, outage) }.verdict().is_some()
            && !is_serving(&self.naming.node, &service.key)
    }

    /// Returns the services to examine, each with the time at which it was seen to lose an instance.
    fn take_suspects(&mut self) -> BTreeMap<ServiceKey, Option<u64>> {
        let node = &self.naming.node;
        let mut suspects = BTreeMap::new();
        if self.rechecked_at.elapsed() >= RECHECK_INTERVAL {
            self.rechecked_at = Instant::now();
            let state = node.store().snapshot();
            let mut all = Vec::from_iter(std::mem::take(&mut self.undecided));
            all.retain(|(it, _)| {
                !has_serving_instance(node, it) && outage_record::get(&state, it).is_none()
            });
            all.sort_by_key(|(_, earliest_ms)| Reverse(*earliest_ms));
            self.undecided =
                in_turns(all, |(it, _)| it.namespace().to_owned()).take(MAX_UNDECIDED).collect();
            suspects.extend(self.undecided.keys().map(|service| (service.clone(), None)));
        }
        let new = node.naming().take_suspects(MAX_PER_CHECK).into_iter();
        suspects.extend(new.filter(|(service, _)| !has_serving_instance(node, service)));
        suspects
    }

    /// Adds a pending outage for each suspect that is down, and removes that of a stopped one.
    async fn detect(&mut self) {
        let suspects = self.take_suspects();
        let node = &self.naming.node;
        if suspects.is_empty() {
            return;
        }
        let (mut activities, silent_nodes) =
            activity::gather(node, suspects.keys().cloned().collect()).await;
        let tracked = outages::tracked_services(&self.naming);
        let now_ms = clock::unix_ms();
        let mut counts = OutageCounts::new(&tracked);
        for (service, lost_ms) in suspects {
            let Some(activity) = activities.get_mut(&service) else {
                let suspicion = lost_ms.map_or(Suspicion::Changed, |_| Suspicion::LostInstance);
                node.naming().suspect(&service, suspicion);
                continue;
            };
            let known_ms = self.undecided.remove(&service);
            let current = service_records::snapshot(node, &service);
            if activity.is_deleted(&current) {
                // After a restart, its tombstones would list the service again.
                node.naming().remove_service(&service);
                self.naming.set_pending_outage(&service, None);
                continue;
            }
            let pending = self.naming.pending_outages.lock().get(&service).copied();
            let known_ms = pending
                .filter(|it| it.cause.is_some() || known_ms.is_none())
                .map(|it| it.since_ms)
                .or(known_ms);
            let earliest_ms =
                lost_ms.map(|it| it.saturating_sub(DETECTION_MS)).or(known_ms).unwrap_or_default();
            activity.forget_before(earliest_ms);
            let is_created = current.settings.is_some();
            let is_expected = !current.instances.is_empty()
                || is_created && activity.callers() > 0
                || lost_ms.is_some()
                || activity.has_recent_removal(now_ms);
            let outage = activity.outage(now_ms);
            if !self.is_down(&current, activity, pending.filter(|it| it.cause.is_some())) {
                if pending.is_some() {
                    self.naming.set_pending_outage(&service, None);
                }
            } else if is_expected
                && !tracked.contains(&service)
                && counts.admit(&service, activity.callers())
            {
                self.naming.set_pending_outage(&service, Some(outage));
            } else if let Some(pending) = pending
                && pending.cause.is_none()
                && outage.cause.is_some()
            {
                let subscribers = pending.subscribers;
                self.naming.set_pending_outage(&service, Some(Outage { subscribers, ..outage }));
            }
            let if_shut_down = Outage { cause: Some(ChangeCause::Deregistered), ..outage };
            if silent_nodes > 0 && !self.is_down(&current, activity, Some(if_shut_down)) {
                self.awaiting_cause.insert(service.clone());
            } else {
                self.awaiting_cause.remove(&service);
            }
            if is_expected || is_created || known_ms.is_some() && silent_nodes > 0 {
                self.undecided.insert(service, earliest_ms);
            }
        }
    }

    /// Compares the tracked services with their records, and returns those to announce now.
    fn debounce(&mut self, explained: &[ServiceKey]) -> Vec<ServiceKey> {
        let node = &self.naming.node;
        let now = Instant::now();
        let before = std::mem::take(&mut self.unannounced);
        let state = node.store().snapshot();
        let mut due = Vec::new();
        let mut down = 0;
        let tracked = outages::tracked_services(&self.naming);
        node.set_capacity_alarm("outages", limit_alarm(&OutageCounts::new(&tracked)));
        self.awaiting_cause.retain(|service| tracked.contains(service));
        for service in tracked {
            let is_up = is_serving(node, &service);
            let has_record = state.kv_entry(&outage_record::key(&service)).is_some();
            let pending = self.naming.pending_outages.lock().get(&service).copied();
            down += u64::from(!is_up);
            if pending.is_some() && (is_up || has_record) {
                self.naming.set_pending_outage(&service, None);
            }
            if is_up == has_record {
                let change = (service.clone(), is_up);
                let since = before.get(&change).copied().unwrap_or(now);
                self.unannounced.insert(change, since);
                let awaits_cause = pending.is_some_and(|it| it.cause.is_none())
                    && self.awaiting_cause.contains(&service);
                let delay = if awaits_cause { MAX_CAUSE_WAIT } else { DEBOUNCE };
                if now >= since + delay {
                    due.push((pending.map(|it| Reverse((it.subscribers, it.since_ms))), service));
                }
            } else if explained.contains(&service) {
                due.push((None, service));
            }
        }
        self.naming.metrics.events.services_down.set(down);
        // Recoveries come first, and then the outages with the most callers.
        due.sort_unstable();
        self.announced.retain(|_, used| {
            *used = used.saturating_sub(ANNOUNCEMENT_RATE);
            *used > 0
        });
        let due = in_turns(due, |(_, it)| it.namespace().to_owned()).map(|(_, service)| service);
        let within_rate = |service: &ServiceKey| {
            let used = self.announced.entry(service.namespace().to_owned()).or_default();
            (*used < ANNOUNCEMENT_BURST).then(|| *used += 1).is_some()
        };
        due.filter(within_rate).take(MAX_PER_CHECK).collect()
    }

    async fn announce(&self, due: Vec<ServiceKey>) -> Result<(), OperationError> {
        let node = &self.naming.node;
        node.read_barrier(self.naming.deadline()).await.map_err(OperationError::Read)?;
        node.catch_up_with_instances().await;
        let (activities, _) = activity::gather(node, due.clone()).await;
        // Concurrent writes share their fsyncs.
        let writes = due.iter().filter_map(|it| Some(self.announce_one(it, activities.get(it)?)));
        join_all(writes).await.into_iter().collect()
    }

    async fn announce_one(
        &self,
        service: &ServiceKey,
        activity: &ServiceActivity,
    ) -> Result<(), OperationError> {
        let Some((write, event)) = self.announcement(service, activity) else { return Ok(()) };
        let is_down = event.recovered_ms.is_none();
        let subscribers = event.subscribers;
        let failing = self.failing_program(service).filter(|_| is_down);
        let change = failing.map(|it| (&it.key, it.change.summary()));
        let writes = vec![write, ring::append_service(event, change)];
        write_kv(&self.naming.node, service, writes, self.naming.deadline()).await?;
        if is_down {
            tracing::warn!(target: LOG_TARGET, %service, subscribers, "service down");
        } else {
            tracing::info!(target: LOG_TARGET, %service, "service recovered");
        }
        Ok(())
    }

    /// Returns the write and the event for a debounced change, unless the service has changed again.
    fn announcement(
        &self,
        service: &ServiceKey,
        activity: &ServiceActivity,
    ) -> Option<(KvOp, EventService)> {
        let node = &self.naming.node;
        let record = outage_record::get(&node.store().snapshot(), service);
        if is_serving(node, service) {
            let record = record?;
            let since = self.unannounced.get(&(service.clone(), true))?;
            let elapsed_ms = u64::try_from(since.elapsed().as_millis()).ok()?;
            let recovered_ms = Some(clock::unix_ms().saturating_sub(elapsed_ms));
            let event = EventService { recovered_ms, ..record.value.to_event(service) };
            return Some((delete_record(service, record.revision), event));
        }
        if activity.is_deleted(&service_records::snapshot(node, service)) {
            self.naming.set_pending_outage(service, None);
        }
        let mut outage = outages::find(&self.naming, service)?;
        let has_failed_starts = self.failing_program(service).is_some();
        let is_news = match record {
            Some(_) => has_failed_starts && !outage.has_failed_starts,
            None => self.unannounced.contains_key(&(service.clone(), false)),
        };
        outage.subscribers = outage.subscribers.max(activity.callers());
        outage.has_failed_starts = has_failed_starts;
        let write = kv::put(outage_record::key(service), &outage, record.map(|it| it.revision));
        is_news.then(|| (write, outage.to_event(service)))
    }

    /// Ends the abandoned outages, without an event.
    async fn expire(&mut self) {
        let naming = &self.naming;
        let node = &self.naming.node;
        let tracked = Vec::from_iter(outages::tracked_services(naming));
        let before = std::mem::take(&mut self.abandoned);
        let mut writes = Vec::new();
        for (service, activity) in activity::gather(node, tracked).await.0 {
            let current = service_records::snapshot(node, &service);
            let is_over = |it: Outage| {
                activity.is_deleted(&current)
                    || !self.is_down(&current, &activity, Some(it))
                    || current.instances.is_empty() && activity.is_abandoned(&it, clock::unix_ms())
            };
            if !outages::find(naming, &service).is_some_and(is_over) {
                continue;
            }
            let since = before.get(&service).copied().unwrap_or_else(Instant::now);
            if since.elapsed() >= ABANDONED_GRACE {
                // Its callers may return.
                node.naming().suspect(&service, Suspicion::Changed);
                self.naming.set_pending_outage(&service, None);
                let record = outage_record::get(&node.store().snapshot(), &service);
                writes.extend(record.map(|it| delete_record(&service, it.revision)));
            }
            self.abandoned.insert(service, since);
        }
        if node.is_leader()
            && !writes.is_empty()
            && let Some((subject, _)) = self.abandoned.first_key_value()
            && let Err(error) = write_kv(node, subject, writes, naming.deadline()).await
        {
            tracing::debug!(
                target: LOG_TARGET, %error, "cannot remove expired service outages; will retry"
            );
        }
    }
}
