//! One node's versioned records, and their replication by deltas.
//!
//! A replica requests the changes after the version that it has. Each record is sent once, at its
//! newest version. A digest over all versions shows whether both sides have the same records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::{Contents, Published, Registration, Registry, Written};

/// Maximum records per delta, about 500 KB.
const DELTA_RECORDS: usize = 2000;
/// Instance count at which a delta ends. One record can have many instances.
const DELTA_INSTANCES: usize = 2000;
/// String bytes at which a delta ends. Peer messages are limited to 64 MiB.
const DELTA_TEXT_BYTES: usize = 4 << 20;

/// The ID of a record set. Each incarnation of a node has its own set.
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

/// The sync state of a record set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Upkeep {
    /// This node owns the set.
    Own,
    /// The set is synced from its owner, which is reachable.
    Live,
    /// The set has been orphaned since this time: its owner is unreachable or has restarted.
    Silent(Instant),
}

/// The records of one node incarnation, by version.
#[derive(Debug)]
pub(super) struct Set {
    pub(super) upkeep: Upkeep,
    version: u64,
    by_version: BTreeMap<u64, Arc<Registration>>,
    /// The versions of the tombstones.
    gone: BTreeSet<u64>,
    digest: u64,
    /// Tombstones up to this version have been purged.
    purged: u64,
    /// Whether this replica lacks records that the owner may still have.
    is_partial: bool,
    /// Whether the replica was complete after the last delta.
    is_whole: bool,
    /// The versions received so far during a full sync.
    fetched: Option<BTreeSet<u64>>,
}

