//! Reports the cluster's quorum, alarms and problems, the replication lag, and this node's traffic.

use hyper::http::request::Parts;
use quorate_core::key::NamespaceId;
use serde::Serialize;
use serde_json::{Value, json};

use crate::api::http::client_address;
use crate::api::http::request_sender::Client;
use crate::api::state::App;
use crate::auth::AuthState;
use crate::domain::cluster::health::{self, AlarmDetail, MemberLag};
use crate::domain::cluster::problems::{self, ProblemQuery};
use crate::domain::cluster::traffic_history::{self, TrafficPoint};

/// Returns whether the caller's permissions in cluster areas apply: see [`ProblemQuery::is_trusted`].
fn is_trusted(client: &Client, parts: &Parts) -> bool {
    client.caller.is_enforced()
        || client.caller.is_admin()
        || client_address::is_local(&parts.headers, client.peer)
}

pub(super) fn handle(app: &App, client: &Client, parts: &Parts) -> Value {
    let detail = AlarmDetail::new(&client.caller, is_trusted(client, parts));
    json!(health::health(&app.node, detail))
}

pub(super) async fn list_problems(
    app: &App,
    client: &Client,
    parts: &Parts,
    namespace: Option<NamespaceId>,
) -> Value {
    let query = ProblemQuery {
        node: &app.node,
        naming: &app.naming,
        integrations: &app.integrations,
        viewer: &client.caller,
        namespace: namespace.as_ref().map(NamespaceId::as_str),
        is_trusted: is_trusted(client, parts),
        serves_data: app.node.may_serve() && app.auth.auth_state() != AuthState::Pending,
        has_scheduled_backups: app.backup.is_some(),
    };
    let report = problems::list(&query).await;
    json!(report)
}

/// The response of `GET /quorate/v1/cluster/replication`.
#[derive(Serialize)]
struct ReplicationReport {
    nodes: Vec<MemberLag>,
}

pub(super) async fn replication(app: &App) -> Value {
    let nodes = health::replication_lag(&app.node).await;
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
