//! Tests that queries between nodes and their responses keep the JSON format of the oldest
//! supported release, whose nodes exchange them with this one during a rolling upgrade.
//!
//! A new query needs an arm in [`assert_response`], and lines in
//! `tests/fixtures/records/peer_queries.txt`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorate_core::naming::ServiceKey;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::api::native_types::cluster::ClusterStatus;
use crate::auth::DenialSummary;
use crate::codec::golden::assert_round_trip;
use crate::domain::access::audit::{NodeAuditCheck, NodeAuditRecords};
use crate::domain::clients::model::report::NodeClients;
use crate::domain::clients::usage::readers::{NodeLastUses, NodeReaders};
use crate::domain::cluster::health::{NodeAlarms, NodeProgress};
use crate::domain::config::listener_clients::{ListenerList, NodeListeners};
use crate::domain::config::listeners::{ClientHashes, ListenerCounts};
use crate::domain::discovery::activity::ServiceActivity;
use crate::domain::discovery::subscribe::Subscriber;
use crate::domain::discovery::timeline::ServiceTimeline;
use crate::domain::discovery::unhealthy_cause::UnhealthyCause;
use crate::domain::operation::peer_query::{
    ConnectionShare, Load, PeerQuery, TimelineQuery, UsageQuery,
};
use crate::domain::reports::callers::NodeCallers;
use crate::domain::rollout::gates::sample::NodeSample;
use crate::domain::rollout::status::LiveGates;

/// A released query with examples of its response.
struct ReleasedExchange {
    query: Value,
    responses: Vec<Value>,
}

fn exchanges() -> Vec<ReleasedExchange> {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
    let text = std::fs::read_to_string(fixtures.join("records/peer_queries.txt")).unwrap();
    let mut exchanges = Vec::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (direction, json) = line.split_once(' ').unwrap();
        let value = serde_json::from_str(json).unwrap();
        match direction {
            ">" => exchanges.push(ReleasedExchange { query: value, responses: Vec::new() }),
            "<" => exchanges.last_mut().unwrap().responses.push(value),
            _ => panic!("neither a query nor a response: {line}"),
        }
    }
    exchanges
}

/// Asserts that the response type of `query` reads and writes `json`.
fn assert_response(query: &PeerQuery, json: &Value) {
    let check: fn(&Value) = match query {
        PeerQuery::ListenersOfKey(_) | PeerQuery::ListenersOfIp(_) => {
            assert_round_trip::<ClientHashes>
        }
        PeerQuery::CountListeners(_) | PeerQuery::CountListenersAt { .. } => {
            assert_round_trip::<Vec<ListenerCounts>>
        }
        PeerQuery::AffectedListeners { .. } => assert_round_trip::<ListenerCounts>,
        PeerQuery::ClientsOfKey { .. } => assert_round_trip::<ListenerList>,
        PeerQuery::ClientsAtAddress { .. } => assert_round_trip::<NodeListeners>,
        PeerQuery::Clients { .. } => assert_round_trip::<NodeClients>,
        // These have no type. Clients choose their metrics, and `tests/cluster/released` compares
        // a real connection with the fixture.
        PeerQuery::ClientMetrics { .. } | PeerQuery::Connections => {
            assert_round_trip::<Map<String, Value>>
        }
        PeerQuery::RolloutListeners { .. } => assert_round_trip::<NodeSample>,
        PeerQuery::Subscribers(_) => assert_round_trip::<Vec<Subscriber>>,
        PeerQuery::Usage(UsageQuery::Callers(_)) => assert_round_trip::<NodeCallers>,
        PeerQuery::Usage(UsageQuery::Readers { .. }) => assert_round_trip::<NodeReaders>,
        PeerQuery::Usage(UsageQuery::LastUses { .. }) => assert_round_trip::<NodeLastUses>,
        PeerQuery::UnhealthyCauses { .. } => assert_round_trip::<Vec<Option<UnhealthyCause>>>,
        PeerQuery::Progress => assert_round_trip::<NodeProgress>,
        PeerQuery::LeaderStatus => assert_round_trip::<Option<ClusterStatus>>,
        PeerQuery::Alarms => assert_round_trip::<NodeAlarms>,
        PeerQuery::RolloutGates(_) => assert_round_trip::<Option<LiveGates>>,
        PeerQuery::Timeline(TimelineQuery::ServiceEvents(service)) => {
            check_for_result(|timeline: &ServiceTimeline| timeline.local_events(service))
        }
        PeerQuery::Timeline(TimelineQuery::Turnover | TimelineQuery::TurnoverIn(_)) => {
            check_for_result(|timeline: &ServiceTimeline| timeline.local_turnover(None))
        }
        PeerQuery::Timeline(TimelineQuery::ServiceActivity(_)) => {
            assert_round_trip::<BTreeMap<ServiceKey, ServiceActivity>>
        }
        PeerQuery::RemoveService(_) | PeerQuery::ReloadTo { .. } => assert_round_trip::<()>,
        PeerQuery::Refusals => assert_round_trip::<Vec<DenialSummary>>,
        PeerQuery::Uses => assert_round_trip::<BTreeMap<String, u64>>,
        PeerQuery::Audit(_) => assert_round_trip::<NodeAuditRecords>,
        PeerQuery::CheckAudit => assert_round_trip::<NodeAuditCheck>,
        PeerQuery::ConnectionShare => assert_round_trip::<Option<ConnectionShare>>,
        PeerQuery::Load => assert_round_trip::<Load>,
        PeerQuery::Reset { .. } => assert_round_trip::<bool>,
    };
    check(json);
}

/// Returns the check for a function's result type, for types that are private to their module.
fn check_for_result<A, T: Serialize + DeserializeOwned>(_: impl FnOnce(A) -> T) -> fn(&Value) {
    assert_round_trip::<T>
}

/// Asserts that `queries` has each variant of the enum `T`.
fn assert_all_variants<'a, T: DeserializeOwned>(queries: impl Iterator<Item = &'a Value>) {
    let variant = |query: &'a Value| match query.as_object() {
        Some(fields) => fields.keys().next().unwrap().as_str(),
        None => query.as_str().unwrap(),
    };
    let pinned: BTreeSet<&str> = queries.map(variant).collect();
    // Serde lists the variants in its error: unknown variant `?`, expected one of `A`, `B`.
    let error = serde_json::from_value::<T>("?".into()).err().unwrap().to_string();
    let variants: BTreeSet<&str> = error.split('`').skip(3).step_by(2).collect();
    assert_eq!(pinned, variants, "peer_queries.txt must have every query");
}

#[test]
fn queries_and_responses_keep_released_json() {
    for ReleasedExchange { query, responses } in exchanges() {
        println!("{query}");
        assert_round_trip::<PeerQuery>(&query);
        assert!(!responses.is_empty(), "{query} has no response");
        let query = serde_json::from_value(query).unwrap();
        for response in &responses {
            assert_response(&query, response);
        }
    }
}

#[test]
fn every_query_is_pinned() {
    let queries: Vec<Value> = exchanges().into_iter().map(|it| it.query).collect();
    assert_all_variants::<PeerQuery>(queries.iter());
    assert_all_variants::<UsageQuery>(queries.iter().filter_map(|it| it.get("Usage")));
    assert_all_variants::<TimelineQuery>(queries.iter().filter_map(|it| it.get("Timeline")));
}
