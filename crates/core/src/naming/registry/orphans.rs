//! Cleanup of orphaned instances, whose owner node is unreachable. Most are removed after a grace
//! period. Mass-removal protection retains them longer if a service would lose too many instances.
//!
//! A node can leave many records behind, and registrations wait for the registry lock. The sweep
//! therefore runs in batches, and revisits a service only when it changes or a deadline passes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::liveness::HeartbeatTimeouts;
use super::node_records::{NodeRecords, SetId, SyncState};
use super::silence::{OrphanSilence, SilenceRule};
use super::{RecordData, RecordState, Registration, Registry, RegistryState};
use crate::naming::change::{ChangeCause, ChangeEffect};
use crate::naming::instance::{Instance, InstanceAddress};
use crate::naming::key::{ClientId, ServiceKey};

/// Records swept per lock acquisition, about one millisecond of work.
const SWEEP_BATCH_RECORDS: usize = 1000;

/// The policy for removing the instances of an unreachable node.
#[derive(Debug, Clone, Copy)]
pub struct OrphanPolicy {
    /// The grace period before orphaned instances are removed.
    pub grace: Duration,
    /// The instances of gRPC clients are retained beyond the grace period if the instances of all
    /// unreachable nodes make up more than this percentage of their service's instances.
    pub protect_percent: usize,
    /// The time after which all orphaned instances are removed, including retained ones.
    pub max_retention: Duration,
}

/// The result of sweeping one service: what remains of its instances in an orphaned record set.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct OrphanCounts {
    /// The number of instances retained by mass-removal protection.
    retained: usize,
    /// The shortest delete timeout among the remaining HTTP clients. The service is swept again
    /// once they have been silent for that long.
    due: Option<Duration>,
}

/// The progress of the sweep that removes the expired instances of one orphaned record set.
#[derive(Debug, Default)]
pub(super) struct SweepProgress {
    /// Every service with a record up to this version has been swept.
    upto: u64,
    /// The swept services that still have instances in the set.
    remaining: BTreeMap<ServiceKey, OrphanCounts>,
    /// The services in `remaining` that changed since they were swept.
    changed: BTreeSet<ServiceKey>,
    /// The services in `remaining`, ordered by [`OrphanCounts::due`].
    due: BTreeSet<(Duration, ServiceKey)>,
    /// The services in `remaining` with retained instances, and the number of those instances.
    retaining: BTreeSet<ServiceKey>,
    retained: usize,
}

impl SweepProgress {
    pub(super) fn mark_changed(&mut self, service: &ServiceKey) {
        if self.remaining.contains_key(service) {
            self.changed.insert(service.clone());
        }
    }

    fn remove(&mut self, service: &ServiceKey) {
        self.changed.remove(service);
        let Some(OrphanCounts { retained, due }) = self.remaining.remove(service) else { return };
        self.retaining.remove(service);
        self.retained -= retained;
        if let Some(due) = due {
            self.due.remove(&(due, service.clone()));
        }
    }

    fn insert(&mut self, service: ServiceKey, remaining: OrphanCounts) {
        self.retaining.extend((remaining.retained > 0).then(|| service.clone()));
        self.retained += remaining.retained;
        self.due.extend(remaining.due.map(|due| (due, service.clone())));
        self.remaining.insert(service, remaining);
    }

    /// Returns a service to sweep again: one that changed, one whose delete timeout has passed or,
    /// if `is_expired`, one with retained instances.
    fn next(&self, silence: OrphanSilence, is_expired: bool) -> Option<ServiceKey> {
        let due = self.due.first().filter(|(due, _)| *due < silence.heartbeats).map(|it| &it.1);
        let expired = || self.retaining.first().filter(|_| is_expired);
        self.changed.first().or(due).or_else(expired).cloned()
    }
}

impl RegistryState {
    pub(super) fn is_orphaned(&self, set: SetId) -> bool {
        let sync_state = self.sets.get(&set).map(|set| set.sync_state);
        matches!(sync_state, Some(SyncState::Orphaned(_)))
    }

    /// Changes the sync state of a record set. This can change which registration wins at any
    /// instance address, so all orphan sweeps restart.
    pub(super) fn set_sync_state(&mut self, id: SetId, sync_state: SyncState) {
        if let Some(set) = self.sets.get_mut(&id)
            && set.sync_state != sync_state
        {
            set.sync_state = sync_state;
            set.is_complete = false;
            self.sweeps.clear();
        }
    }

