//! Naming routes for operators: health, metrics and switches.

use std::sync::Arc;

use hyper::StatusCode;
use quorate_core::naming::ClientId;
use quorate_core::naming::registry::node_records::SetId;
use quorate_raft::node::status::Status;
use serde_json::{Map, Value, json};

use super::super::cluster_nodes;
use super::super::envelope::{ApiError, ApiVersion, ResultCode};
use super::{NamingRequest, bare};
use crate::api::http::response::{Response, TEXT, respond};
use crate::auth::{Action, Area, RequiredAccess};
use crate::domain::discovery::{InstanceLocation, health_update, publishers, services, switches};
use crate::domain::operation::naming_error::NamingError;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::platform::cpu_stats;
use crate::telemetry::logging;

pub(super) fn greeting(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<Response, ApiError> {
    let services = services::count(&request.app.node, cancellation);
    let status = request.app.node.status();
    let port = status.local_member.http.rsplit_once(':').map_or("", |(_, port)| port);
    let text = format!(
        "Hello! I am Nacos-Naming and healthy! total services: {services}, local port:{port}"
    );
    Ok(bare(json!({"msg": text})))
}

pub(super) async fn set_health(request: &NamingRequest) -> Result<Response, ApiError> {
    let (key, (ip, port, cluster), is_healthy) = {
        let parameters = request.parameters()?;
        if parameters.text("healthy")?.is_none() && parameters.text("valid")?.is_none() {
            parameters.required("healthy", "Boolean")?;
        }
        let is_healthy = parameters.flag(&["healthy", "valid"], true)?;
        let (ip, port, cluster) = parameters.address()?;
        (
            request.authorized_key(&parameters)?,
            (ip.into_owned(), port, cluster.into_owned()),
            is_healthy,
        )
    };
    let node = &request.app.node;
    let deadline = request.app.deadline();
    let address = InstanceLocation { ip: &ip, port, cluster: &cluster };
    request.note_operator(&key);
    health_update::set_health(node, &key, address, is_healthy, deadline).await?;
    Ok(request.done())
}

/// Lists the health checker types, each with its settings and their default values.
pub(super) fn checkers(request: &NamingRequest) -> Response {
    request.value(json!({
        "TCP": {},
        "HTTP": {"path": "", "headers": "", "expectedResponseCode": 200},
        "MYSQL": {"user": null, "pwd": null, "cmd": null},
        "NONE": {},
    }))
}

/// Reports this node's push counts, including config pushes.
pub(super) fn push_state(request: &NamingRequest) -> Result<Response, ApiError> {
    let metrics = &request.app.metrics;
    let succeed = metrics.grpc.pushes_acknowledged.get();
    let total = metrics.grpc.pushes_sent.get();
    let mut state = Map::new();
    state.insert("succeed".to_owned(), succeed.into());
    state.insert("total".to_owned(), total.into());
    let float = |number: u64| f64::from(u32::try_from(number).unwrap_or(u32::MAX));
    let ratio = if total == 0 { json!(0) } else { json!(float(succeed) / float(total)) };
    state.insert("ratio".to_owned(), ratio);
    if request.parameters()?.strict_flag("detail", false)? {
        state.insert("detail".to_owned(), json!({"avgPushCost": -1, "maxPushCost": -1}));
    }
    state.insert("reset".to_owned(), false.into());
    Ok(bare(state))
}

pub(super) fn switches(request: &NamingRequest) -> Response {
    request.value(&*request.app.naming.switches())
}

/// Sets a naming switch (a runtime setting) for the cluster, or only for this node if the request
/// has `debug=true`. v2 and v3 report an invalid value as a server error.
pub(super) async fn set_switch(request: &NamingRequest) -> Result<Response, ApiError> {
    let (entry, value, is_local_only) = {
        let parameters = request.parameters()?;
        let entry = parameters.required("entry", "String")?.into_owned();
        // v1 accepts an empty value, which is meaningful for some switches.
        let value = match parameters.text("value")? {
            None if request.is_v1() && parameters.is_sent("value") => String::new(),
            _ => parameters.required("value", "String")?.into_owned(),
        };
        (entry, value, parameters.strict_flag("debug", false)?)
    };
    let result = if is_local_only {
        request.app.naming.set_local_switch(&entry, &value)
    } else {
        switches::set(&request.app.node, &entry, &value, request.app.deadline()).await
    };
    match result {
        Ok(()) => Ok(request.done()),
        Err(NamingError::Rejected { text, .. }) if !request.is_v1() => {
            Err(ApiError::Status(StatusCode::INTERNAL_SERVER_ERROR, ResultCode::SERVER, text))
        }
        Err(error) => Err(error.into()),
    }
}

fn count(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<(publishers::PublicationCounts, usize), ApiError> {
    let node = &request.app.node;
    Ok((publishers::count(node, cancellation), services::count(node, cancellation)))
}

/// Returns the server status, plus counts and load if `onlyStatus=false`.
pub(super) async fn metrics(request: &Arc<NamingRequest>) -> Result<Response, ApiError> {
    let switches = request.app.naming.switches();
    let status = switches.overridden_server_status.as_deref().unwrap_or("UP");
    if request.parameters()?.strict_flag("onlyStatus", true)? {
        return Ok(request.value(json!({"status": status})));
    }
    request
        .client
        .caller
        .clone()
        .authorize_route(RequiredAccess::Area(Area::State, Action::Read))?;
    let (counts, services) = request.scan(count).await?;
    let naming = &request.app.naming;
    let mut row = Map::new();
    let mut insert = |name: &str, value: Value| drop(row.insert(name.to_owned(), value));
    let version = request.route.version;
    insert("status", status.into());
    insert("serviceCount", services.into());
    insert("instanceCount", counts.instances.into());
    insert("subscribeCount", naming.subscriptions.count().into());
    if version == ApiVersion::V1 {
        insert("responsibleInstanceCount", counts.own_instances.into());
    }
    insert("clientCount", (counts.connections + counts.addresses + counts.persistent).into());
    insert("connectionBasedClientCount", counts.connections.into());
    insert("ephemeralIpPortClientCount", counts.addresses.into());
    insert("persistentIpPortClientCount", counts.persistent.into());
    insert("responsibleClientCount", counts.own_clients.into());
    if !version.is_v3() {
        insert("cpu", naming.cpu.utilization().into());
        insert("load", cpu_stats::load().into());
        insert("mem", cpu_stats::memory().into());
    }
    Ok(request.value(row))
}

/// Returns the node that owns the instance at an address, or this node if no node does.
pub(super) fn responsible(request: &NamingRequest, _: &Cancellation) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let (ip, port, _) = parameters.address()?;
    let client = ClientId::for_address(&ip, port);
    let published = request.app.node.naming().published(Some(client.as_str()));
    let owner = published.first().map(|(_, SetId { node, .. }, ..)| *node);
    let status: Status = request.app.node.status();
    let member = status.members.iter().find(|member| Some(member.id) == owner);
    let address = member.map_or(&status.local_member.http, |member| &member.member.http);
    Ok(request.value(json!({"responsibleServer": address})))
}

pub(super) fn set_log(request: &NamingRequest) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let log = parameters.required("logName", "String")?;
    let level = parameters.required("logLevel", "String")?;
    logging::set_level(&log, &level).map_err(|error| ApiError::invalid(error.to_string()))?;
    Ok(request.done())
}

