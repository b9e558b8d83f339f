//! The journal of the instance changes that this node made, and the services that may be down.
//!
//! The server takes the journal about once a second, so its limits also cap the CPU time that the
//! timeline costs. A change beyond the limits is only counted. A namespace gets at most half of the
//! room that the others leave, so it cannot crowd them out.

use std::collections::{BTreeMap, HashMap, VecDeque};

use super::{RecordData, Registration, Registry, RegistryState};
use crate::naming::change::{ChangeCause, ChangeEffect, InstanceDiff, JournalEntry};
use crate::naming::instance::{Instance, InstanceAddress};
use crate::naming::key::{ClientId, ServiceKey};

/// Maximum number of a namespace's registrations, and separately of its other changes, which explain
/// incidents.
const MAX_ENTRIES: usize = 1000;
/// The higher limits for quiet services, so that a flapping service does not crowd them out. Without
/// its entry, a clean shutdown looks like a crash.
const MAX_QUIET_REGISTRATIONS: usize = 1250;
const MAX_QUIET_CHANGES: usize = 5000;
/// A service with fewer entries than this is quiet.
const QUIET_ENTRIES: usize = 8;
/// Maximum number of records that are visited to recognize clients that moved.
const MAX_VISITED_RECORDS: usize = 100_000;
/// Maximum number of one namespace's suspects.
const MAX_SUSPECTS: usize = 100_000;

/// The journal of one service.
#[derive(Debug, Default)]
pub struct ServiceJournal {
    /// The changes, oldest first.
    pub entries: Vec<JournalEntry>,
    /// The number of changes beyond the limits.
    pub dropped: u64,
}

/// The changes since the journal was last taken.
#[derive(Debug, Default)]
pub struct InstanceJournal {
    /// The changes by service.
    pub services: HashMap<ServiceKey, ServiceJournal>,
    /// The number of changes beyond the limits in services that had no entry.
    pub dropped: u64,
    registrations: EntryCounts,
    other_changes: EntryCounts,
    visited: usize,
}

#[derive(Debug, Default)]
struct EntryCounts {
    total: usize,
    by_namespace: BTreeMap<Box<str>, usize>,
}

impl InstanceJournal {
    fn count_for(&mut self, cause: ChangeCause) -> &mut EntryCounts {
        if cause == ChangeCause::ClientRequest {
            &mut self.registrations
        } else {
            &mut self.other_changes
        }
    }

    /// Returns whether there is room for a change, and otherwise counts it as dropped.
    fn admits(&mut self, service: &ServiceKey, cause: ChangeCause) -> bool {
        let counts = self.count_for(cause);
        let own = counts.by_namespace.get(service.namespace()).copied().unwrap_or_default();
        let is_registration = cause == ChangeCause::ClientRequest;
        let limit = if is_registration { MAX_QUIET_REGISTRATIONS } else { MAX_QUIET_CHANGES };
        let has_room = own + counts.total < 2 * limit;
        let journal = self.services.get_mut(service);
        let is_quiet = journal.as_ref().is_none_or(|it| it.entries.len() < QUIET_ENTRIES);
        if has_room && (own < MAX_ENTRIES || is_quiet) {
            return true;
        }
        *journal.map_or(&mut self.dropped, |it| &mut it.dropped) += 1;
        false
    }
}

/// The reason to check whether a service is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suspicion {
    /// The service changed, but it may never have had an instance.
    Changed,
    /// This node saw a registration end.
    LostInstance,
}

/// The services to check, each with the Unix time in milliseconds of its last
/// [`Suspicion::LostInstance`].
#[derive(Debug, Default)]
pub(super) struct SuspectQueue {
    total: usize,
    by_namespace: HashMap<Box<str>, HashMap<ServiceKey, Option<u64>>>,
    /// The keys of `by_namespace`, in the order of their turns.
    turns: VecDeque<Box<str>>,
}

