//! Heartbeats, instance expiry, and tombstone cleanup.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::node_records::{SetId, SyncState};
use super::silence::{HeartbeatSilence, HeartbeatTrail, SilenceRule};
use super::{RecordData, RecordState, Registration, Registry, RegistryState};
use crate::naming::change::ChangeCause;
use crate::naming::instance::{Instance, InstanceAddress, Metadata};
use crate::naming::key::{ClientId, ServiceKey};

/// Time after which a tombstone is purged. It is twice the default delete timeout, so that no
/// replica of an older registration remains by then.
const TOMBSTONE_RETENTION: Duration = Duration::from_secs(60);
/// The metadata key for an instance's heartbeat interval.
const HEARTBEAT_INTERVAL_KEY: &str = "preserved.heart.beat.interval";
/// Once the node that owns a client's registration has been unreachable this long, the node that
/// receives the client's next heartbeat becomes the new owner.
const TAKEOVER_DELAY: Duration = Duration::from_secs(10);
/// Time by which a due expiry check is postponed while the instance must not be removed.
const RECHECK_DELAY: Duration = Duration::from_secs(5);

/// The result of a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeartbeatResult {
    /// The heartbeat was recorded, or queued for the node that owns the registration. Contains the
    /// instance's heartbeat interval in milliseconds, if set.
    Accepted(Option<u64>),
    /// The instance is not registered.
    Unknown,
}

/// The heartbeat timeouts of an instance.
#[derive(Debug, Clone, Copy)]
pub(super) struct HeartbeatTimeouts {
    /// Whether the instance is currently marked healthy.
    is_healthy: bool,
    unhealthy_after: Duration,
    remove_after: Duration,
    /// Whether the instance's `enableClientBeat` metadata exempts it from expiry.
    is_exempt: bool,
}

impl HeartbeatTimeouts {
    fn new(instance: &Instance, metadata: &Metadata) -> Self {
        let flag = metadata.get("enableClientBeat").unwrap_or_default();
        let is_true = |yes: &&str| flag.eq_ignore_ascii_case(yes);
        Self {
            is_healthy: instance.healthy,
            unhealthy_after: metadata.heartbeat_timeout(),
            remove_after: metadata.delete_timeout(),
            is_exempt: ["true", "y", "yes", "on", "t"].iter().any(is_true),
        }
    }
}

impl HeartbeatTimeouts {
    /// Returns the time without a heartbeat after which the instance is removed.
    pub(super) const fn delete_timeout(&self) -> Duration {
        if self.is_exempt { Duration::MAX } else { self.remove_after }
    }
}

/// Returns the delay from a record's last heartbeat to its next expiry check.
fn next_check_delay(timeouts: &[HeartbeatTimeouts]) -> Duration {
    let delay = |timeouts: &HeartbeatTimeouts| match timeouts.is_healthy {
        true => timeouts.remove_after.min(timeouts.unhealthy_after),
        false => timeouts.remove_after,
    };
    // Add 1 ms, because an instance expires only when its idle time exceeds the timeout.
    timeouts.iter().map(delay).min().unwrap_or(RECHECK_DELAY) + Duration::from_millis(1)
}

/// Applies the timeouts after `idle` without a heartbeat. Returns the remaining instances, or
/// `None` if nothing changed.
fn apply_timeouts(
    instances: &[Instance],
    timeouts: &[HeartbeatTimeouts],
    idle: Duration,
) -> Option<Vec<Instance>> {
    let mut remaining = Vec::new();
    let mut is_changed = false;
    for (instance, timeouts) in instances.iter().zip(timeouts) {
        if timeouts.is_exempt {
            remaining.push(instance.clone());
            continue;
        }
        if idle > timeouts.remove_after {
            is_changed = true;
            continue;
        }
        let is_late = instance.healthy && idle > timeouts.unhealthy_after;
        is_changed |= is_late;
        remaining.push(Instance { healthy: instance.healthy && !is_late, ..instance.clone() });
    }
    is_changed.then_some(remaining)
}