    /// Sweeps one batch of an orphaned set. Returns true if work remains.
    fn sweep_batch(&mut self, id: SetId, silence: OrphanSilence, policy: &OrphanPolicy) -> bool {
        // Stop if the set's owner became reachable again between two batches.
        if !self.is_orphaned(id) {
            return false;
        }
        let is_expired = silence.connections >= policy.max_retention;
        let mut sweep = self.sweeps.remove(&id).unwrap_or_default();
        let mut visited = 0;
        while visited < SWEEP_BATCH_RECORDS {
            visited += 1;
            let service = match self.sets.get(&id).and_then(|set| set.after(sweep.upto)) {
                Some(record) => {
                    sweep.upto = record.version;
                    let is_live = matches!(record.data, RecordData::Live(_));
                    if !is_live || sweep.remaining.contains_key(&record.service) {
                        continue;
                    }
                    record.service.clone()
                }
                None => match sweep.next(silence, is_expired) {
                    Some(service) => service,
                    None => {
                        let is_over = is_expired && sweep.remaining.is_empty();
                        let has_more = is_over && self.drop_set_batch(id);
                        if has_more || !is_over {
                            self.sweeps.insert(id, sweep);
                        }
                        return has_more;
                    }
                },
            };
            sweep.remove(&service);
            visited += self.services.get(&service).map_or(0, |entry| entry.records.len());
            if let Some(remaining) = self.sweep_service(&service, id, silence, policy) {
                sweep.insert(service, remaining);
            }
        }
        self.sweeps.insert(id, sweep);
        true
    }

    /// Removes a service's expired records from an orphaned set, and returns what remains.
    fn sweep_service(
        &mut self,
        service: &ServiceKey,
        id: SetId,
        silence: OrphanSilence,
        policy: &OrphanPolicy,
    ) -> Option<OrphanCounts> {
        let records = self.services.get(service)?.records.iter();
        let set_records =
            records.filter(|((_, set), _)| *set == id).map(|(_, entry)| &entry.record);
        let live = set_records.filter(|record| matches!(record.data, RecordData::Live(_)));
        let (heartbeat_records, connection_records): (Vec<_>, Vec<_>) =
            live.cloned().partition(|record| record.client.uses_heartbeats());
        let is_expired = silence.connections >= policy.max_retention;
        let mut remaining = OrphanCounts::default();
        let mut expired = Vec::new();
        for record in heartbeat_records {
            // An HTTP client can send heartbeats to any node, so the loss of its owner node does
            // not explain missing ones. Its instances expire by their own delete timeout, without
            // mass-removal protection.
            let timeout = self.max_delete_timeout(&record).min(policy.max_retention);
            if silence.heartbeats > timeout {
                expired.push(record);
            } else {
                remaining.due = Some(remaining.due.map_or(timeout, |due| due.min(timeout)));
            }
        }
        self.remove_lost(service, id, &expired);
        if !connection_records.is_empty() {
            let sets = self.instance_sets(service);
            let lost = sets.iter().filter(|set| **set == id).count();
            let all = sets.len();
            // Count all unreachable nodes together, or each could stay below the threshold.
            let orphaned = sets.iter().filter(|set| self.is_orphaned(**set)).count();
            if lost > 0 && orphaned * 100 > all * policy.protect_percent && !is_expired {
                remaining.retained = lost;
            } else {
                if lost > 0 {
                    tracing::info!(%service, lost, all, "removed the ephemeral instances of an unreachable node");
                }
                self.remove_lost(service, id, &connection_records);
            }
        }
        (remaining != OrphanCounts::default()).then_some(remaining)
    }

    /// Drops records of an orphaned set, and journals the instances whose clients have not moved.
    fn remove_lost(&mut self, service: &ServiceKey, id: SetId, records: &[Arc<Registration>]) {
        if records.is_empty() {
            return;
        }
        let listed = self.addresses(service).into_iter().filter(|(_, (_, _, set, _))| *set == id);
        let mut listed: BTreeSet<_> = listed.map(|(address, _)| address).collect();
        for record in records {
            let client = Some(&record.client);
            let cause = ChangeCause::NodeLost;
            let addresses = record.data.instances().iter().map(Instance::instance_address);
            for address in addresses.filter(|address| listed.remove(address)) {
                self.journal_change(service, client, address, ChangeEffect::Removed, cause);
            }
            self.drop_orphan(id, record.version);
        }
    }

    /// Returns the longest delete timeout among the record's instances.
    fn max_delete_timeout(&self, record: &Registration) -> Duration {
        let RecordData::Live(instances) = &record.data else { return Duration::ZERO };
        let timeouts = self.timeouts(&record.service, instances);
        timeouts.iter().map(HeartbeatTimeouts::delete_timeout).max().unwrap_or_default()
    }

    /// Drops one batch of records from a record set that is no longer needed, or the set itself
    /// once it is empty. Returns true if work remains.
    fn drop_set_batch(&mut self, id: SetId) -> bool {
        let rest = self.sets.get(&id).into_iter().flat_map(|set| set.all());
        let rest: Vec<u64> = rest.take(SWEEP_BATCH_RECORDS).map(|record| record.version).collect();
        if rest.is_empty() {
            self.sets.remove(&id);
            self.pending_heartbeats.remove(&id);
            return false;
        }
        rest.into_iter().for_each(|version| self.drop_orphan(id, version));
        true
    }
}

