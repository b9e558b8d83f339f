//! Exchanges orphaned record sets with a peer, together with the times of its outages.

use std::time::Duration;

use quorate_core::naming::Registry;
use quorate_core::naming::registry::node_records::{Delta, SetId};
use quorate_core::time::to_millis;
use tokio::time::Instant;

use super::grace::InstanceGrace;
use super::messages::{InstanceSyncError, OrphanedSets, SyncRequest};
use super::orphan_merge::{OrphanMerge, is_later};
use super::routes::SyncRoutes;
use crate::types::NodeId;

/// Returns the time that lies `age_ms` before `now`, if the monotonic clock can represent it.
pub(super) fn before(now: Instant, age_ms: u64) -> Option<Instant> {
    now.checked_sub(Duration::from_millis(age_ms))
}

impl OrphanedSets {
    /// Returns the last time at which the responding node was part of a working cluster.
    fn current_at(&self, now: Instant) -> Option<Instant> {
        match self.current_age_ms {
            Some(age_ms) => before(now, age_ms),
            // An earlier release only reports whether that is now.
            None => (self.is_settled && self.has_run_for(Duration::MAX)).then_some(now),
        }
    }

    /// Returns whether the responding node has been running without an outage for this long.
    pub(super) fn has_run_for(&self, time: Duration) -> bool {
        !self.was_paused
            && self.outage_age_ms.is_none_or(|age_ms| Duration::from_millis(age_ms) > time)
    }
}

/// This node's side of the exchange.
pub(super) struct OrphanExchange<'a> {
    pub(super) registry: &'a Registry,
    pub(super) grace: &'a InstanceGrace,
    pub(super) routes: &'a SyncRoutes,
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
            retained_ms: Some(to_millis(self.grace.remaining_after_outage(now))),
            outage_age_ms: self.grace.outage_age(now).map(to_millis),
            was_paused,
            current_age_ms: Some(self.grace.current_at().map_or(u64::MAX, age_ms)),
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
        is_starting: impl Fn() -> bool,
    ) -> Result<Option<SetId>, InstanceSyncError> {
        let peer = self.request(id).await?;
        let now = Instant::now();
        let current_at = peer.current_at(now);
        let restarted_at = peer.restart_age_ms.and_then(|age_ms| before(now, age_ms));
        if is_starting() {
            self.grace.adopt_outage(peer.outage_age_ms.map(Duration::from_millis), now);
            if peer.is_settled {
                self.grace.set_restarted_at(restarted_at);
            }
        }
        // The merge may drop instances that this node serves. Their clients may have moved to the
        // peer, so its own set must arrive first.
        let may_drop_served = !is_starting() && is_later(current_at, self.grace.current_at());
        let live = peer.live.iter().chain(may_drop_served.then_some(&peer.own));
        // The owner of a live set may have failed a moment ago, before this node could reach it.
        let unreached = live.filter(|set| !self.registry.is_reachable(set.node));
        let mut sets: Vec<_> = unreached.map(|set| (*set, 0)).chain(peer.sets).collect();
        // A client that moved has left one set and is in another, which was orphaned later. Fetch all
        // sets before applying any, and apply the later one first.
        sets.sort_by_key(|(_, orphaned_ms)| *orphaned_ms);
        let mut parts = Vec::new();
        for (set, orphaned_ms) in sets {
            let since = before(now, orphaned_ms).unwrap_or(now);
            if OrphanMerge::is_wanted(self.grace, current_at, set, since) {
                parts.extend(self.fetch_set(id, set).await?.into_iter().map(|it| (it, since)));
            }
        }
        let mut merge = OrphanMerge::new(self.registry, self.grace, current_at);
        if merge.is_source_later() {
            self.grace.set_restarted_at(restarted_at);
        }
        parts.into_iter().for_each(|(part, since)| merge.add(part, since));
        peer.live.into_iter().chain([peer.own]).for_each(|set| merge.keep(set));
        merge.finish();
        Ok(peer.is_settled.then_some(peer.own))
    }

    /// Fetches a peer's copy of a set, which has no parts if the peer has just dropped it.
    async fn fetch_set(&self, id: NodeId, set: SetId) -> Result<Vec<Delta>, InstanceSyncError> {
        let mut parts = Vec::new();
        let mut from = Some(0);
        while let Some(since) = from {
            let payload = self.routes.send(id, &SyncRequest::Part { set, since }).await?;
            if payload.is_empty() {
                break;
            }
            let part = Delta::decode(&payload)?;
            from = part.upto();
            parts.push(part);
        }
        Ok(parts)
    }
}