impl RecordState {
    fn renew(&mut self, now: Instant) {
        let last = std::mem::replace(&mut self.last_heartbeat, now);
        if let Some(trail) = &mut self.trail {
            trail.record(last, now);
        }
    }
}

impl RegistryState {
    /// Returns an instance's effective metadata, including any override.
    fn metadata<'a>(&self, service: &ServiceKey, instance: &'a Instance) -> Cow<'a, Metadata> {
        let overridden =
            self.override_lookup.as_ref().and_then(|overridden| overridden.0(service, instance));
        overridden.map_or(Cow::Borrowed(&instance.metadata), Cow::Owned)
    }

    pub(super) fn timeouts(
        &self,
        service: &ServiceKey,
        instances: &[Instance],
    ) -> Vec<HeartbeatTimeouts> {
        instances.iter().map(|it| HeartbeatTimeouts::new(it, &self.metadata(service, it))).collect()
    }

    /// Returns the record with this version that this node owns.
    fn own_record(&mut self, version: u64) -> Option<&mut RecordState> {
        let record = self.sets.get(&self.local_set)?.get(version)?;
        let records = &mut self.services.get_mut(&record.service)?.records;
        records.get_mut(&(record.client.clone(), self.local_set))
    }

    /// Schedules the first expiry check of a new record of this node, whose last heartbeat was at
    /// `now`. Returns its trail, which continues that of the client's previous record.
    pub(super) fn schedule_expiry(
        &mut self,
        service: &ServiceKey,
        client: &ClientId,
        instances: &[Instance],
        version: u64,
        now: Instant,
    ) -> Box<HeartbeatTrail> {
        let timeouts = self.timeouts(service, instances);
        self.expiry_checks.push(Reverse((now + next_check_delay(&timeouts), version)));
        let previous = self.record(service, client, self.local_set).map(|it| it.version);
        let trail = previous.and_then(|version| self.own_record(version)).and_then(|previous| {
            previous.renew(now);
            previous.trail.take()
        });
        let mut trail = trail.unwrap_or_else(|| Box::new(HeartbeatTrail::new(now)));
        trail.set_timeout(timeouts.iter().map(|it| it.unhealthy_after).min().unwrap_or_default());
        trail
    }

    /// Records that the client of a record that this node owns also uses another node.
    fn add_other_node(&mut self, version: u64, node: u64) {
        if let Some(trail) = self.own_record(version).and_then(|it| it.trail.as_mut()) {
            trail.add_node(node);
        }
    }

    /// Records a heartbeat for a record that this node owns, and marks its instances as healthy.
    pub(super) fn record_heartbeat(&mut self, version: u64, now: Instant) {
        let Some(state) = self.own_record(version) else { return };
        state.renew(now);
        let record = Arc::clone(&state.record);
        let RecordData::Live(instances) = &record.data else { return };
        if instances.iter().all(|instance| instance.healthy) {
            return;
        }
        let revived: Arc<[_]> =
            instances.iter().map(|it| Instance { healthy: true, ..it.clone() }).collect();
        let Registration { service, client, timestamp, .. } = &*record;
        self.journal_replacement(service, client, &revived, ChangeCause::HeartbeatResumed);
        self.write_own(service, client, RecordData::Live(revived), *timestamp, now);
    }

    /// Marks as unhealthy or removes the instances of a record that this node owns, if their
    /// heartbeats timed out. Otherwise, schedules the next check.
    fn check_expiry(&mut self, version: u64, now: Instant, rule: &impl SilenceRule) {
        let Some(state) = self.own_record(version) else { return };
        let last_heartbeat = state.last_heartbeat;
        let heartbeats = HeartbeatTrail::heartbeats(state.trail.as_deref(), last_heartbeat);
        let HeartbeatSilence { time: idle, may_remove } = rule.of_heartbeats(heartbeats, now);
        let record = Arc::clone(&state.record);
        let Registration { service, client, timestamp, data: published, .. } = &*record;
        let RecordData::Live(instances) = published else { return };
        let mut timeouts = self.timeouts(service, instances);
        if !may_remove {
            timeouts
                .iter_mut()
                .for_each(|it| it.remove_after = it.remove_after.max(idle + RECHECK_DELAY));
        }
        let Some(remaining) = apply_timeouts(instances, &timeouts, idle) else {
            let delay = next_check_delay(&timeouts).saturating_sub(idle);
            self.expiry_checks.push(Reverse((now + delay.max(Duration::from_millis(1)), version)));
            return;
        };
        if self.newest(service, client).is_some_and(|(set, _)| set != self.local_set) {
            // The client moved to another node. End this node's record with a tombstone that lists
            // no addresses, so that the newer registration is unaffected.
            self.write_own(service, client, RecordData::Tombstone(Box::default()), 0, now);
            return;
        }
        // A minority cannot tell a dead client from one that has moved.
        if !self.is_minority {
            self.journal_replacement(service, client, &remaining, ChangeCause::HeartbeatExpired);
        }
        let published = if remaining.is_empty() {
            RecordData::Tombstone(instances.iter().map(Instance::instance_address).collect())
        } else {
            RecordData::Live(remaining.into())
        };
        let is_tombstone = matches!(published, RecordData::Tombstone(_));
        self.write_own(
            service,
            client,
            published,
            *timestamp,
            if is_tombstone { now } else { last_heartbeat },
        );
    }

    /// Returns the timestamp of the newest registration at `address` that an unreachable node owns.
    pub(super) fn orphan_timestamp_at(
        &self,
        service: &ServiceKey,
        address: &InstanceAddress,
    ) -> Option<u64> {
        let records = &self.services.get(service)?.records;
        let orphaned = records.iter().filter(|((_, set), _)| self.is_orphaned(*set));
        let at_address = orphaned.filter(|(_, state)| state.record.has_instance_at(address));
        at_address.map(|(_, state)| state.record.timestamp).max()
    }
}