impl Registry {
    /// Marks a node as unreachable: its record sets become orphaned and are later swept.
    pub fn mark_unreachable(&self, node: u64, now: Instant) {
        self.write(|contents| {
            let live = |(id, set): (&SetId, &NodeRecords)| {
                (id.node == node && set.sync_state == SyncState::Live).then_some(*id)
            };
            let orphaned: Vec<_> = contents.sets.iter().filter_map(live).collect();
            contents.orphan_sets(&orphaned, now);
        });
    }

    /// Records whether this node reaches no majority of the voters.
    pub fn set_minority(&self, is_minority: bool) {
        self.state.write().is_minority = is_minority;
    }

    /// Drops an orphaned set whose instances the cluster has already removed.
    pub fn drop_orphaned(&self, id: SetId) {
        while self.write(|contents| contents.is_orphaned(id) && contents.drop_set_batch(id)) {}
        self.state.write().sweeps.remove(&id);
    }

    /// Removes expired orphaned instances. Returns the number that mass-removal protection retains.
    pub fn sweep_orphans(
        &self,
        now: Instant,
        policy: &OrphanPolicy,
        rule: &impl SilenceRule,
    ) -> usize {
        let mut retained = 0;
        for (id, since) in self.peer_sets() {
            let silence = since.and_then(|since| rule.of_orphans(id, since, now));
            let Some(silence) = silence.filter(|it| it.connections >= policy.grace) else {
                continue;
            };
            while self.write(|contents| contents.sweep_batch(id, silence, policy)) {}
            retained += self.read().sweeps.get(&id).map_or(0, |sweep| sweep.retained);
        }
        retained
    }
}

impl RegistryState {
    /// Drops a record of an orphaned set. If the owner returns, the set needs a full sync.
    fn drop_orphan(&mut self, id: SetId, version: u64) {
        self.drop_version(id, version);
        if let Some(set) = self.sets.get_mut(&id) {
            set.mark_incomplete();
        }
    }

    /// Marks these sets as orphaned, and drops their records that were deregistered on other nodes.
    pub(super) fn orphan_sets(&mut self, ids: &[SetId], since: Instant) {
        if ids.is_empty() {
            return;
        }
        ids.iter().for_each(|id| self.set_sync_state(*id, SyncState::Orphaned(since)));
        let tombstones = self.sets.values().flat_map(NodeRecords::tombstones);
        let services: BTreeSet<_> = tombstones.map(|record| record.service.clone()).collect();
        services.iter().for_each(|service| self.prune(service));
    }

    /// Drops a service's orphaned records that a tombstone overrides. The records could otherwise
    /// outlive the tombstone and reappear.
    pub(super) fn prune(&mut self, service: &ServiceKey) {
        if !self.sets.values().any(|set| matches!(set.sync_state, SyncState::Orphaned(_))) {
            return;
        }
        let Some(entry) = self.services.get(service) else { return };
        let is_live_orphan = |(_, set): &(ClientId, SetId), entry: &RecordState| {
            matches!(entry.record.data, RecordData::Live(_)) && self.is_orphaned(*set)
        };
        if !entry.records.iter().any(|(key, entry)| is_live_orphan(key, entry)) {
            return;
        }
        let mut addresses: BTreeMap<&InstanceAddress, u64> = BTreeMap::new();
        let mut clients: BTreeMap<&ClientId, u64> = BTreeMap::new();
        for ((client, _), RecordState { record, .. }) in &entry.records {
            let RecordData::Tombstone(tombstones) = &record.data else { continue };
            for address in tombstones {
                let timestamp = addresses.entry(address).or_default();
                *timestamp = record.timestamp.max(*timestamp);
                let timestamp = clients.entry(client).or_default();
                *timestamp = record.timestamp.max(*timestamp);
            }
        }
        let mut covered = Vec::new();
        for ((client, set), RecordState { record, .. }) in &entry.records {
            let RecordData::Live(instances) = &record.data else { continue };
            if !self.is_orphaned(*set) {
                continue;
            }
            let is_older = |timestamp: Option<&u64>| {
                timestamp.is_some_and(|timestamp| record.timestamp <= *timestamp)
            };
            let is_covered = is_older(clients.get(client))
                || instances.iter().any(|it| is_older(addresses.get(&it.instance_address())));
            if is_covered {
                covered.push((*set, Arc::clone(record)));
            }
        }
        // Every node drops these records, but only the one that received the request reports it.
        for (_, record) in &covered {
            if self.is_deregistered_after_reconnect(record, Some(self.local_set)) {
                self.journal_replacement(service, &record.client, &[], ChangeCause::Deregistered);
            }
        }
        covered.into_iter().for_each(|(set, record)| self.drop_orphan(set, record.version));
    }
}
