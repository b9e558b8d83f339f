//! One node's versioned records, and their replication by deltas.
//!
//! A replica requests the changes after the version that it has. Each record is sent once, at its
//! newest version. A digest over all versions shows whether both sides have the same records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::{RecordData, RecordState, RecordVersion, Registration, Registry, RegistryState};

/// Maximum number of records per delta. That many typical records take about 500 KB.
const MAX_DELTA_RECORDS: usize = 2000;
/// A delta takes no more records once it has this many instances. One record can have many.
const MAX_DELTA_INSTANCES: usize = 2000;
/// A delta takes no more records once its addresses and metadata reach this many bytes. This keeps
/// it below the 64 MiB limit on peer messages, and bounds what a broken connection loses.
const MAX_DELTA_STRING_BYTES: usize = 256 << 10;

/// The ID of a record set: the registrations received by one process (incarnation) of a node.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct SetId {
    /// The ID of the owning node.
    pub node: u64,
    /// The node's incarnation, which increases with each start.
    pub epoch: u64,
}

impl SetId {
    /// Sorts before all other IDs.
    pub(super) const FIRST: Self = Self { node: 0, epoch: 0 };
}

/// Whether a record set is this node's own, replicated from a reachable node, or orphaned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SyncState {
    /// This node owns the set.
    Own,
    /// The set is synced from its owner, which is reachable.
    Live,
    /// The set has been orphaned since this time: its owner is unreachable or has restarted.
    Orphaned(Instant),
}

/// The records of one node incarnation, by version.
#[derive(Debug)]
pub(super) struct NodeRecords {
    pub(super) sync_state: SyncState,
    version: u64,
    by_version: BTreeMap<u64, Arc<Registration>>,
    /// The versions of the tombstones.
    tombstones: BTreeSet<u64>,
    digest: u64,
    /// Tombstones up to this version have been purged.
    purged: u64,
    /// Whether this copy may differ from the owner's set, so that the next sync must be a full one.
    is_partial: bool,
    /// Whether this copy's digest matched the owner's at the end of the last sync, and the owner has
    /// been reachable since.
    pub(super) is_complete: bool,
    /// The record versions received so far in a full sync. Other records are dropped when it ends.
    fetched: Option<BTreeSet<u64>>,
}