impl Registry {
    /// Handles a heartbeat received by this node. Heartbeats for other nodes' records are queued
    /// for [`Registry::take_pending_heartbeats`].
    pub fn heartbeat(
        &self,
        service: &ServiceKey,
        client: &ClientId,
        now: Instant,
    ) -> HeartbeatResult {
        let mut contents = self.state.write();
        let Some((set, record)) = contents.newest(service, client) else {
            return HeartbeatResult::Unknown;
        };
        let RecordData::Live(instances) = &record.data else { return HeartbeatResult::Unknown };
        let first = instances.first();
        let interval =
            first.and_then(|it| contents.metadata(service, it).millis(HEARTBEAT_INTERVAL_KEY));
        let version = record.version;
        // A minority takes over no client: its newer record would override the majority's when the
        // partition ends, although the client has moved on.
        if !contents.is_minority && contents.is_orphaned_for(set, TAKEOVER_DELAY, now) {
            contents.take_over(service, client, now);
            drop(contents);
            self.changed_notify.notify_one();
            self.own_set_notify.notify_waiters();
            return HeartbeatResult::Accepted(interval);
        }
        if set != contents.local_set {
            contents.pending_heartbeats.entry(set).or_default().insert(version);
            return HeartbeatResult::Accepted(interval);
        }
        let before = contents.changes;
        contents.record_heartbeat(version, now);
        let is_changed = contents.changes != before;
        drop(contents);
        if is_changed {
            self.changed_notify.notify_one();
            self.own_set_notify.notify_waiters();
        }
        HeartbeatResult::Accepted(interval)
    }

    /// Returns the time of a client's last heartbeat, if this node owns its registration.
    #[must_use]
    pub fn last_heartbeat(&self, service: &ServiceKey, client: &ClientId) -> Option<Instant> {
        let contents = self.read();
        let (set, record) = contents.newest(service, client)?;
        if set != contents.local_set || !matches!(record.data, RecordData::Live(_)) {
            return None;
        }
        let state = contents.services.get(service)?.records.get(&(client.clone(), set))?;
        Some(state.last_heartbeat)
    }

