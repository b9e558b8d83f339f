//! Heartbeats, instance expiry, and tombstone cleanup.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::set::{SetId, Upkeep};
use super::{Contents, Published, Registration, Registry};
use crate::naming::instance::{Instance, Metadata, Place};
use crate::naming::key::{ClientId, ServiceKey};

/// Tombstone retention: twice the default delete timeout, by which time no replica of an older
/// registration remains.
const GONE_KEPT: Duration = Duration::from_secs(60);
/// The metadata key for an instance's heartbeat interval.
const BEAT_INTERVAL: &str = "preserved.heart.beat.interval";
/// Once a client's owner has been unreachable this long, the node that receives its next heartbeat
/// takes it over.
const TAKEOVER: Duration = Duration::from_secs(10);
/// Delay before heartbeats are checked again while expiry is disabled.
const PAUSE: Duration = Duration::from_secs(5);

/// The result of a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Beat {
    /// The heartbeat was recorded or queued for the owner. Contains the instance's heartbeat
    /// interval in milliseconds, if set.
    Taken(Option<u64>),
    /// The instance is not registered.
    Unknown,
}

/// The heartbeat timeouts of an instance.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// Whether the instance is currently marked healthy.
    is_healthy: bool,
    unhealthy: Duration,
    removed: Duration,
    /// Whether the instance's `enableClientBeat` metadata exempts it from expiry.
    is_left_alone: bool,
}

impl Limits {
    fn of(instance: &Instance, metadata: &Metadata) -> Self {
        let said = metadata.get("enableClientBeat").unwrap_or_default();
        let says_yes = |yes: &&str| said.eq_ignore_ascii_case(yes);
        Self {
            is_healthy: instance.healthy,
            unhealthy: metadata.beat_timeout(),
            removed: metadata.delete_timeout(),
            is_left_alone: ["true", "y", "yes", "on", "t"].iter().any(says_yes),
        }
    }
}

impl Limits {
    /// Returns the time without a heartbeat after which the instance is removed.
    pub(super) const fn longest_silence(&self) -> Duration {
        if self.is_left_alone { Duration::MAX } else { self.removed }
    }
}

/// Returns the delay from a record's last heartbeat to its next expiry check.
pub(super) fn first_look(limits: &[Limits]) -> Duration {
    let look = |limits: &Limits| match limits.is_healthy {
        true => limits.removed.min(limits.unhealthy),
        false => limits.removed,
    };
    // Expiry requires the idle time to exceed the timeout, not to equal it.
    limits.iter().map(look).min().unwrap_or(PAUSE) + Duration::from_millis(1)
}

/// Applies the timeouts after `idle` without a heartbeat. Returns the remaining instances, or
/// `None` if nothing changed.
fn after(instances: &[Instance], limits: &[Limits], idle: Duration) -> Option<Vec<Instance>> {
    let mut left = Vec::new();
    let mut is_changed = false;
    for (instance, limits) in instances.iter().zip(limits) {
        if limits.is_left_alone {
            left.push(instance.clone());
            continue;
        }
        if idle > limits.removed {
            is_changed = true;
            continue;
        }
        let is_late = instance.healthy && idle > limits.unhealthy;
        is_changed |= is_late;
        left.push(Instance { healthy: instance.healthy && !is_late, ..instance.clone() });
    }
    is_changed.then_some(left)
}

impl Contents {
    /// Returns an instance's effective metadata, including any override.
    fn metadata<'a>(&self, service: &ServiceKey, instance: &'a Instance) -> Cow<'a, Metadata> {
        let said = self.said.as_ref().and_then(|said| said.0(service, instance));
        said.map_or(Cow::Borrowed(&instance.metadata), Cow::Owned)
    }

    pub(super) fn limits(&self, service: &ServiceKey, instances: &[Instance]) -> Vec<Limits> {
        instances.iter().map(|it| Limits::of(it, &self.metadata(service, it))).collect()
    }

    /// Returns one of this node's records and the time of its last heartbeat.
    fn own_record(&mut self, version: u64) -> Option<(Arc<Registration>, &mut Instant)> {
        let record = Arc::clone(self.sets.get(&self.me)?.get(version)?);
        let records = &mut self.services.get_mut(&record.service)?.records;
        let held = records.get_mut(&(record.client.clone(), self.me))?;
        Some((record, &mut held.beat))
    }

    /// Records a heartbeat for one of this node's records.
    pub(super) fn beat_own(&mut self, version: u64, now: Instant) {
        let Some((record, beat)) = self.own_record(version) else { return };
        *beat = now;
        let Published::Live(instances) = &record.published else { return };
        if instances.iter().all(|instance| instance.healthy) {
            return;
        }
        let well = instances.iter().map(|it| Instance { healthy: true, ..it.clone() }).collect();
        let Registration { service, client, stamp, .. } = &*record;
        self.write_own(service, client, Published::Live(well), *stamp, now);
    }

    /// Checks one of this node's records for a missed heartbeat.
    fn look(&mut self, version: u64, now: Instant) {
        let Some((record, beat)) = self.own_record(version) else { return };
        let (beat, Registration { service, client, stamp, published, .. }) = (*beat, &*record);
        let Published::Live(instances) = published else { return };
        let limits = self.limits(service, instances);
        let Some(left) = after(instances, &limits, now.saturating_duration_since(beat)) else {
            let next = (beat + first_look(&limits)).max(now + Duration::from_millis(1));
            self.due.push(Reverse((next, version)));
            return;
        };
        if self.newest(service, client).is_some_and(|(set, _)| set != self.me) {
            // The client moved to another node. Write a tombstone without addresses, so that it
            // deregisters nothing.
            self.write_own(service, client, Published::Gone(Box::default()), 0, now);
            return;
        }
        let published = if left.is_empty() {
            Published::Gone(instances.iter().map(Instance::place).collect())
        } else {
            Published::Live(left.into())
        };
        let is_gone = matches!(published, Published::Gone(_));
        self.write_own(service, client, published, *stamp, if is_gone { now } else { beat });
    }

    /// Returns the timestamp of the newest registration at `place` that an unreachable node owns.
    pub(super) fn left_behind(&self, service: &ServiceKey, place: &Place) -> Option<u64> {
        let records = &self.services.get(service)?.records;
        let silent = records.iter().filter(|((_, set), _)| self.is_silent(*set));
        let there = silent.filter(|(_, held)| match &held.record.published {
            Published::Live(instances) => instances.iter().any(|it| it.place() == *place),
            Published::Gone(_) => false,
        });
        there.map(|(_, held)| held.record.stamp).max()
    }
}