/// Returns a version's contribution to the digest.
const fn share(version: u64) -> u64 {
    let mixed = (version ^ (version >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

impl Set {
    pub(super) const fn new(upkeep: Upkeep) -> Self {
        Self {
            upkeep,
            version: 0,
            by_version: BTreeMap::new(),
            gone: BTreeSet::new(),
            digest: 0,
            purged: 0,
            is_partial: false,
            is_whole: false,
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
    pub(super) fn gone(&self) -> impl Iterator<Item = &Arc<Registration>> {
        self.gone.iter().filter_map(|version| self.by_version.get(version))
    }

    /// Returns the version of the oldest tombstone.
    pub(super) fn first_gone(&self) -> Option<u64> {
        self.gone.first().copied()
    }

    pub(super) fn enter(&mut self, record: &Arc<Registration>) {
        let version = record.version;
        if matches!(record.published, Published::Gone(_)) {
            self.gone.insert(version);
        }
        if self.by_version.insert(version, Arc::clone(record)).is_none() {
            self.digest = self.digest.wrapping_add(share(version));
        }
    }

    pub(super) fn leave(&mut self, version: u64) -> Option<Arc<Registration>> {
        let record = self.by_version.remove(&version)?;
        self.digest = self.digest.wrapping_sub(share(version));
        if matches!(record.published, Published::Gone(_)) {
            self.gone.remove(&version);
        }
        Some(record)
    }

    /// Marks the replica as incomplete, which forces a full sync.
    pub(super) const fn misses_some(&mut self) {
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
    /// Returns the version after which the next delta starts, or `None` if this is the last.
    #[must_use]
    pub fn upto(&self) -> Option<u64> {
        if self.digest.is_none() { Some(self.upto) } else { None }
    }
}

impl Contents {
    fn delta(&self, id: SetId, since: u64) -> Option<Delta> {
        let set = self.sets.get(&id)?;
        // An old replica may hold records whose tombstones were purged. The digest detects that.
        let since = if since > set.version { 0 } else { since };
        let (mut records, mut instances, mut bytes) = (Vec::new(), 0, 0);
        let mut is_last = true;
        for record in set.by_version.range(since + 1..).map(|(_, record)| record) {
            if records.len() >= DELTA_RECORDS
                || instances >= DELTA_INSTANCES
                || bytes >= DELTA_TEXT_BYTES
            {
                is_last = false;
                break;
            }
            instances += match &record.published {
                Published::Live(instances) => instances.len(),
                Published::Gone(places) => places.len(),
            };
            bytes += record.published.text_bytes();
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
    pub(super) fn misses_some(&self) -> bool {
        self.sets.values().any(|set| match set.upkeep {
            Upkeep::Own => false,
            Upkeep::Live => !set.is_whole,
            Upkeep::Silent(_) => true,
        })
    }

    /// Marks the sets of a node's earlier incarnations as orphaned.
    fn end_older(&mut self, id: SetId, now: Instant) {
        let is_older = |(held, set): (&SetId, &Set)| {
            let is_older = held.node == id.node && held.epoch < id.epoch;
            (is_older && set.upkeep == Upkeep::Live).then_some(*held)
        };
        let fell: Vec<_> = self.sets.iter().filter_map(is_older).collect();
        self.fall_silent(&fell, now);
    }

    /// Marks a new or previously orphaned set as live.
    fn open(&mut self, id: SetId, now: Instant) {
        self.end_older(id, now);
        let set = self.sets.entry(id).or_insert_with(|| Set::new(Upkeep::Live));
        if set.upkeep != Upkeep::Own {
            self.stand(id, Upkeep::Live);
        }
    }

    fn take(&mut self, delta: Delta, now: Instant) -> bool {
        let Delta { set: id, since, upto, version: _, purged, records, digest, clock_us } = delta;
        self.clock_us = self.clock_us.max(clock_us);
        if id == self.me {
            return false;
        }
        let Some(set) = self.sets.get_mut(&id) else { return false };
        if since == 0 {
            set.fetched = Some(BTreeSet::new());
            set.is_partial = false;
        } else if since > set.version || upto < set.version {
            // The delta is out of order: either it is stale or an earlier one is missing.
            return false;
        }
        for record in records {
            let Some(set) = self.sets.get_mut(&id) else { return false };
            if let Some(fetched) = &mut set.fetched {
                fetched.insert(record.version);
            }
            if !set.by_version.contains_key(&record.version) {
                self.take_record(id, &record, now);
            }
        }
        let Some(set) = self.sets.get_mut(&id) else { return false };
        set.version = upto;
        let Some(digest) = digest else { return false };
        let left: Vec<u64> = match set.fetched.take() {
            Some(came) => {
                set.by_version.keys().copied().filter(|version| !came.contains(version)).collect()
            }
            None => Vec::new(),
        };
        left.into_iter().for_each(|version| self.drop_version(id, version));
        self.purge(id, purged);
        let Some(set) = self.sets.get_mut(&id) else { return false };
        if set.digest != digest {
            // The replica has diverged, so force a full sync.
            set.misses_some();
        }
        set.is_whole = set.digest == digest;
        set.is_whole
    }

    fn take_record(&mut self, id: SetId, record: &Arc<Registration>, now: Instant) {
        let Registration { service, client, stamp, published, .. } = &**record;
        let mine = self.put(id, Arc::clone(record), now);
        // A newer registration on another node wins wherever it is known. Keep this node's record
        // for peers that have not received the newer one; it expires when heartbeats stop.
        let is_taken_back = mine.is_some_and(|mine| match published {
            Published::Live(_) => false,
            Published::Gone(places) => {
                let is_live = matches!(mine.published, Published::Live(_));
                is_live && mine.stamp <= *stamp && !places.is_empty()
            }
        });
        if is_taken_back {
            // The other node's tombstone already lists the addresses.
            self.write_own(service, client, Published::Gone(Box::default()), 0, now);
        }
    }

    /// Purges the tombstones up to version `upto`.
    pub(super) fn purge(&mut self, id: SetId, upto: u64) {
        let Some(set) = self.sets.get_mut(&id) else { return };
        set.purge_to(upto);
        let old: Vec<_> = set.gone.range(..=upto).copied().collect();
        old.into_iter().for_each(|version| self.drop_version(id, version));
    }
}

impl Registry {
    /// Returns the changes to this node's own set after `known`. If there are none, waits up to
    /// `patience` and may return an empty delta.
    pub async fn news_for(&self, known: Written, patience: Duration) -> Option<Delta> {
        let me = self.me();
        let since = if known.set == me { known.version } else { 0 };
        let is_current = || {
            let contents = self.read();
            known.set == me && contents.sets.get(&me).is_some_and(|set| set.version == since)
        };
        let news = self.own.notified();
        let mut news = std::pin::pin!(news);
        news.as_mut().enable();
        if is_current() {
            // An empty delta tells the peer that this node is alive.
            drop(timeout(patience, news).await);
        }
        self.read().delta(me, since)
    }

    /// Returns the delta after version `since` for any known set.
    #[must_use]
    pub fn part_of(&self, set: SetId, since: u64) -> Option<Delta> {
        self.read().delta(set, since)
    }

    /// Returns all known sets as deltas, including this node's own.
    #[must_use]
    pub fn parts(&self) -> Vec<Delta> {
        let ids: Vec<_> = self.read().sets.keys().copied().collect();
        let mut parts = Vec::new();
        for id in ids {
            let mut since = Some(0);
            while let Some(part) = since.and_then(|since| self.part_of(id, since)) {
                since = part.upto();
                parts.push(part);
            }
        }
        parts
    }

    /// Applies a delta. Returns true if the replica is now complete. [`Registry::known_of`] returns
    /// the start of the next delta.
    pub fn take(&self, delta: Delta, now: Instant) -> bool {
        self.write(|contents| {
            contents.open(delta.set, now);
            contents.take(delta, now)
        })
    }

    /// Applies a delta of an orphaned set, unless the local replica is live or at least as new.
    pub fn remember(&self, delta: Delta, silent_since: Instant) {
        self.write(|contents| {
            let id = delta.set;
            if id == contents.me {
                return;
            }
            if let Some(held) = contents.sets.get(&id) {
                let is_newer = delta.since == 0 && held.version >= delta.version;
                if held.upkeep == Upkeep::Live || is_newer {
                    return;
                }
            }
            contents.open(id, silent_since);
            contents.take(delta, silent_since);
            contents.fall_silent(&[id], silent_since);
        });
    }

    /// Returns the version from which to request the next delta of a node's newest set.
    #[must_use]
    pub fn known_of(&self, node: u64) -> Written {
        let contents = self.read();
        let newest = contents.sets.range(..=SetId { node, epoch: u64::MAX }).next_back();
        let newest = newest.filter(|(id, _)| id.node == node);
        newest.map_or(Written { set: SetId { node, epoch: 0 }, version: 0 }, |(id, set)| Written {
            set: *id,
            version: if set.is_partial { 0 } else { set.version },
        })
    }

    /// Marks the sets of all nodes outside `members` as orphaned.
    pub fn keep_only(&self, members: &[u64], now: Instant) {
        let others: Vec<u64> = self
            .known_sets()
            .into_iter()
            .filter(|(id, since)| since.is_none() && !members.contains(&id.node))
            .map(|(id, _)| id.node)
            .collect();
        others.into_iter().for_each(|node| self.fell_silent(node, now));
    }

    /// Returns whether `node` is this node or has a live set.
    #[must_use]
    pub fn is_kept(&self, node: u64) -> bool {
        let contents = self.read();
        let of_node = contents.sets.iter().filter(|(id, _)| id.node == node);
        of_node.into_iter().any(|(_, set)| !matches!(set.upkeep, Upkeep::Silent(_)))
    }

    /// Returns whether this node has a complete, live replica of the set of each of `nodes`.
    #[must_use]
    pub fn has_all(&self, nodes: &[u64]) -> bool {
        let contents = self.read();
        let is_whole = |node: &u64| {
            let mut of_node = contents.sets.iter().filter(|(id, _)| id.node == *node);
            of_node.any(|(_, set)| match set.upkeep {
                Upkeep::Own => true,
                Upkeep::Live => set.is_whole,
                Upkeep::Silent(_) => false,
            })
        };
        nodes.iter().all(is_whole)
    }

    /// Records a peer's current set ID, and marks the peer's earlier sets as orphaned.
    pub fn meet(&self, other: SetId, now: Instant) {
        self.write(|contents| contents.end_older(other, now));
    }

    /// Returns all sets except this node's own, each with the time at which it was orphaned, if it
    /// was.
    #[must_use]
    pub fn known_sets(&self) -> Vec<(SetId, Option<Instant>)> {
        let contents = self.read();
        let others = contents.sets.iter().filter(|(id, _)| **id != contents.me);
        others
            .map(|(id, set)| match set.upkeep {
                Upkeep::Own | Upkeep::Live => (*id, None),
                Upkeep::Silent(since) => (*id, Some(since)),
            })
            .collect()
    }
}
