//! Gathers the last change and the callers of services from all nodes, to judge their outages.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use quorate_core::naming::{ChangeEffect, ServiceKey};
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use super::outage_record::Outage;
use super::state::Naming;
use super::timeline::event::{ServiceEvent, ServiceEventKind};
use super::timeline::{QUERY_TIMEOUT, ServiceTimeline};
use super::verdict::{ServiceFacts, Turnover};
use crate::domain::clients::usage::{ReadProtocol, Usage};
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery, PeerResponses, TimelineQuery};
use crate::domain::service_records::Service;
use crate::platform::clock;

/// Maximum time between a change and its arrival on this node.
pub(super) const DETECTION_MS: u64 = 10_000;
/// Time for which a client that polled over HTTP or DNS counts as a caller.
const POLL_WINDOW_MS: u64 = 60_000;
/// Time for which a service without instances or callers stays down.
const RETENTION_MS: u64 = 3_600_000;
/// Maximum time from a config change to a failure that it may have caused.
const RECEIPT_WINDOW_MS: u64 = 6 * 60_000;
/// The feature level from which every node understands [`TimelineQuery::TurnoverIn`].
const SCOPED_TURNOVER_LEVEL: u32 = 12;

/// The last change and the callers of a service.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ServiceActivity {
    last_change: Option<ServiceEvent>,
    /// The last config change that a client received before its instance failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_receipt: Option<ServiceEvent>,
    grpc_subscribers: usize,
    /// The hashed identities of the polling callers, which may use several nodes.
    pollers: BTreeSet<u64>,
}

impl ServiceActivity {
    pub(crate) fn callers(&self) -> usize {
        self.grpc_subscribers + self.pollers.len()
    }

    /// Returns whether the service was deleted, and has not been created again.
    pub(super) fn is_deleted(&self, service: &Service) -> bool {
        service.instances.is_empty()
            && service.settings.is_none()
            && self.last_change.as_ref().is_some_and(|it| it.kind == ServiceEventKind::Deleted)
    }

    /// Returns the receipt of a config change that preceded the last change of an instance.
    pub(crate) fn preceding_receipt(&self) -> Option<&ServiceEvent> {
        let since_ms = self.last_change.as_ref()?.time_ms.saturating_sub(RECEIPT_WINDOW_MS);
        self.last_receipt.as_ref().filter(|it| it.time_ms >= since_ms && !it.is_ambiguous)
    }

    /// Drops a last change before `earliest_ms`. It is not the cause of an outage: that event was
    /// dropped, or its node did not respond.
    pub(super) fn forget_before(&mut self, earliest_ms: u64) {
        self.last_change.take_if(|it| it.time_ms < earliest_ms);
    }

    /// Returns the facts of a service. Its outage has the cause if no node reports a later change.
    pub(crate) fn facts<'a>(
        &self,
        service: &'a Service,
        outage: Option<Outage>,
    ) -> ServiceFacts<'a> {
        let (since_ms, cause) = outage.map_or((0, None), |it| (it.since_ms, it.cause));
        // An outage without a cause dates from its detection, which is later than the change.
        let earliest_ms =
            if cause.is_some() { since_ms } else { since_ms.saturating_sub(DETECTION_MS) };
        let change = self.last_change.as_ref().filter(|it| it.time_ms >= earliest_ms);
        ServiceFacts {
            instances: &service.instances,
            is_persistent: !service.is_ephemeral,
            is_created: service.settings.is_some(),
            callers: self.callers(),
            last_cause: change.map_or(cause, |it| it.cause),
            now_ms: clock::unix_ms(),
            ..ServiceFacts::default()
        }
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
        let change = self.last_change.as_ref().filter(|it| it.cause.is_some());
        let (since_ms, cause) = change.map_or((now_ms, None), |it| (it.time_ms, it.cause));
        Outage { since_ms, cause, subscribers: self.callers(), has_failed_starts: false }
    }

    fn merge(&mut self, other: Self) {
        let changes = self.last_change.take().into_iter().chain(other.last_change);
        self.last_change =
            changes.max_by_key(|it| (it.time_ms, it.kind == ServiceEventKind::Deleted));
        let receipts = self.last_receipt.take().into_iter().chain(other.last_receipt);
        self.last_receipt = receipts.max_by_key(|it| it.time_ms);
        self.grpc_subscribers += other.grpc_subscribers;
        self.pollers.extend(other.pollers);
    }
}

