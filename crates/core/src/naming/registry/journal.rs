//! The journal of the instance changes that this node made, and the services that may be down.
//!
//! The server takes the journal about once a second, so its limits also cap the CPU time that the
//! timeline costs. A change beyond the limits is only counted.

use std::collections::{BTreeMap, HashMap};

use super::{RecordData, Registration, Registry, RegistryState};
use crate::naming::change::{ChangeCause, ChangeEffect, JournalEntry};
use crate::naming::instance::{Instance, InstanceAddress};
use crate::naming::key::{ClientId, ServiceKey};

/// Maximum number of registrations, and separately of other changes, which explain incidents.
const MAX_ENTRIES: usize = 1000;
/// Further entries for quiet services, so that a flapping service does not crowd them out.
const RESERVED_ENTRIES: usize = 250;
/// A service with fewer entries than this is quiet.
const QUIET_ENTRIES: usize = 8;
/// Maximum number of records that are visited to recognize clients that moved.
const MAX_VISITED_RECORDS: usize = 100_000;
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
    registrations: usize,
    other_changes: usize,
    visited: usize,
}

impl InstanceJournal {
    fn count_for(&mut self, cause: ChangeCause) -> &mut usize {
        if cause == ChangeCause::ClientRequest {
            &mut self.registrations
        } else {
            &mut self.other_changes
        }
    }

    /// Returns whether there is room for a change, and otherwise counts it as dropped.
    fn admits(&mut self, service: &ServiceKey, cause: ChangeCause) -> bool {
        let count = *self.count_for(cause);
        if count < MAX_ENTRIES {
            return true;
        }
        let journal = self.services.get_mut(service);
        let is_quiet = journal.as_ref().is_none_or(|it| it.entries.len() < QUIET_ENTRIES);
        if is_quiet && count < MAX_ENTRIES + RESERVED_ENTRIES {
            return true;
        }
        *journal.map_or(&mut self.dropped, |it| &mut it.dropped) += 1;
        false
    }
}

/// The reason to check whether a service is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Suspicion {
    /// The service changed, but it may never have had an instance.
    Changed,
    /// This node saw a registration end.
    LostInstance,
}

/// The fields of an [`InstanceAddress`], borrowed.
fn location(instance: &Instance) -> (u16, &str, &str) {
    (instance.port, &instance.ip, instance.cluster())
}

impl RegistryState {
    pub(super) fn suspect(&mut self, service: &ServiceKey, suspicion: Suspicion) {
        if self.suspects.len() < MAX_SUSPECTS {
            let known = self.suspects.entry(service.clone()).or_insert(suspicion);
            *known = suspicion.max(*known);
        }
    }

    pub(super) fn journal_change(
        &mut self,
        service: &ServiceKey,
        client: Option<&ClientId>,
        address: InstanceAddress,
        effect: ChangeEffect,
        cause: ChangeCause,
    ) {
        if self.journal.admits(service, cause) {
            let (time_ms, client) = (self.wall_ms.read(), client.cloned());
            let entry = JournalEntry { time_ms, address, client, effect, cause };
            *self.journal.count_for(cause) += 1;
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
        let is_replaced = after.len() == 1 && changed.values().all(|(old, _)| old.is_none());
        let omitted = if is_replaced { ChangeCause::Replaced } else { ChangeCause::Deregistered };
        let removal_cause = if cause == ChangeCause::ClientRequest { omitted } else { cause };
        let removed = removed
            .into_values()
            .map(|it| (it.instance_address(), ChangeEffect::Removed, removal_cause));
        let changed = changed.into_values().filter_map(|(before, after)| {
            ChangeEffect::between(before, after).map(|it| (after.instance_address(), it, cause))
        });
        let changes: Vec<_> = removed.chain(changed).collect();
        self.journal.visited += visited;
        for (address, effect, cause) in changes {
            self.journal_change(service, Some(client), address, effect, cause);
        }
    }

    fn registrations(&self, service: &ServiceKey) -> impl Iterator<Item = &Registration> {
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
        effect: ChangeEffect,
        cause: ChangeCause,
    ) {
        let mut state = self.state.write();
        state.journal_change(service, None, address, effect, cause);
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

    /// Removes and returns up to `max` services that a change on any node may have taken down.
    pub fn take_suspects(&self, max: usize) -> Vec<(ServiceKey, Suspicion)> {
        self.state.write().suspects.extract_if(|_, _| true).take(max).collect()
    }

    /// Returns whether any record of a service has a serving instance. This is much cheaper than
    /// [`Registry::view`], but also counts a superseded record until it ends.
    #[must_use]
    pub fn has_serving_record(&self, service: &ServiceKey) -> bool {
        self.read().registrations(service).any(|record| record.data.is_serving())
    }
}