impl SuspectQueue {
    fn insert(&mut self, service: &ServiceKey, lost_ms: Option<u64>) {
        let namespace = service.namespace();
        let own = self.by_namespace.get(namespace).map_or(0, HashMap::len);
        if own + self.total >= 2 * MAX_SUSPECTS {
            return;
        }
        self.turns.extend((own == 0).then(|| namespace.into()));
        let services = self.by_namespace.entry(namespace.into()).or_default();
        let known = services.entry(service.clone()).or_default();
        *known = lost_ms.or(*known);
        self.total += services.len() - own;
    }

    fn take(&mut self, max: usize) -> Vec<(ServiceKey, Option<u64>)> {
        let mut taken = Vec::new();
        let share = (max / self.turns.len().max(1)).max(1);
        while taken.len() < max
            && let Some(namespace) = self.turns.pop_front()
            && let Some(services) = self.by_namespace.get_mut(&namespace)
        {
            taken.extend(services.extract_if(|_, _| true).take(share.min(max - taken.len())));
            if services.is_empty() {
                self.by_namespace.remove(&namespace);
            } else {
                self.turns.push_back(namespace);
            }
        }
        self.total -= taken.len();
        taken
    }
}

/// The fields of an [`InstanceAddress`], borrowed.
fn location(instance: &Instance) -> (u16, &str, &str) {
    (instance.port, &instance.ip, instance.cluster())
}

impl RegistryState {
    pub(super) fn suspect(&mut self, service: &ServiceKey, suspicion: Suspicion) {
        let lost_ms = (suspicion == Suspicion::LostInstance).then(|| self.wall_ms.read());
        self.suspects.insert(service, lost_ms);
    }

    pub(super) fn journal_change(
        &mut self,
        service: &ServiceKey,
        client: Option<&ClientId>,
        address: InstanceAddress,
        diff: impl Into<InstanceDiff>,
        cause: ChangeCause,
    ) {
        if self.journal.admits(service, cause) {
            let time_ms = self.wall_ms.read();
            let client = client.cloned();
            let InstanceDiff { effect, weight } = diff.into();
            let entry = JournalEntry { time_ms, address, client, effect, weight, cause };
            let counts = self.journal.count_for(cause);
            counts.total += 1;
            *counts.by_namespace.entry(service.namespace().into()).or_default() += 1;
            self.journal.services.entry(service.clone()).or_default().entries.push(entry);
        }
    }

    /// Records how a client's instances are about to change. An address that passes from one
    /// connection to the next stays listed, so it is neither registered nor removed.
    pub(super) fn journal_replacement(
        &mut self,
        service: &ServiceKey,
        client: &ClientId,
        after: &[Instance],
        cause: ChangeCause,
    ) {
        self.journal_difference(service, client, after, cause, cause);
    }

    /// Like [`Self::journal_replacement`], with a separate cause for the instances that `after` omits.
    pub(super) fn journal_difference(
        &mut self,
        service: &ServiceKey,
        client: &ClientId,
        after: &[Instance],
        cause: ChangeCause,
        removal_cause: ChangeCause,
    ) {
        if !self.journal.admits(service, cause) {
            return;
        }
        let previous = self.newest(service, client).map(|(_, record)| record);
        let before = previous.map(|it| it.data.instances()).unwrap_or_default();
        let mut removed: BTreeMap<_, _> = before.iter().map(|it| (location(it), it)).collect();
        let mut changed: BTreeMap<_, _> =
            after.iter().map(|it| (location(it), (removed.remove(&location(it)), it))).collect();
        // A move begins one registration and ends another. An HTTP client keeps its ID when it moves.
        let may_have_moved = (before.is_empty() || after.is_empty())
            && !client.uses_heartbeats()
            && self.journal.visited < MAX_VISITED_RECORDS;
        let mut visited = 0;
        for other in self.registrations(service).take_while(|_| may_have_moved) {
            visited += other.data.instances().len().max(1);
            for instance in other.data.instances().iter().filter(|_| other.client != *client) {
                if let Some((before, _)) = changed.get_mut(&location(instance)) {
                    before.get_or_insert(instance);
                }
                if previous.is_some_and(|it| it.timestamp < other.timestamp) {
                    removed.remove(&location(instance));
                }
            }
        }
        let removal = InstanceDiff::from(ChangeEffect::Removed);
        let removed =
            removed.into_values().map(|it| (it.instance_address(), removal, removal_cause));
        let changed = changed.into_values().filter_map(|(before, after)| {
            InstanceDiff::between(before, after).map(|it| (after.instance_address(), it, cause))
        });
        let changes: Vec<_> = removed.chain(changed).collect();
        self.journal.visited += visited;
        for (address, diff, cause) in changes {
            self.journal_change(service, Some(client), address, diff, cause);
        }
    }