    /// Reschedules the expiry check of an instance registered over HTTP. Call it after the
    /// instance's metadata override changed, since its timeouts may now be shorter.
    pub fn reschedule_expiry(&self, service: &ServiceKey, ip: &str, port: u16) {
        let client = ClientId::for_address(ip, port);
        self.write(|contents| {
            let me = contents.local_set;
            let Some(record) = contents.record(service, &client, me) else { return };
            let RecordData::Live(instances) = record.data.clone() else { return };
            let version = record.version;
            let timestamp = record.timestamp;
            if let Some(last_heartbeat) = contents.own_record(version).map(|it| it.last_heartbeat) {
                // Writing a new record schedules a new check and cancels the old one.
                contents.write_own(
                    service,
                    &client,
                    RecordData::Live(instances),
                    timestamp,
                    last_heartbeat,
                );
            }
        });
    }

    /// Returns and clears the heartbeats queued for the node that owns `set`, as record versions.
    pub fn take_pending_heartbeats(&self, set: SetId) -> Vec<u64> {
        if !self.read().pending_heartbeats.contains_key(&set) {
            return Vec::new();
        }
        self.state.write().pending_heartbeats.remove(&set).into_iter().flatten().collect()
    }

    /// Applies heartbeats that another node forwarded for this node's records. `learner` is that
    /// node's ID if it is a learner.
    pub fn apply_forwarded_heartbeats(
        &self,
        set: SetId,
        versions: &[u64],
        learner: Option<u64>,
        now: Instant,
    ) {
        if versions.is_empty() || set != self.local_set() {
            return;
        }
        self.write(|contents| {
            for version in versions.iter().copied() {
                learner.into_iter().for_each(|node| contents.add_other_node(version, node));
                contents.record_heartbeat(version, now);
            }
        });
    }

    /// Enables or disables instance expiry, which is enabled by default.
    pub fn set_expiry_enabled(&self, expires: bool) {
        self.expires.store(expires, Ordering::Relaxed);
    }

    /// Marks or removes instances that missed their heartbeats, and purges old tombstones. Call it
    /// about once per second.
    pub fn expire_instances(&self, now: Instant, rule: &impl SilenceRule) {
        let expires = self.expires.load(Ordering::Relaxed);
        self.write(|contents| {
            while let Some(Reverse((at, version))) = contents.expiry_checks.peek().copied() {
                if at > now {
                    break;
                }
                contents.expiry_checks.pop();
                if expires {
                    contents.check_expiry(version, now, rule);
                } else {
                    contents.expiry_checks.push(Reverse((now + RECHECK_DELAY, version)));
                }
            }
            let me = contents.local_set;
            while let Some(version) = contents.sets.get(&me).and_then(|set| set.oldest_tombstone())
            {
                let is_old = contents
                    .own_record(version)
                    .is_none_or(|tombstone| now >= tombstone.last_heartbeat + TOMBSTONE_RETENTION);
                if !is_old {
                    break;
                }
                contents.purge(me, version);
            }
        });
    }
}

impl RegistryState {
    fn is_orphaned_for(&self, set: SetId, time: Duration, now: Instant) -> bool {
        let sync_state = self.sets.get(&set).map(|set| set.sync_state);
        matches!(sync_state, Some(SyncState::Orphaned(since)) if now >= since + time)
    }

    /// Copies a client's registration into this node's own record set, with a newer timestamp. Used
    /// when the client sends a heartbeat here and its previous owner is unreachable.
    fn take_over(&mut self, service: &ServiceKey, client: &ClientId, now: Instant) {
        let Some((set, record)) = self.newest(service, client) else { return };
        let RecordData::Live(instances) = &record.data else { return };
        let revived: Arc<[_]> =
            instances.iter().map(|it| Instance { healthy: true, ..it.clone() }).collect();
        let timestamp = record.timestamp + 1;
        self.journal_replacement(service, client, &revived, ChangeCause::HeartbeatResumed);
        let written = self.write_own(service, client, RecordData::Live(revived), timestamp, now);
        self.add_other_node(written.version, set.node);
    }
}