impl Registry {
    /// Handles a heartbeat received by this node. Heartbeats for other nodes' records are queued
    /// for [`Registry::beats_for`].
    pub fn beat(&self, service: &ServiceKey, client: &ClientId, now: Instant) -> Beat {
        let mut contents = self.contents.write();
        let Some((set, record)) = contents.newest(service, client) else { return Beat::Unknown };
        let Published::Live(instances) = &record.published else { return Beat::Unknown };
        let first = instances.first();
        let interval = first.and_then(|it| contents.metadata(service, it).millis(BEAT_INTERVAL));
        let version = record.version;
        if contents.is_silent_for(set, TAKEOVER, now) {
            contents.take_over(service, client, now);
            drop(contents);
            self.news.notify_one();
            self.own.notify_waiters();
            return Beat::Taken(interval);
        }
        if set != contents.me {
            contents.beats.entry(set).or_default().insert(version);
            return Beat::Taken(interval);
        }
        let before = contents.changes;
        contents.beat_own(version, now);
        let is_changed = contents.changes != before;
        drop(contents);
        if is_changed {
            self.news.notify_one();
            self.own.notify_waiters();
        }
        Beat::Taken(interval)
    }

    /// Reschedules a heartbeat instance's expiry check after its metadata override changed, since
    /// its timeouts may now be shorter.
    pub fn reconsider(&self, service: &ServiceKey, ip: &str, port: u16) {
        let client = ClientId::of_address(ip, port);
        self.write(|contents| {
            let me = contents.me;
            let Some(record) = contents.record(service, &client, me) else { return };
            let Published::Live(instances) = record.published.clone() else { return };
            let (version, stamp) = (record.version, record.stamp);
            if let Some((_, beat)) = contents.own_record(version) {
                // Writing a new record schedules a new check and cancels the old one.
                let beat = *beat;
                contents.write_own(service, &client, Published::Live(instances), stamp, beat);
            }
        });
    }

    /// Returns and clears the heartbeats queued for another node's records.
    pub fn beats_for(&self, set: SetId) -> Vec<u64> {
        if !self.read().beats.contains_key(&set) {
            return Vec::new();
        }
        self.contents.write().beats.remove(&set).into_iter().flatten().collect()
    }

    /// Applies heartbeats that another node forwarded for this node's records.
    pub fn take_beats(&self, set: SetId, versions: &[u64], now: Instant) {
        if versions.is_empty() {
            return;
        }
        self.write(|contents| {
            if set == contents.me {
                versions.iter().for_each(|version| contents.beat_own(*version, now));
            }
        });
    }

    /// Enables or disables instance expiry, which is enabled by default.
    pub fn expire(&self, expires: bool) {
        self.expires.store(expires, Ordering::Relaxed);
    }

    /// Extends the heartbeat deadlines after this process was paused for `stopped`. Heartbeats sent
    /// during the pause may still be unread.
    pub fn excuse(&self, stopped: Duration, now: Instant) {
        let mut contents = self.contents.write();
        let me = contents.me;
        for service in contents.services.values_mut() {
            for ((_, set), held) in &mut service.records {
                if *set == me && matches!(held.record.published, Published::Live(_)) {
                    held.beat = (held.beat + stopped).min(now);
                }
            }
        }
    }

    /// Marks or removes instances that missed their heartbeats, and purges old tombstones. Call it
    /// about once per second.
    pub fn look(&self, now: Instant) {
        let expires = self.expires.load(Ordering::Relaxed);
        self.write(|contents| {
            while let Some(Reverse((at, version))) = contents.due.peek().copied() {
                if at > now {
                    break;
                }
                contents.due.pop();
                if expires {
                    contents.look(version, now);
                } else {
                    contents.due.push(Reverse((now + PAUSE, version)));
                }
            }
            let me = contents.me;
            while let Some(version) = contents.sets.get(&me).and_then(|set| set.first_gone()) {
                let is_old =
                    contents.own_record(version).is_none_or(|(_, went)| now >= *went + GONE_KEPT);
                if !is_old {
                    break;
                }
                contents.purge(me, version);
            }
        });
    }
}

impl Contents {
    fn is_silent_for(&self, set: SetId, time: Duration, now: Instant) -> bool {
        let upkeep = self.sets.get(&set).map(|set| set.upkeep);
        matches!(upkeep, Some(Upkeep::Silent(since)) if now >= since + time)
    }

    /// Takes ownership of an unreachable node's client that sent a heartbeat to this node.
    fn take_over(&mut self, service: &ServiceKey, client: &ClientId, now: Instant) {
        let Some((_, record)) = self.newest(service, client) else { return };
        let Published::Live(instances) = &record.published else { return };
        let well = instances.iter().map(|it| Instance { healthy: true, ..it.clone() }).collect();
        let stamp = record.stamp + 1;
        self.write_own(service, client, Published::Live(well), stamp, now);
    }
}
