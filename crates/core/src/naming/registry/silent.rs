//! What becomes of the instances of nodes that fell silent: most go after a while, some are held back,
//! for their services would lose too much with them.
//!
//! A node may leave very many behind, and registrations wait while the registry is locked. So they are
//! looked at in parts, and again only when their service changed or their time is over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::liveness::Limits;
use super::set::{Set, SetId, Upkeep};
use super::{Contents, Held, Published, Registration, Registry};
use crate::naming::instance::Place;
use crate::naming::key::{ClientId, ServiceKey};

/// Records that are looked at under one lock: about a millisecond.
const PART_RECORDS: usize = 1000;

/// What becomes of instances whose node fell silent.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// They go after this,
    pub grace: Duration,
    /// unless their clients send no beats and they are more than this share of their service, in
    /// percent:
    pub held_back_percent: usize,
    /// then they go after this.
    pub longest: Duration,
}

/// What a service still has of a silent set.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Remains {
    /// Instances that are held back.
    held_back: usize,
    /// When clients that send beats have been silent for longer than they said.
    due: Option<Duration>,
}

/// How far the records of a silent set were looked at.
#[derive(Debug, Default)]
pub(super) struct Left {
    /// Each service with a record up to this version was looked at,
    upto: u64,
    /// and still has these,
    kept: BTreeMap<ServiceKey, Remains>,
    /// some of which changed since.
    changed: BTreeSet<ServiceKey>,
    /// By [`Remains::due`].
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

    /// A service that was looked at and has to be looked at again.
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

    /// A node's set is kept up, or is not any more: what counts at each place may be another's.
    pub(super) fn stand(&mut self, id: SetId, upkeep: Upkeep) {
        if let Some(set) = self.sets.get_mut(&id)
            && set.upkeep != upkeep
        {
            set.upkeep = upkeep;
            self.left.clear();
        }
    }

    /// Lets go of a part of what a silent set left. True when there is more to look at.
    fn let_go(&mut self, id: SetId, silent: Duration, patience: &Patience) -> bool {
        // It may have come back between two parts.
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

    /// Lets go of what a service still has of a silent set, or says what it keeps.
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
            // It could have sent them to any node, unless it sends them rarely or never.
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

    /// How long somebody said that these instances may be silent.
    fn longest_silence(&self, record: &Registration) -> Duration {
        let Published::Live(instances) = &record.published else { return Duration::ZERO };
        let limits = self.limits(&record.service, instances);
        limits.iter().map(Limits::longest_silence).max().unwrap_or_default()
    }

    /// Forgets a part of a set of which only marks are left. True when there is more.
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
    /// A node does not answer any more.
    pub fn fell_silent(&self, node: u64, now: Instant) {
        self.write(|contents| {
            let live = |(id, set): (&SetId, &Set)| {
                (id.node == node && set.upkeep == Upkeep::Live).then_some(*id)
            };
            let fell: Vec<_> = contents.sets.iter().filter_map(live).collect();
            contents.fall_silent(&fell, now);
        });
    }

    /// Lets go of what was silent for too long. Gives how many instances are held back although
    /// their node is gone.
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
    /// Drops a record of a silent set. Should its node return, all of the set comes anew.
    fn drop_for_good(&mut self, id: SetId, version: u64) {
        self.drop_version(id, version);
        if let Some(set) = self.sets.get_mut(&id) {
            set.misses_some();
        }
    }

    /// Nobody vouches for the records of these sets any more: those that were taken back elsewhere go.
    pub(super) fn fall_silent(&mut self, ids: &[SetId], since: Instant) {
        if ids.is_empty() {
            return;
        }
        ids.iter().for_each(|id| self.stand(*id, Upkeep::Silent(since)));
        let gone = self.sets.values().flat_map(Set::gone);
        let services: BTreeSet<_> = gone.map(|record| record.service.clone()).collect();
        services.iter().for_each(|service| self.prune(service));
    }

    /// Drops the records of silent nodes that were taken back at another one: the mark of that is
    /// not kept for as long as they may be.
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