    pub(super) fn registrations(
        &self,
        service: &ServiceKey,
    ) -> impl Iterator<Item = &Registration> {
        let records = self.services.get(service).into_iter().flat_map(|it| it.records.values());
        records.map(|state| &*state.record)
    }
}

impl RecordData {
    /// Returns the instances, of which a tombstone has none.
    pub(super) fn instances(&self) -> &[Instance] {
        match self {
            Self::Live(instances) => instances,
            Self::Tombstone(_) => &[],
        }
    }

    pub(super) fn is_serving(&self) -> bool {
        self.instances().iter().any(Instance::is_serving)
    }
}

impl Registry {
    /// Records a change that this node made to a persistent instance or to an override.
    pub fn record_change(
        &self,
        service: &ServiceKey,
        address: InstanceAddress,
        diff: impl Into<InstanceDiff>,
        cause: ChangeCause,
    ) {
        let mut state = self.state.write();
        state.journal_change(service, None, address, diff, cause);
        state.suspect(service, Suspicion::Changed);
    }

    /// Returns and clears the journal.
    pub fn take_journal(&self) -> InstanceJournal {
        std::mem::take(&mut self.state.write().journal)
    }

    /// Adds a service to those that [`Registry::take_suspects`] returns.
    pub fn suspect(&self, service: &ServiceKey, suspicion: Suspicion) {
        self.state.write().suspect(service, suspicion);
    }

    /// Removes and returns up to `max` services that a change on any node may have taken down, each
    /// with the time at which this node saw it lose an instance. Namespaces take turns.
    pub fn take_suspects(&self, max: usize) -> Vec<(ServiceKey, Option<u64>)> {
        self.state.write().suspects.take(max)
    }

    /// Returns whether any record of a service has a serving instance. This is much cheaper than
    /// [`Registry::view`], but also counts a superseded record until it ends.
    #[must_use]
    pub fn has_serving_record(&self, service: &ServiceKey) -> bool {
        self.read().registrations(service).any(|record| record.data.is_serving())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(namespace: &str, number: usize) -> ServiceKey {
        ServiceKey::new(namespace, "G", &number.to_string()).unwrap()
    }

    #[test]
    fn flood_of_suspects_neither_hides_nor_delays_another_namespace() {
        let mut queue = SuspectQueue::default();
        (0..MAX_SUSPECTS + 9).for_each(|number| queue.insert(&service("shop", number), None));
        for lost_ms in [Some(7), None] {
            queue.insert(&service("pay", 0), lost_ms);
        }
        let first = queue.take(300);
        assert!(first.len() == 300 && first.contains(&(service("pay", 0), Some(7))));
        assert_eq!(queue.take(usize::MAX).len(), MAX_SUSPECTS - 299);
        assert!(queue.total == 0 && queue.by_namespace.is_empty());
    }

    #[test]
    fn full_journal_admits_another_namespace() {
        let total = MAX_QUIET_CHANGES;
        let other_changes = EntryCounts { total, by_namespace: [("shop".into(), total)].into() };
        let mut journal = InstanceJournal { other_changes, ..InstanceJournal::default() };
        let admits = |name| journal.admits(&service(name, 0), ChangeCause::ConnectionClosed);
        assert_eq!(["shop", "pay"].map(admits), [false, true]);
    }
}
