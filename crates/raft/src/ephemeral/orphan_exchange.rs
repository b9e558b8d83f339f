//! Exchanges orphaned record sets with a peer, together with the times of its outages.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::naming::Registry;
use quorate_core::naming::registry::node_records::{Delta, SetId};
use quorate_core::time::to_millis;
use tokio::time::Instant;

use super::grace::InstanceGrace;
use super::messages::{InstanceSyncError, OrphanedSets, SyncRequest};
use super::orphan_merge::{OrphanMerge, TOLERANCE, is_later};
use super::routes::SyncRoutes;
use super::wait::{InstanceWait, SetTransfer, TransferPosition};
use crate::types::NodeId;

/// Returns the time that lies `age_ms` before `now`, if the monotonic clock can represent it.
pub(super) fn before(now: Instant, age_ms: u64) -> Option<Instant> {
    now.checked_sub(Duration::from_millis(age_ms))
}

impl OrphanedSets {
    /// Returns the last time at which the responding node was part of a working cluster.
    fn current_at(&self, now: Instant) -> Option<Instant> {
        before(now, self.current_age_ms)
    }

    /// Returns whether the responding node has been running without an outage for this long.
    pub(super) fn has_run_for(&self, time: Duration) -> bool {
        !self.was_paused
            && self.outage_age_ms.is_none_or(|age_ms| Duration::from_millis(age_ms) > time)
    }
}

/// The parts of a peer's sets that have arrived but are not merged yet. The next attempt continues
/// after them.
#[derive(Debug, Default)]
pub(super) struct OrphanDownload {
    parts: BTreeMap<SetId, Vec<Delta>>,
    /// The own set of the process that sent the parts.
    source: SetId,
    /// Whether that process had loaded its cache file.
    has_cache: bool,
    received_at: Option<Instant>,
}

impl OrphanDownload {
    /// Discards the parts unless they still show the peer's sets.
    fn resume(&mut self, peer: &OrphanedSets) {
        let is_recent = self.received_at.is_some_and(|at| at.elapsed() <= TOLERANCE);
        if !is_recent || self.source != peer.own || self.has_cache != peer.is_settled {
            *self = Self { source: peer.own, has_cache: peer.is_settled, ..Self::default() };
        }
    }
}

/// This node's side of the exchange.
pub(super) struct OrphanExchange<'a> {
    pub(super) registry: &'a Registry,
    pub(super) grace: &'a InstanceGrace,
    pub(super) routes: &'a SyncRoutes,
    pub(super) wait: &'a InstanceWait,
}

