//! Reports the cluster's quorum and alarms, the members' replication lag, and this node's traffic.

use hyper::http::request::Parts;
use serde::Serialize;
use serde_json::{Value, json};

use crate::api::http::client_address;
use crate::api::http::request_sender::Client;
use crate::api::state::App;
use crate::auth::{Action, Area};
use crate::domain::cluster_health::{self, AlarmDetail, MemberLag};
use crate::domain::traffic_history::{self, TrafficPoint};

pub(super) fn handle(app: &App, client: &Client, parts: &Parts) -> Value {
    // As on `/quorate/v1/cluster`: while access control is not enforced, anyone may see the
    // members' addresses, but only a local caller sees the alarm texts.
    let detail = if !client.caller.can_in_area(Area::Members, Action::Read) {
        AlarmDetail::Codes
    } else if client.caller.is_enforced() || client_address::is_local(&parts.headers, client.peer) {
        AlarmDetail::AddressesAndMessages
    } else {
        AlarmDetail::Addresses
    };
    json!(cluster_health::health(&app.node, detail))
}

/// The response of `GET /quorate/v1/cluster/replication`.
#[derive(Serialize)]
struct ReplicationReport {
    nodes: Vec<MemberLag>,
}

pub(super) async fn replication(app: &App) -> Value {
    let nodes = cluster_health::replication_lag(&app.node).await;
    json!(ReplicationReport { nodes })
}

/// The response of `GET /quorate/v1/series`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TrafficReport {
    interval_ms: u64,
    points: Vec<TrafficPoint>,
}

pub(super) fn series(app: &App) -> Value {
    json!(TrafficReport { interval_ms: traffic_history::INTERVAL_MS, points: app.traffic.points() })
}