type ActivityByService = BTreeMap<ServiceKey, ServiceActivity>;

/// Returns the activity of each service on a node.
pub(crate) const SERVICE_ACTIVITY: PeerMethod<Vec<ServiceKey>, ActivityByService> = PeerMethod::new(
    |services| PeerQuery::Timeline(TimelineQuery::ServiceActivity(services)),
    QUERY_TIMEOUT,
);

/// The turnover of each service, with its time in Unix milliseconds.
type TurnoverByService = BTreeMap<ServiceKey, Vec<(u64, Turnover)>>;

/// Returns the recent turnover on a node, of the services in some namespaces or in all.
pub(crate) const TURNOVER: PeerMethod<Option<BTreeSet<String>>, TurnoverByService> =
    PeerMethod::new(
        |namespaces| {
            PeerQuery::Timeline(
                namespaces.map_or(TimelineQuery::Turnover, TimelineQuery::TurnoverIn),
            )
        },
        QUERY_TIMEOUT,
    );

/// Returns the activity on this node. Blocks.
pub(crate) fn local_activity(
    naming: &Naming,
    timeline: &ServiceTimeline,
    usage: &Usage,
    services: Vec<ServiceKey>,
) -> ActivityByService {
    let mut all = BTreeMap::new();
    let since_ms = clock::unix_ms().saturating_sub(POLL_WINDOW_MS);
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    for service in services {
        // A subscriber with a UDP port also polls.
        let subscribers = naming.subscriptions.subscribers_of(&service);
        let grpc_subscribers = subscribers.iter().filter(|it| it.port == 0).count();
        let last_change = timeline.last_change(&service);
        let reads = usage.services.get(&service).readers.into_iter().map(|(_, read)| read);
        let polls = reads.filter(|it| it.last_ms >= since_ms && it.protocol != ReadProtocol::Grpc);
        let pollers = polls.map(|it| hasher.hash_one(&it.client)).collect();
        let last_receipt = timeline.last_receipt(&service);
        all.insert(
            service,
            ServiceActivity { last_change, last_receipt, grpc_subscribers, pollers },
        );
    }
    all
}

/// Returns the activity on the nodes that respond, and the number of the other nodes.
pub(crate) async fn gather(node: &Node, services: Vec<ServiceKey>) -> (ActivityByService, usize) {
    let mut all = ActivityByService::new();
    if services.is_empty() {
        return (all, 0);
    }
    let PeerResponses { responses, silent_nodes } =
        SERVICE_ACTIVITY.query_all(node, services).await;
    for (service, activity) in responses.into_iter().flatten() {
        all.entry(service).or_default().merge(activity);
    }
    (all, silent_nodes)
}

/// Returns the recent turnover of each service in at least these namespaces, oldest first. It is empty
/// unless all nodes respond, because a replacement can register on any of them.
pub(crate) async fn turnover(node: &Node, namespaces: BTreeSet<String>) -> TurnoverByService {
    let scope = (node.store().feature_level() >= SCOPED_TURNOVER_LEVEL).then_some(namespaces);
    let PeerResponses { responses, silent_nodes } = TURNOVER.query_all(node, scope).await;
    let mut all = TurnoverByService::new();
    for (service, mut changes) in responses.into_iter().flatten().filter(|_| silent_nodes == 0) {
        let merged = all.entry(service).or_default();
        merged.append(&mut changes);
        merged.sort_by_key(|(time_ms, _)| *time_ms);
    }
    all
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn outage_is_abandoned_an_hour_after_last_removal_without_callers() {
        let outage = Outage { since_ms: 0, cause: None, subscribers: 1, has_failed_starts: false };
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
