//! Gathers the last change and the callers of services from all nodes, to judge their outages.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use quorate_core::naming::{ChangeCause, ChangeEffect, ServiceKey};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::outage_record::Outage;
use super::state::Naming;
use super::timeline::event::{ServiceEvent, ServiceEventKind};
use super::timeline::{QUERY_TIMEOUT, ServiceTimeline};
use crate::domain::applications::usage::{ClientRead, ReadProtocol, Usage};
use crate::domain::operation::peer_query::{PeerQuery, TimelineQuery, query_all_counting_failures};
use crate::platform::clock;

/// Time for which a client that polled over HTTP or DNS counts as a caller.
const POLL_WINDOW_MS: u64 = 60_000;
/// Time for which a service without instances or callers stays down.
const RETENTION_MS: u64 = 3_600_000;

/// The last change and the callers of a service.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ServiceActivity {
    last_change: Option<ServiceEvent>,
    grpc_subscribers: usize,
    /// The hashed identities of the polling callers, which may use several nodes.
    pollers: BTreeSet<u64>,
}

impl ServiceActivity {
    pub(crate) fn callers(&self) -> usize {
        self.grpc_subscribers + self.pollers.len()
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.last_change.as_ref().is_some_and(|it| it.kind == ServiceEventKind::Deleted)
    }

    /// Drops a last change before `earliest_ms`. It is not the cause of an outage: that event was
    /// dropped, or its node did not respond.
    pub(super) fn forget_before(&mut self, earliest_ms: u64) {
        self.last_change.take_if(|it| it.time_ms < earliest_ms);
    }

    /// Returns whether the last instance deregistered itself, and no caller misses it.
    pub(super) fn is_clean_shutdown(&self) -> bool {
        let cause = self.last_change.as_ref().and_then(|it| it.cause);
        cause == Some(ChangeCause::Deregistered) && self.callers() == 0
    }

    pub(super) fn has_recent_removal(&self, now_ms: u64) -> bool {
        self.last_change.as_ref().is_some_and(|it| {
            it.kind == ServiceEventKind::Instance(ChangeEffect::Removed)
                && now_ms.saturating_sub(it.time_ms) < RETENTION_MS
        })
    }

    /// Returns whether the outage of a service without instances no longer affects any client.
    pub(super) fn is_abandoned(&self, outage: &Outage, now_ms: u64) -> bool {
        now_ms.saturating_sub(outage.since_ms) >= RETENTION_MS
            && !self.has_recent_removal(now_ms)
            && self.callers() == 0
    }

    /// Returns the outage that the last change began.
    pub(super) fn outage(&self, now_ms: u64) -> Outage {
        let change = self.last_change.as_ref();
        let (since_ms, cause) = change.map_or((now_ms, None), |it| (it.time_ms, it.cause));
        Outage { since_ms, cause, subscribers: self.callers() }
    }

    fn merge(&mut self, other: Self) {
        let changes = self.last_change.take().into_iter().chain(other.last_change);
        self.last_change =
            changes.max_by_key(|it| (it.time_ms, it.kind == ServiceEventKind::Deleted));
        self.grpc_subscribers += other.grpc_subscribers;
        self.pollers.extend(other.pollers);
    }
}

/// Returns the activity on this node. Blocks.
pub(crate) fn local_activity(
    naming: &Naming,
    timeline: &ServiceTimeline,
    usage: &Usage,
    services: Vec<ServiceKey>,
) -> BTreeMap<ServiceKey, ServiceActivity> {
    let mut all = BTreeMap::new();
    for service in services {
        // A subscriber with a UDP port also polls.
        let subscribers = naming.subscriptions.subscribers_of(&service);
        let grpc_subscribers = subscribers.iter().filter(|it| it.port == 0).count();
        let (last_change, pollers) = (timeline.last_change(&service), BTreeSet::new());
        all.insert(service, ServiceActivity { last_change, grpc_subscribers, pollers });
    }
    let since_ms = clock::unix_ms().saturating_sub(POLL_WINDOW_MS);
    usage.services.visit(since_ms, |service: &ServiceKey, read: &ClientRead| {
        if read.protocol != ReadProtocol::Grpc
            && let Some(activity) = all.get_mut(service)
        {
            activity
                .pollers
                .insert(BuildHasherDefault::<DefaultHasher>::new().hash_one(&read.client));
        }
    });
    all
}

/// Returns the activity on the nodes that respond, and the number of the other nodes.
pub(super) async fn gather(
    node: &Node,
    services: Vec<ServiceKey>,
) -> (BTreeMap<ServiceKey, ServiceActivity>, usize) {
    let mut all = BTreeMap::<ServiceKey, ServiceActivity>::new();
    if services.is_empty() {
        return (all, 0);
    }
    let (query, deadline) = (
        PeerQuery::Timeline(TimelineQuery::ServiceActivity(services)),
        Instant::now() + QUERY_TIMEOUT,
    );
    let (responses, silent_nodes): (Vec<BTreeMap<ServiceKey, ServiceActivity>>, _) =
        query_all_counting_failures(node, query, Some(deadline)).await;
    for (service, activity) in responses.into_iter().flatten() {
        all.entry(service).or_default().merge(activity);
    }
    (all, silent_nodes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn outage_is_abandoned_an_hour_after_last_removal_without_callers() {
        let outage = Outage { since_ms: 0, cause: None, subscribers: 1 };
        let last_change = serde_json::from_value(json!({"timeMs": 9, "type": "removed"})).unwrap();
        let mut activity = ServiceActivity { last_change, ..ServiceActivity::default() };
        assert!(!activity.is_abandoned(&outage, RETENTION_MS + 8));
        assert!(activity.is_abandoned(&outage, RETENTION_MS + 9));
        for _ in 0..2 {
            activity.merge(ServiceActivity { pollers: [7].into(), ..ServiceActivity::default() });
        }
        assert_eq!(activity.callers(), 1);
        assert!(!activity.is_abandoned(&outage, u64::MAX));
    }
}
