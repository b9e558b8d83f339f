//! Reports the cluster's quorum, alarms and problems, the replication lag, and this node's traffic.

use quorate_core::key::NamespaceId;
use serde::Serialize;

use crate::api::http::native::pipeline::reply::{Json, NativeResult};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::client_address;
use crate::auth::AuthState;
use crate::domain::cluster::health::{self, AlarmDetail, ClusterHealth, MemberLag};
use crate::domain::cluster::traffic_history::{self, TrafficPoint};
use crate::domain::reports::problems::report::ProblemReport;
use crate::domain::reports::problems::{self, ProblemQuery};

/// Returns whether the caller's permissions in cluster areas apply: see [`ProblemQuery::is_trusted`].
fn is_trusted(request: &NativeRequest) -> bool {
    request.caller().is_enforced()
        || request.caller().is_admin()
        || client_address::is_local(&request.parts.headers, request.client.peer)
}

/// Reports the quorum and the alarms.
pub(crate) async fn show(request: NativeRequest) -> NativeResult<Json<ClusterHealth>> {
    let detail = AlarmDetail::new(request.caller(), is_trusted(&request));
    request.reply(&health::health(&request.app.node, detail))
}

/// Lists the problems of the cluster, its services and its clients.
pub(crate) async fn problems(request: NativeRequest) -> NativeResult<Json<ProblemReport>> {
    let app = &request.app;
    let parameters = request.parameters()?;
    let namespace = parameters.namespace()?;
    let has_clients = parameters.choice("clients", [("true", true), ("false", false)])?;
    let query = ProblemQuery {
        node: &app.node,
        naming: &app.naming,
        integrations: &app.integrations,
        viewer: request.caller(),
        namespace: namespace.as_ref().map(NamespaceId::as_str),
        is_trusted: is_trusted(&request),
        has_clients,
        serves_data: app.node.may_serve() && app.auth.auth_state() != AuthState::Pending,
        has_scheduled_backups: app.backup.is_some(),
    };
    let report = problems::list(&query).await;
    request.reply(&report)
}

/// The response of `GET /quorate/v1/cluster/replication`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Replication"))]
pub(crate) struct ReplicationReport {
    nodes: Vec<MemberLag>,
    /// Size of the data that counts against the data quota.
    data_bytes: u64,
    /// Lowest data quota among the voters.
    data_quota_bytes: u64,
}

/// Reports each member's replication lag and disk space, and the size of the replicated data.
pub(crate) async fn replication(request: NativeRequest) -> NativeResult<Json<ReplicationReport>> {
    let nodes = health::replication_lag(&request.app.node).await;
    let usage = request.app.node.quota_usage();
    request.reply(&ReplicationReport {
        nodes,
        data_bytes: usage.used_bytes,
        data_quota_bytes: usage.quota_bytes,
    })
}

/// The response of `GET /quorate/v1/series`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Series"))]
pub(crate) struct TrafficReport {
    interval_ms: u64,
    /// Oldest first, at most 360.
    points: Vec<TrafficPoint>,
}

/// Returns this node's recent traffic as a time series.
pub(crate) async fn series(request: NativeRequest) -> NativeResult<Json<TrafficReport>> {
    let points = request.app.traffic.points();
    request.reply(&TrafficReport { interval_ms: traffic_history::INTERVAL_MS, points })
}

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn show() -> OperationSpec {
        OperationSpec::new(
            Tag::Cluster,
            "getStatus",
            "Get the quorum and the alarms, without waiting for another node",
        )
        .response(200, "The cluster as this node sees it")
    }

    pub(crate) fn problems() -> OperationSpec {
        OperationSpec::new(
            Tag::Cluster,
            "listProblems",
            "List the problems of the cluster, its services and its clients, also without a quorum",
        )
        .param(Param::text(
            "namespace",
            "Limits services, clients and rollouts to one namespace. The default is all.",
        ))
        .param(Param::flag("clients", "Whether to diagnose the clients. The default is true."))
        .response(200, "The problems that the caller may see")
    }

    pub(crate) fn replication() -> OperationSpec {
        OperationSpec::new(
            Tag::Cluster,
            "getReplication",
            "Get the data size, and the replication lag and disk space of every member",
        )
        .response(200, "One row per member")
    }

    pub(crate) fn series() -> OperationSpec {
        OperationSpec::new(
            Tag::Cluster,
            "getTrafficSeries",
            "Get this node's traffic during the last hour",
        )
        .response(200, "One point per interval since the node started")
    }
}
