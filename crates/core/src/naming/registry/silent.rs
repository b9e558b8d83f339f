//! Cleanup of orphaned instances, whose owner node is unreachable. Most are removed after a grace
//! period. Mass-removal protection retains them longer if a service would lose too many instances.
//!
//! A node can leave many records behind, and registrations wait for the registry lock. The sweep
//! therefore runs in batches, and revisits a service only when it changes or a deadline passes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::liveness::Limits;
use super::set::{Set, SetId, Upkeep};
use super::{Contents, Held, Published, Registration, Registry};
use crate::naming::instance::Place;
use crate::naming::key::{ClientId, ServiceKey};

/// Records swept per lock acquisition, about one millisecond of work.
const PART_RECORDS: usize = 1000;

/// The policy for removing the instances of an unreachable node.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// The grace period before orphaned instances are removed.
    pub grace: Duration,
    /// Connection-based instances are retained beyond the grace period if they exceed this
    /// percentage of their service.
    pub held_back_percent: usize,
    /// The time after which all orphaned instances are removed, including retained ones.
    pub longest: Duration,
}

/// The instances that a service still has in an orphaned set.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Remains {
    /// The number of instances retained by mass-removal protection.
    held_back: usize,
    /// The earliest delete timeout among the heartbeat clients, measured from when the set was
    /// orphaned.
    due: Option<Duration>,
}

/// The progress of the sweep over one orphaned set.
#[derive(Debug, Default)]
pub(super) struct Left {
    /// Every service with a record up to this version has been swept.
    upto: u64,
    /// The swept services that still have instances in the set.
    kept: BTreeMap<ServiceKey, Remains>,
    /// The services in `kept` that changed since they were swept.
    changed: BTreeSet<ServiceKey>,
    /// The services in `kept`, ordered by [`Remains::due`].
    due: BTreeSet<(Duration, ServiceKey)>,
    held_back: usize,
}

impl Left {
    pub(super) fn note_change(&mut self, service: &ServiceKey) {
        if self.kept.contains_key(service) {
            self.changed.insert(service.clone());
        }
    }

    fn forget(&mut self, service: &ServiceKey) {
        self.changed.remove(service);
        let Some(Remains { held_back, due }) = self.kept.remove(service) else { return };
        self.held_back -= held_back;
        if let Some(due) = due {
            self.due.remove(&(due, service.clone()));
        }
    }

    fn keep(&mut self, service: ServiceKey, kept: Remains) {
        self.held_back += kept.held_back;
        self.due.extend(kept.due.map(|due| (due, service.clone())));
        self.kept.insert(service, kept);
    }

    /// Returns a service that must be swept again.
    fn next(&self, silent: Duration, is_over: bool) -> Option<ServiceKey> {
        let due = self.due.first().filter(|(due, _)| *due < silent).map(|(_, service)| service);
        let over = || self.kept.keys().next().filter(|_| is_over);
        self.changed.first().or(due).or_else(over).cloned()
    }
}

impl Contents {
    pub(super) fn is_silent(&self, set: SetId) -> bool {
        let upkeep = self.sets.get(&set).map(|set| set.upkeep);
        matches!(upkeep, Some(Upkeep::Silent(_)))
    }

    /// Sets the sync state of a set. This can change the winning record at any address, so all
    /// sweeps restart.
    pub(super) fn stand(&mut self, id: SetId, upkeep: Upkeep) {
        if let Some(set) = self.sets.get_mut(&id)
            && set.upkeep != upkeep
        {
            set.upkeep = upkeep;
            self.left.clear();
        }
    }

    /// Sweeps one batch of an orphaned set. Returns true if work remains.
    fn let_go(&mut self, id: SetId, silent: Duration, patience: &Patience) -> bool {
        // The owner may have become reachable between two batches.
        if !self.is_silent(id) {
            return false;
        }
        let is_over = silent >= patience.longest;
        let mut left = self.left.remove(&id).unwrap_or_default();
        let mut looked_at = 0;
        while looked_at < PART_RECORDS {
            looked_at += 1;
            let service = match self.sets.get(&id).and_then(|set| set.after(left.upto)) {
                Some(record) => {
                    left.upto = record.version;
                    let is_live = matches!(record.published, Published::Live(_));
                    if !is_live || left.kept.contains_key(&record.service) {
                        continue;
                    }
                    record.service.clone()
                }
                None => match left.next(silent, is_over) {
                    Some(service) => service,
                    None => {
                        let is_more = is_over && self.forget_set(id);
                        if is_more || !is_over {
                            self.left.insert(id, left);
                        }
                        return is_more;
                    }
                },
            };
            left.forget(&service);
            looked_at += self.services.get(&service).map_or(0, |held| held.records.len());
            if let Some(kept) = self.look_at_left(&service, id, silent, patience) {
                left.keep(service, kept);
            }
        }
        self.left.insert(id, left);
        true
    }