/// Returns a record version's contribution to its set's digest, which is the sum of these values.
const fn version_digest(version: u64) -> u64 {
    let mixed = (version ^ (version >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

impl NodeRecords {
    pub(super) const fn new(sync_state: SyncState) -> Self {
        Self {
            sync_state,
            version: 0,
            by_version: BTreeMap::new(),
            tombstones: BTreeSet::new(),
            digest: 0,
            purged: 0,
            is_partial: false,
            is_complete: false,
            fetched: None,
        }
    }

    pub(super) const fn version(&self) -> u64 {
        self.version
    }

    pub(super) const fn next_version(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    /// Returns the number of records, including tombstones.
    pub(super) fn len(&self) -> usize {
        self.by_version.len()
    }

    pub(super) fn get(&self, version: u64) -> Option<&Arc<Registration>> {
        self.by_version.get(&version)
    }

    /// Iterates over the records in version order.
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Registration>> {
        self.by_version.values()
    }

    /// Returns the first record after `version`.
    pub(super) fn after(&self, version: u64) -> Option<&Arc<Registration>> {
        self.by_version.range(version + 1..).next().map(|(_, record)| record)
    }

    /// Iterates over the tombstones.
    pub(super) fn tombstones(&self) -> impl Iterator<Item = &Arc<Registration>> {
        self.tombstones.iter().filter_map(|version| self.by_version.get(version))
    }

    /// Returns the version of the oldest tombstone.
    pub(super) fn oldest_tombstone(&self) -> Option<u64> {
        self.tombstones.first().copied()
    }

    pub(super) fn insert(&mut self, record: &Arc<Registration>) {
        let version = record.version;
        if matches!(record.data, RecordData::Tombstone(_)) {
            self.tombstones.insert(version);
        }
        if self.by_version.insert(version, Arc::clone(record)).is_none() {
            self.digest = self.digest.wrapping_add(version_digest(version));
        }
    }

    pub(super) fn remove(&mut self, version: u64) -> Option<Arc<Registration>> {
        let record = self.by_version.remove(&version)?;
        self.digest = self.digest.wrapping_sub(version_digest(version));
        if matches!(record.data, RecordData::Tombstone(_)) {
            self.tombstones.remove(&version);
        }
        Some(record)
    }

    /// Marks this copy of the set as incomplete, so that the next sync fetches all records.
    pub(super) const fn mark_incomplete(&mut self) {
        self.is_partial = true;
    }

    pub(super) const fn purge_to(&mut self, version: u64) {
        if version > self.purged {
            self.purged = version;
        }
    }
}

/// A range of changes to a record set.
#[derive(Debug, Clone, PartialEq)]
pub struct Delta {
    /// The set that the changes belong to.
    pub set: SetId,
    /// The version after which the delta starts. 0 starts a full sync.
    pub(super) since: u64,
    /// The last version that the delta covers.
    pub(super) upto: u64,
    /// The set's current version.
    pub(super) version: u64,
    pub(super) purged: u64,
    pub(super) records: Vec<Arc<Registration>>,
    /// The digest of the entire set. Present only in the last delta of a sync.
    pub(super) digest: Option<u64>,
    pub(super) clock_us: u64,
}

impl Delta {
    /// Returns the version of the sender's set.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns the version after which the next delta starts, or `None` if this is the last.
    #[must_use]
    pub fn upto(&self) -> Option<u64> {
        if self.digest.is_none() { Some(self.upto) } else { None }
    }
}

impl RegistryState {
    fn delta(&self, id: SetId, since: u64) -> Option<Delta> {
        let set = self.sets.get(&id)?;
        // A `since` beyond the set's version is invalid, so start a full sync. A very old `since`
        // is allowed. The requesting node may then keep records whose tombstones were already
        // purged, but it detects that by the digest and requests a full sync.
        let since = if since > set.version { 0 } else { since };
        let mut records = Vec::new();
        let mut instances = 0;
        let mut bytes = 0;
        let mut is_last = true;
        for record in set.by_version.range(since + 1..).map(|(_, record)| record) {
            if records.len() >= MAX_DELTA_RECORDS
                || instances >= MAX_DELTA_INSTANCES
                || bytes >= MAX_DELTA_STRING_BYTES
            {
                is_last = false;
                break;
            }
            instances += match &record.data {
                RecordData::Live(instances) => instances.len(),
                RecordData::Tombstone(addresses) => addresses.len(),
            };
            bytes += record.data.text_bytes();
            records.push(Arc::clone(record));
        }
        let last = records.last().map_or(since, |record| record.version);
        Some(Delta {
            set: id,
            since,
            upto: if is_last { set.version } else { last },
            version: set.version,
            purged: set.purged,
            records,
            digest: is_last.then_some(set.digest),
            clock_us: self.now_us(),
        })
    }

    /// Returns whether another node may have records that this node lacks.
    pub(super) fn may_lack_records(&self) -> bool {
        self.sets.values().any(|set| match set.sync_state {
            SyncState::Own => false,
            SyncState::Live => !set.is_complete,
            SyncState::Orphaned(_) => true,
        })
    }

    /// Marks the sets of a node's earlier incarnations as orphaned.
    fn orphan_older_epochs(&mut self, id: SetId, now: Instant) {
        let is_older = |(existing, set): (&SetId, &NodeRecords)| {
            let is_older = existing.node == id.node && existing.epoch < id.epoch;
            (is_older && set.sync_state == SyncState::Live).then_some(*existing)
        };
        let orphaned: Vec<_> = self.sets.iter().filter_map(is_older).collect();
        self.orphan_sets(&orphaned, now);
    }

    /// Marks a new or orphaned record set as live, and orphans the sets of its node's earlier
    /// incarnations.
    fn mark_live(&mut self, id: SetId, now: Instant) {
        self.orphan_older_epochs(id, now);
        let set = self.sets.entry(id).or_insert_with(|| NodeRecords::new(SyncState::Live));
        if set.sync_state != SyncState::Own {
            self.set_sync_state(id, SyncState::Live);
        }
    }

    fn apply_delta(&mut self, delta: Delta, now: Instant) -> bool {
        let Delta { set: id, since, upto, version: _, purged, records, digest, clock_us } = delta;
        self.clock_us.fetch_max(clock_us, Ordering::Relaxed);
        if id == self.local_set {
            return false;
        }
        let Some(set) = self.sets.get_mut(&id) else { return false };
        if since == 0 {
            set.fetched = Some(BTreeSet::new());
            set.is_partial = false;
        } else if since > set.version || upto < set.version {
            // Ignore a delta that is out of order: either it is stale or an earlier one is missing.
            return false;
        }
        for record in records {
            let Some(set) = self.sets.get_mut(&id) else { return false };
            if let Some(fetched) = &mut set.fetched {
                fetched.insert(record.version);
            }
            if !set.by_version.contains_key(&record.version) {
                self.apply_record(id, &record, now);
            }
        }
        let Some(set) = self.sets.get_mut(&id) else { return false };
        set.version = upto;
        let Some(digest) = digest else { return false };
        let stale: Vec<u64> = match set.fetched.take() {
            Some(received) => set
                .by_version
                .keys()
                .copied()
                .filter(|version| !received.contains(version))
                .collect(),
            None => Vec::new(),
        };
        stale.into_iter().for_each(|version| self.drop_version(id, version));
        self.purge(id, purged);
        let Some(set) = self.sets.get_mut(&id) else { return false };
        if set.digest != digest {
            // The replica has diverged, so force a full sync.
            set.mark_incomplete();
        }
        set.is_complete = set.digest == digest;
        set.is_complete
    }

    /// Applies a delta that does not come from the set's owner, unless the owner is reachable.
    fn apply_orphaned(&mut self, delta: Delta, since: Instant) -> bool {
        let id = delta.set;
        if self.sets.contains_key(&id) && !self.is_orphaned(id) {
            return false;
        }
        self.mark_live(id, since);
        self.apply_delta(delta, since);
        self.orphan_sets(&[id], since);
        true
    }

    fn apply_record(&mut self, id: SetId, record: &Arc<Registration>, now: Instant) {
        let Registration { service, client, timestamp: stamp, data: published, .. } = &**record;
        let local_record = self
            .put(id, RecordState { record: Arc::clone(record), last_heartbeat: now, trail: None });
        // If the client registered again on another node, keep this node's record. The newer record
        // wins on every node that has it, but some peers may not have received it yet. This node's
        // record expires when its heartbeats stop.
        let is_deregistered = local_record.is_some_and(|local_record| match published {
            RecordData::Live(_) => false,
            RecordData::Tombstone(addresses) => {
                let is_live = matches!(local_record.data, RecordData::Live(_));
                is_live && local_record.timestamp <= *stamp && !addresses.is_empty()
            }
        });
        if is_deregistered {
            // The client deregistered on another node, so end this node's record too. The other
            // node's tombstone already lists the addresses, so this one needs none.
            self.write_own(service, client, RecordData::Tombstone(Box::default()), 0, now);
        }
    }

    /// Purges the tombstones up to version `upto`.
    pub(super) fn purge(&mut self, id: SetId, upto: u64) {
        let Some(set) = self.sets.get_mut(&id) else { return };
        set.purge_to(upto);
        let old: Vec<_> = set.tombstones.range(..=upto).copied().collect();
        old.into_iter().for_each(|version| self.drop_version(id, version));
    }
}

impl Registry {
    /// Returns the changes after version `known` to the record set that this node owns. If there
    /// are none, waits up to `max_wait` and may return an empty delta.
    pub async fn wait_for_delta(&self, known: RecordVersion, max_wait: Duration) -> Option<Delta> {
        let me = self.local_set();
        let since = if known.set == me { known.version } else { 0 };
        let is_current = || {
            let contents = self.read();
            known.set == me && contents.sets.get(&me).is_some_and(|set| set.version == since)
        };
        let notified = self.own_set_notify.notified();
        let mut notified = std::pin::pin!(notified);
        notified.as_mut().enable();
        if is_current() {
            // After a timeout, return an empty delta, which shows the requesting node that this
            // node is alive.
            drop(timeout(max_wait, notified).await);
        }
        self.read().delta(me, since)
    }

    /// Returns the changes to record set `set` after version `since`, or `None` if the set is
    /// unknown.
    #[must_use]
    pub fn delta_since(&self, set: SetId, since: u64) -> Option<Delta> {
        self.read().delta(set, since)
    }

    /// Returns the full contents of all known record sets, including this node's own, as deltas.
    #[must_use]
    pub fn parts(&self) -> Vec<Delta> {
        let ids: Vec<_> = self.read().sets.keys().copied().collect();
        let mut parts = Vec::new();
        for id in ids {
            let mut since = Some(0);
            while let Some(next_delta) = since.and_then(|since| self.delta_since(id, since)) {
                since = next_delta.upto();
                parts.push(next_delta);
            }
        }
        parts
    }

    /// Applies a delta from the node that owns the set. Returns true if this node's copy is now
    /// complete. [`Registry::synced_version`] returns the start of the next delta.
    pub fn apply_delta(&self, delta: Delta, now: Instant) -> bool {
        self.write(|contents| {
            contents.mark_live(delta.set, now);
            contents.apply_delta(delta, now)
        })
    }

    /// Applies a delta and marks its record set as orphaned, unless this node's copy of the set is
    /// live or at least as new. Never shortens a grace period that has begun. Returns whether the
    /// delta was applied.
    pub fn restore_orphaned(&self, delta: Delta, orphaned_since: Instant) -> bool {
        self.write(|contents| {
            let since = match contents.sets.get(&delta.set).map(|it| (it.sync_state, it.version)) {
                Some((_, version)) if delta.since == 0 && version >= delta.version => return false,
                Some((SyncState::Orphaned(since), _)) => orphaned_since.max(since),
                Some((SyncState::Own | SyncState::Live, _)) | None => orphaned_since,
            };
            contents.apply_orphaned(delta, since)
        })
    }

    /// Like [`Registry::restore_orphaned`], but replaces this node's copy of the set whatever its
    /// version and age.
    pub fn replace_orphaned(&self, delta: Delta, orphaned_since: Instant) -> bool {
        self.write(|contents| contents.apply_orphaned(delta, orphaned_since))
    }

    /// Returns the version from which to request the next delta of a node's newest set.
    #[must_use]
    pub fn synced_version(&self, node: u64) -> RecordVersion {
        let contents = self.read();
        let newest = contents.sets.range(..=SetId { node, epoch: u64::MAX }).next_back();
        let newest = newest.filter(|(id, _)| id.node == node);
        newest.map_or(RecordVersion { set: SetId { node, epoch: 0 }, version: 0 }, |(id, set)| {
            RecordVersion { set: *id, version: if set.is_partial { 0 } else { set.version } }
        })
    }

    /// Marks the sets of all nodes outside `members` as orphaned.
    pub fn retain_members(&self, members: &[u64], now: Instant) {
        let others: Vec<u64> = self
            .peer_sets()
            .into_iter()
            .filter(|(id, since)| since.is_none() && !members.contains(&id.node))
            .map(|(id, _)| id.node)
            .collect();
        others.into_iter().for_each(|node| self.mark_unreachable(node, now));
    }

    /// Returns whether `node` is this node or has a record set that is not orphaned.
    #[must_use]
    pub fn is_reachable(&self, node: u64) -> bool {
        let contents = self.read();
        let node_sets = contents.sets.iter().filter(|(id, _)| id.node == node);
        node_sets.into_iter().any(|(_, set)| !matches!(set.sync_state, SyncState::Orphaned(_)))
    }

    /// Returns whether this node has a complete, live replica of the set of each of `nodes`.
    #[must_use]
    pub fn is_synced_with(&self, nodes: &[u64]) -> bool {
        let contents = self.read();
        let is_complete = |node: &u64| {
            let mut node_sets = contents.sets.iter().filter(|(id, _)| id.node == *node);
            node_sets.any(|(_, set)| match set.sync_state {
                SyncState::Own => true,
                SyncState::Live => set.is_complete,
                SyncState::Orphaned(_) => false,
            })
        };
        nodes.iter().all(is_complete)
    }

    /// Returns the version of each known set.
    #[must_use]
    pub fn set_versions(&self) -> BTreeMap<SetId, u64> {
        self.read().sets.iter().map(|(id, set)| (*id, set.version)).collect()
    }

    /// Records a peer's current set ID, and marks the peer's earlier sets as orphaned.
    pub fn observe_peer_set(&self, other: SetId, now: Instant) {
        self.write(|contents| contents.orphan_older_epochs(other, now));
    }

    /// Returns all sets except this node's own, each with the time at which it was orphaned, if it
    /// was.
    #[must_use]
    pub fn peer_sets(&self) -> Vec<(SetId, Option<Instant>)> {
        let contents = self.read();
        let others = contents.sets.iter().filter(|(id, _)| **id != contents.local_set);
        others
            .map(|(id, set)| match set.sync_state {
                SyncState::Own | SyncState::Live => (*id, None),
                SyncState::Orphaned(since) => (*id, Some(since)),
            })
            .collect()
    }
}
