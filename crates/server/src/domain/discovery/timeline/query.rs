//! Merges the events of all nodes and the announced outages into the timeline of one service.

use std::collections::HashMap;

use quorate_core::key::GroupKey;
use quorate_core::naming::{ChangeCause, Instance, ServiceKey};
use quorate_raft::blocking::spawn_blocking;
use serde::{Deserialize, Serialize};

use super::QUERY_TIMEOUT;
use super::event::{ServiceEvent, ServiceEventKind};
use super::history::{NodeEvents, TimelineGaps};
use super::unconfirmed::remove_refuted;
use crate::auth::{Action, Allowed, Caller, Read};
use crate::domain::discovery::state::Naming;
use crate::domain::discovery::{failed_starts, outages, services};
use crate::domain::events::event::EventService;
use crate::domain::events::ring;
use crate::domain::operation::config_name::ConfigName;
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery, PeerResponses, TimelineQuery};

/// Maximum number of events in a response.
pub const MAX_LISTED_EVENTS: usize = 10_000;
/// The time within which the records that several nodes make of one event are merged.
const DUPLICATE_WINDOW_MS: u64 = 5 * 60_000;

/// Returns a node's part of a service's timeline.
pub(crate) const SERVICE_EVENTS: PeerMethod<ServiceKey, NodeEvents> = PeerMethod::new(
    |service| PeerQuery::Timeline(TimelineQuery::ServiceEvents(service)),
    QUERY_TIMEOUT,
);

/// The newest events of a service.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ServiceEvents"))]
pub struct ServiceEventList {
    /// Events in the period.
    pub total: usize,
    pub events: Vec<ServiceEvent>,
    /// Nodes that did not respond.
    pub silent_nodes: usize,
    #[serde(flatten)]
    pub gaps: TimelineGaps,
}

/// Returns up to `limit` events since a time, newest first, or `None` if no node knows the service.
pub(crate) async fn list(
    naming: &Naming,
    caller: &Caller,
    key: &Allowed<Read, ServiceKey>,
    since_ms: u64,
    limit: usize,
) -> Option<ServiceEventList> {
    let (PeerResponses { responses, silent_nodes }, failing) = tokio::join!(
        SERVICE_EVENTS.query_all(&naming.node, ServiceKey::clone(key)),
        failed_starts::find(naming, |it| caller.can(it, Action::Read))
    );
    let mut events = Vec::new();
    let mut gaps = TimelineGaps::default();
    for response in responses {
        events.extend(response.events);
        gaps.merge(response.gaps);
    }
    events.extend(outage_events(naming, key).await);
    let is_complete = silent_nodes == 0 && gaps == TimelineGaps::default();
    if events.is_empty() && is_complete && !services::is_known(&naming.node, key) {
        return None;
    }
    // Failed starts have no type of their own. They are a received config that has a `change`.
    let failing = failing.into_iter().flat_map(|it| it.programs);
    let failing = failing.filter(|it| it.provides(key));
    events.extend(failing.map(|it| ServiceEvent {
        config: Some(it.change.config.clone()),
        revision: it.change.revision,
        change: Some(Box::new(it.change)),
        ..ServiceEvent::new(ServiceEventKind::ConfigReceived, it.since_ms)
    }));
    events.sort_by_key(|event| event.time_ms);
    if events.iter().any(|it| it.is_unconfirmed) {
        let instances = naming.node.naming().view(key).instances;
        let healthy = instances.iter().filter(|it| it.healthy).map(Instance::instance_address);
        remove_refuted(&mut events, healthy.collect());
    }
    remove_duplicates(&mut events);
    let may_read = |it: &ConfigName| {
        GroupKey::parse(&it.namespace, &it.group, &it.data_id)
            .is_ok_and(|key| caller.can(&key, Action::Read))
    };
    events.retain(|event| event.time_ms >= since_ms && event.config.as_ref().is_none_or(may_read));
    let [trimmed_ms, dropped_ms] =
        [gaps.trimmed_ms, gaps.dropped_ms].map(|time| time.filter(|time| *time >= since_ms));
    Some(ServiceEventList {
        total: events.len(),
        events: events.into_iter().rev().take(limit).collect(),
        silent_nodes,
        gaps: TimelineGaps { trimmed_ms, dropped_ms },
    })
}

/// Returns the announced outages and recoveries, and the outage that awaits its announcement.
async fn outage_events(naming: &Naming, key: &ServiceKey) -> Vec<ServiceEvent> {
    let current = outages::find(naming, key).map(|outage| outage.to_event(key));
    let state = naming.node.store().snapshot();
    let service = key.clone();
    let announced = spawn_blocking(move || ring::service_events(&state, &service));
    let mut all = announced.await.unwrap_or_default();
    all.extend(current);
    all.dedup_by_key(|it| (it.down_since_ms, it.recovered_ms));
    let to_event = |it: EventService| match it.recovered_ms {
        Some(time_ms) => ServiceEvent::new(ServiceEventKind::Recovered, time_ms),
        None => ServiceEvent {
            subscribers: Some(it.subscribers),
            ..ServiceEvent::new(ServiceEventKind::Down, it.down_since_ms)
        },
    };
    all.into_iter().map(to_event).collect()
}

/// Keeps the first record of an event that is recorded repeatedly. Every node records a deletion
/// and the instances of a lost node, and a received config can precede several failures.
fn remove_duplicates(events: &mut Vec<ServiceEvent>) {
    events.dedup_by(|a, b| a.kind == ServiceEventKind::Deleted && a.kind == b.kind);
    let mut seen = HashMap::new();
    events.retain(|event| {
        let ServiceEvent { time_ms, ip, port, cluster, client, config, revision, .. } =
            event.clone();
        let subject = (ip, port, cluster, client, config, revision);
        if event.cause != Some(ChangeCause::NodeLost) && event.config.is_none() {
            seen.remove(&subject);
            return true;
        }
        seen.insert(subject, time_ms).is_none_or(|last| time_ms - last > DUPLICATE_WINDOW_MS)
    });
}

#[cfg(test)]
mod tests {
    use quorate_core::naming::ChangeEffect;

    use super::*;

    #[test]
    fn lost_instance_is_listed_once_per_registration() {
        let event = |effect, cause, port, time_ms| ServiceEvent {
            port: Some(port),
            cause: Some(cause),
            ..ServiceEvent::new(ServiceEventKind::Instance(effect), time_ms)
        };
        let lost = |port, time| event(ChangeEffect::Removed, ChangeCause::NodeLost, port, time);
        let back = event(ChangeEffect::Registered, ChangeCause::ClientRequest, 80, 4);
        let mut events =
            vec![lost(80, 1), lost(81, 2), lost(80, 3), back, lost(80, 5), lost(80, 6)];
        remove_duplicates(&mut events);
        assert_eq!(events.iter().map(|it| it.time_ms).collect::<Vec<_>>(), [1, 2, 4, 5]);
    }
}