impl OrphanExchange<'_> {
    /// Returns the response to [`SyncRequest::Orphans`].
    pub(super) fn describe(&self, is_settled: bool, was_paused: bool) -> OrphanedSets {
        let now = Instant::now();
        let age_ms = |time: Instant| to_millis(now.saturating_duration_since(time));
        let known = self.registry.peer_sets().into_iter();
        OrphanedSets {
            own: self.registry.local_set(),
            is_settled,
            live: known.clone().filter(|it| it.1.is_none()).map(|it| it.0).collect(),
            sets: known.filter_map(|(set, since)| Some((set, age_ms(since?)))).collect(),
            versions: self.registry.set_versions().into_iter().collect(),
            outage_age_ms: self.grace.outage_age(now).map(to_millis),
            was_paused,
            current_age_ms: self.grace.current_at().map_or(u64::MAX, age_ms),
            restart_age_ms: self.grace.restarted_at().map(age_ms),
        }
    }

    pub(super) async fn request(&self, id: NodeId) -> Result<OrphanedSets, InstanceSyncError> {
        let request = SyncRequest::Orphans { own: self.registry.local_set() };
        Ok(serde_json::from_slice(&self.routes.send(id, &request).await?)?)
    }

    /// Fetches the orphaned record sets that a peer has copies of, such as this node's set from
    /// before its restart. Returns the ID of the peer's current set, or `None` if the peer has not
    /// finished its initial sync and must be queried again.
    pub(super) async fn fetch(
        &self,
        id: NodeId,
        download: &mut OrphanDownload,
    ) -> Result<Option<SetId>, InstanceSyncError> {
        let peer = self.request(id).await?;
        let now = Instant::now();
        let current_at = peer.current_at(now);
        let restarted_at = peer.restart_age_ms.and_then(|age_ms| before(now, age_ms));
        let is_starting = !self.wait.status().is_settled;
        if is_starting {
            self.grace.adopt_outage(peer.outage_age_ms.map(Duration::from_millis), now);
            if peer.is_settled {
                self.grace.set_restarted_at(restarted_at);
            }
        }
        let is_peer_later = is_later(current_at, self.grace.current_at());
        // The merge may drop instances that this node serves. Their clients may have moved to the
        // peer, so its own set must arrive first.
        let may_drop_served = !is_starting && is_peer_later;
        // The owner of a live set may have failed a moment ago, or fail before it has sent the set.
        let live = peer.live.iter().chain(may_drop_served.then_some(&peer.own));
        let orphaned = peer.sets.iter().map(|(set, orphaned_ms)| (*set, Some(*orphaned_ms)));
        let mut sets: Vec<_> = live.map(|set| (*set, None)).chain(orphaned).collect();
        // A client that moved has left one set and is in another, which was orphaned later. Fetch all
        // sets before applying any, and apply the later one first.
        sets.sort_by_key(|(_, orphaned_ms)| *orphaned_ms);
        let orphaned_since = |orphaned_ms: Option<u64>| {
            orphaned_ms.and_then(|age_ms| before(now, age_ms)).unwrap_or_else(Instant::now)
        };
        let versions: BTreeMap<_, _> = peer.versions.iter().copied().collect();
        download.resume(&peer);
        for (set, orphaned_ms) in sets.iter().copied() {
            let is_wanted = || {
                let own_version = self.registry.set_versions().get(&set).copied();
                let is_known = versions.get(&set).is_some_and(|it| own_version >= Some(*it));
                let is_delivered =
                    orphaned_ms.is_none() && self.registry.is_synced_with(&[set.node]);
                !is_delivered
                    && (is_peer_later || !is_known)
                    && OrphanMerge::is_wanted(
                        self.grace,
                        current_at,
                        set,
                        orphaned_since(orphaned_ms),
                    )
            };
            self.fetch_set(id, set, download, is_wanted).await?;
        }
        let mut parts = std::mem::take(download).parts;
        let mut merge = OrphanMerge::new(self.registry, self.grace, current_at);
        if merge.is_source_later() {
            self.grace.set_restarted_at(restarted_at);
        }
        for (set, orphaned_ms) in sets {
            let Some(parts) = parts.remove(&set) else { continue };
            let since = orphaned_since(orphaned_ms);
            self.yield_to_copy(set, parts.last().map_or(0, Delta::version));
            parts.into_iter().for_each(|part| merge.add(part, since));
        }
        peer.live.into_iter().chain([peer.own]).for_each(|set| merge.keep(set));
        merge.finish();
        Ok(peer.is_settled.then_some(peer.own))
    }

    /// Orphans a set whose owner has sent less of it than a copy has, so that the merge takes the copy.
    /// The owner's next delta makes the set live again.
    fn yield_to_copy(&self, set: SetId, copy_version: u64) {
        let synced = self.registry.synced_version(set.node);
        let is_behind = synced.set == set && synced.version < copy_version;
        if is_behind && !self.registry.is_synced_with(&[set.node]) {
            self.registry.mark_unreachable(set.node, Instant::now());
        }
    }

    /// Adds a peer's copy of a set to `download`, for as long as `is_wanted` returns true. The copy
    /// has no parts if the peer has just dropped it.
    async fn fetch_set(
        &self,
        id: NodeId,
        set: SetId,
        download: &mut OrphanDownload,
        is_wanted: impl Fn() -> bool,
    ) -> Result<(), InstanceSyncError> {
        let transfer = SetTransfer::Copy { set, has_cache: download.has_cache };
        loop {
            if !is_wanted() {
                download.parts.remove(&set);
                return Ok(());
            }
            let last_part = download.parts.get(&set).and_then(|parts| parts.last());
            let Some(since) = last_part.map_or(Some(0), Delta::upto) else { return Ok(()) };
            let on_bytes =
                |bytes| self.wait.record_bytes(id, transfer, TransferPosition { since, bytes });
            let request = SyncRequest::Part { set, since };
            let payload = self.routes.download(id, &request, on_bytes).await?;
            if payload.is_empty() {
                return Ok(());
            }
            download.parts.entry(set).or_default().push(Delta::decode(&payload)?);
            download.received_at = Some(Instant::now());
        }
    }
}