    /// Removes a service's expired records from an orphaned set, and returns what remains.
    fn look_at_left(
        &mut self,
        service: &ServiceKey,
        id: SetId,
        silent: Duration,
        patience: &Patience,
    ) -> Option<Remains> {
        let records = self.services.get(service)?.records.iter();
        let of_set = records.filter(|((_, set), _)| *set == id).map(|(_, held)| &held.record);
        let live = of_set.filter(|record| matches!(record.published, Published::Live(_)));
        let (beating, connected): (Vec<_>, Vec<_>) =
            live.cloned().partition(|record| record.client.sends_beats());
        let is_over = silent >= patience.longest;
        let mut kept = Remains::default();
        for record in beating {
            // The client could have sent heartbeats to any node, so only its own delete timeout
            // applies.
            let longest = self.longest_silence(&record);
            if is_over || silent > longest {
                self.drop_for_good(id, record.version);
            } else {
                kept.due = Some(kept.due.map_or(longest, |due| due.min(longest)));
            }
        }
        if !connected.is_empty() {
            let (lost, all) = self.share_of(service, id);
            if lost * 100 > all * patience.held_back_percent && !is_over {
                kept.held_back = lost;
            } else {
                tracing::info!(%service, lost, all, "removed the ephemeral instances of an unreachable node");
                connected.iter().for_each(|record| self.drop_for_good(id, record.version));
            }
        }
        (kept != Remains::default()).then_some(kept)
    }

    /// Returns the longest delete timeout among the record's instances.
    fn longest_silence(&self, record: &Registration) -> Duration {
        let Published::Live(instances) = &record.published else { return Duration::ZERO };
        let limits = self.limits(&record.service, instances);
        limits.iter().map(Limits::longest_silence).max().unwrap_or_default()
    }

    /// Drops one batch of a set that has only tombstones left. Returns true if work remains.
    fn forget_set(&mut self, id: SetId) -> bool {
        let rest = self.sets.get(&id).into_iter().flat_map(|set| set.all());
        let rest: Vec<u64> = rest.take(PART_RECORDS).map(|record| record.version).collect();
        if rest.is_empty() {
            self.sets.remove(&id);
            self.beats.remove(&id);
            return false;
        }
        rest.into_iter().for_each(|version| self.drop_for_good(id, version));
        true
    }
}

impl Registry {
    /// Marks a node as unreachable, which orphans its live sets.
    pub fn fell_silent(&self, node: u64, now: Instant) {
        self.write(|contents| {
            let live = |(id, set): (&SetId, &Set)| {
                (id.node == node && set.upkeep == Upkeep::Live).then_some(*id)
            };
            let fell: Vec<_> = contents.sets.iter().filter_map(live).collect();
            contents.fall_silent(&fell, now);
        });
    }

    /// Removes expired orphaned instances. Returns the number that mass-removal protection retains.
    pub fn tend_silent(&self, now: Instant, patience: &Patience) -> usize {
        let mut held_back = 0;
        for (id, since) in self.known_sets() {
            let silent = since.map(|since| now.saturating_duration_since(since));
            let Some(silent) = silent.filter(|silent| *silent >= patience.grace) else { continue };
            while self.write(|contents| contents.let_go(id, silent, patience)) {}
            held_back += self.read().left.get(&id).map_or(0, |left| left.held_back);
        }
        held_back
    }
}

impl Contents {
    /// Drops a record of an orphaned set. If the owner returns, the set needs a full sync.
    fn drop_for_good(&mut self, id: SetId, version: u64) {
        self.drop_version(id, version);
        if let Some(set) = self.sets.get_mut(&id) {
            set.misses_some();
        }
    }

    /// Marks these sets as orphaned, and drops their records that were deregistered on other nodes.
    pub(super) fn fall_silent(&mut self, ids: &[SetId], since: Instant) {
        if ids.is_empty() {
            return;
        }
        ids.iter().for_each(|id| self.stand(*id, Upkeep::Silent(since)));
        let gone = self.sets.values().flat_map(Set::gone);
        let services: BTreeSet<_> = gone.map(|record| record.service.clone()).collect();
        services.iter().for_each(|service| self.prune(service));
    }

    /// Drops a service's orphaned records that a tombstone overrides. The records could otherwise
    /// outlive the tombstone and reappear.
    pub(super) fn prune(&mut self, service: &ServiceKey) {
        if !self.sets.values().any(|set| matches!(set.upkeep, Upkeep::Silent(_))) {
            return;
        }
        let Some(held) = self.services.get(service) else { return };
        let is_doubtful = |(_, set): &(ClientId, SetId), held: &Held| {
            matches!(held.record.published, Published::Live(_)) && self.is_silent(*set)
        };
        if !held.records.iter().any(|(key, held)| is_doubtful(key, held)) {
            return;
        }
        let mut places: BTreeMap<&Place, u64> = BTreeMap::new();
        let mut clients: BTreeMap<&ClientId, u64> = BTreeMap::new();
        for ((client, _), Held { record, .. }) in &held.records {
            let Published::Gone(gone) = &record.published else { continue };
            for place in gone {
                let stamp = places.entry(place).or_default();
                *stamp = record.stamp.max(*stamp);
                let stamp = clients.entry(client).or_default();
                *stamp = record.stamp.max(*stamp);
            }
        }
        let mut covered = Vec::new();
        for ((client, set), Held { record, .. }) in &held.records {
            let Published::Live(instances) = &record.published else { continue };
            if !self.is_silent(*set) {
                continue;
            }
            let is_older = |stamp: Option<&u64>| stamp.is_some_and(|stamp| record.stamp <= *stamp);
            let is_covered = is_older(clients.get(client))
                || instances.iter().any(|it| is_older(places.get(&it.place())));
            if is_covered {
                covered.push((*set, record.version));
            }
        }
        covered.into_iter().for_each(|(set, version)| self.drop_for_good(set, version));
    }
}