/// Lists the cluster members in the format of Nacos 1.x, in the response field `name`.
pub(super) fn members(request: &NamingRequest, name: &str) -> Response {
    bare(json!({name: cluster_nodes::list(&request.app.node.status())}))
}

/// Returns the v1 error if a switch overrides the server status or blocks the URL. Operator routes
/// are exempt, so that the switch can be reset.
pub(super) fn blocked_by_switch(request: &NamingRequest) -> Option<Response> {
    if !request.is_v1() {
        return None;
    }
    let switches = request.app.naming.switches();
    if switches.overridden_server_status.is_none() && switches.limited_url_map.is_empty() {
        return None;
    }
    let uri = &request.parts.uri;
    let is_operator_route = ["/operator/", "/ops/"].iter().any(|part| uri.path().contains(part));
    if is_operator_route {
        return None;
    }
    let target = uri.path_and_query().map_or("", |it| it.as_str());
    let limited = switches.limited_url_map.iter().find(|(url, _)| target.starts_with(url.as_str()));
    if let Some((_, status)) = limited {
        let status = status.as_u64().and_then(|status| u16::try_from(status).ok());
        let status = status.and_then(|status| StatusCode::from_u16(status).ok());
        return Some(respond(status.unwrap_or(StatusCode::SERVICE_UNAVAILABLE), &TEXT, ""));
    }
    let status = switches.overridden_server_status.as_deref()?;
    let is_read = request.parts.method == hyper::Method::GET;
    let is_refused = match status {
        "WRITE_ONLY" => is_read,
        "READ_ONLY" => !is_read,
        "DOWN" | "STARTING" | "PAUSED" => true,
        // The status `UP`, or an unknown one, blocks no request.
        _ => false,
    };
    let text = format!("server is {status}now, please try again later!");
    is_refused.then(|| respond(StatusCode::SERVICE_UNAVAILABLE, &TEXT, text))
}
