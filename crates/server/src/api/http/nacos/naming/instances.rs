//! Instance handlers: registration, deregistration, heartbeats and metadata overrides.

use std::borrow::Cow;

use hyper::StatusCode;
use quorate_core::naming::{
    ChangeCause, ClientId, Instance, InstanceAddress, InstanceId, ServiceKey,
};
use serde_json::json;

use super::super::envelope::{ApiError, ApiVersion, result};
use super::param_values::{self, BeatInfo};
use super::{NamingOperation, NamingParams, NamingRequest, code};
use crate::api::http::request::client_address;
use crate::api::http::response::{PLAIN_JSON, Response, TEXT, check_failed, respond, unavailable};
use crate::api::http_failover::STALE;
use crate::api::params::naming as check;
use crate::auth::{Action, Allowed, Write};
use crate::domain::discovery::instances::{self, BeatOutcome};
use crate::domain::discovery::metadata_edit::{self, MetadataEdit};
use crate::domain::discovery::{InstanceLocation, draining};
use crate::domain::operation::naming_error::NamingCode;
use crate::domain::service_records::InstanceOverride;

/// The instance that a request names, in a service that the caller may change.
struct InstanceTarget {
    key: Allowed<Write, ServiceKey>,
    instance: Instance,
    is_ephemeral: bool,
}

fn parse_target(request: &NamingRequest) -> Result<InstanceTarget, ApiError> {
    let parameters = request.parameters()?;
    let key = request.authorized_key(&parameters)?;
    let instance = parameters.instance()?;
    let is_ephemeral = parameters.is_ephemeral()?;
    instances::check(&instance)?;
    Ok(InstanceTarget { key, instance, is_ephemeral })
}

/// Returns the cause of a request's change. SDKs do not use the admin and console routes.
const fn cause(request: &NamingRequest, if_client: ChangeCause) -> ChangeCause {
    match request.route.version {
        ApiVersion::V1 | ApiVersion::V2 => if_client,
        ApiVersion::Admin | ApiVersion::Console => ChangeCause::Operator,
    }
}

/// Records who sent a change, for the timeline of the service.
fn record_sender(
    request: &NamingRequest,
    key: &ServiceKey,
    address: (&str, u16),
    cause: ChangeCause,
) {
    let NamingRequest { app, client, parts, .. } = request;
    let sender = client_address::identity(&parts.headers, client.peer, &client.caller);
    app.timeline.registrants.record(key, address, cause, Some((sender, &client.caller)));
}

/// Registers one instance. HTTP has no connection that could own an ephemeral one, so its address
/// is its client.
pub(super) async fn register(request: &NamingRequest) -> Result<Response, ApiError> {
    let InstanceTarget { key, instance, is_ephemeral } = parse_target(request)?;
    let node = &request.app.node;
    if is_ephemeral {
        let client = ClientId::for_address(&instance.ip, instance.port);
        record_sender(request, &key, (&instance.ip, instance.port), ChangeCause::ClientRequest);
        let sent = [instance];
        let deadline = request.app.deadline();
        draining::before_registration(node, &key, Some(&client), &sent, deadline).await;
        let kind = instances::RegistrationKind::Single;
        instances::register(node, &key, &client, Box::new(sent), kind)?;
    } else {
        let cause = cause(request, ChangeCause::ClientRequest);
        request.note_operator(&key);
        instances::register_persistent(node, &key, &instance, cause, request.app.deadline())
            .await?;
    }
    Ok(request.done())
}

/// Handles a v3 registration or heartbeat. A heartbeat never registers; an unknown instance gets an
/// error code with HTTP 200.
pub(super) async fn register_or_beat(request: &NamingRequest) -> Result<Response, ApiError> {
    let outcome = {
        let parameters = request.parameters()?;
        if parameters.strict_flag("heartBeat", false)? {
            let key = request.authorized_key(&parameters)?;
            let (ip, port, _) = parameters.address()?;
            Some(record_beat(request, &key, &ip, port, None, 0)?)
        } else {
            None
        }
    };
    match outcome {
        None => register(request).await,
        Some(BeatOutcome { is_known: true, .. }) => Ok(request.done()),
        Some(BeatOutcome { is_known: false, .. }) => {
            Ok(result(StatusCode::OK, code(NamingCode::NoInstance), ()))
        }
    }
}

/// Deregisters an instance by IP, port and cluster. Other instance fields are ignored.
pub(super) async fn deregister(request: &NamingRequest) -> Result<Response, ApiError> {
    let (key, address, is_ephemeral) = {
        let parameters = request.parameters()?;
        let (ip, port, cluster) = parameters.address()?;
        let address = InstanceAddress { ip: ip.into(), port, cluster: cluster.into() };
        (request.authorized_key(&parameters)?, address, parameters.is_ephemeral()?)
    };
    let node = &request.app.node;
    let deadline = request.app.deadline();
    let cause = cause(request, ChangeCause::Deregistered);
    if cause == ChangeCause::Operator {
        request.note_operator(&key);
    }
    if node.naming().owner_set(&key, &ClientId::for_address(&address.ip, address.port)).is_some() {
        record_sender(request, &key, (&address.ip, address.port), ChangeCause::Deregistered);
    }
    instances::deregister_at(node, &key, &address, is_ephemeral, cause, deadline).await?;
    Ok(request.done())
}

/// Replaces the whole override of an instance, that is, the attributes that an operator sets in
/// place of the registered ones. The instance does not have to be registered.
pub(super) async fn update(request: &NamingRequest) -> Result<Response, ApiError> {
    let InstanceTarget { key, instance, is_ephemeral } = parse_target(request)?;
    let node = &request.app.node;
    let deadline = request.app.deadline();
    let address = InstanceLocation::from(&instance);
    instances::catch_up(node, &key, address, deadline).await?;
    request.note_operator(&key);
    instances::update(node, &key, &instance, is_ephemeral, deadline).await?;
    Ok(request.done())
}

/// Updates the attributes that an operator has set on an instance (its override). Attributes that
/// the request omits are kept.
pub(super) async fn patch(request: &NamingRequest) -> Result<Response, ApiError> {
    let (key, (ip, port, cluster), weight, enabled, metadata) = {
        let parameters = request.parameters()?;
        let metadata = match parameters.text("metadata")? {
            Some(_) => Some(parameters.metadata()?),
            None => None,
        };
        let enabled = match parameters.text("enabled")? {
            Some(_) => Some(parameters.flag(&["enabled"], true)?),
            None => None,
        };
        let (ip, port, cluster) = parameters.address()?;
        let address = (ip.into_owned(), port, cluster.into_owned());
        (request.authorized_key(&parameters)?, address, parameters.weight()?, enabled, metadata)
    };
    let node = &request.app.node;
    let address = InstanceLocation { ip: &ip, port, cluster: &cluster };
    instances::catch_up(node, &key, address, request.app.deadline()).await?;
    let default_override = InstanceOverride::neutral_for(&instances::find(node, &key, address)?.1);
    let change = |before: InstanceOverride| InstanceOverride {
        weight: weight.unwrap_or(before.weight),
        has_copied_weight: before.has_copied_weight && weight.is_none(),
        metadata: metadata.clone().unwrap_or(before.metadata),
        ..before
    };
    let deadline = request.app.deadline();
    request.note_operator(&key);
    instances::update_override(node, &key, address, &default_override, enabled, deadline, change)
        .await?;
    if request.route.version == ApiVersion::V2 {
        return Ok(respond(StatusCode::OK, &TEXT, "ok"));
    }
    Ok(request.done())
}

/// Handles a heartbeat. An unknown instance is registered if the `beat` parameter describes it;
/// otherwise the response tells the client to register.
pub(super) fn beat(request: &NamingRequest) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let key = request.authorized_key(&parameters)?;
    let info = parameters.text("beat")?.unwrap_or_default();
    let info = BeatInfo::parse(&info)?;
    let switches = request.app.naming.switches();
    let (ip, port) = match &info {
        Some(BeatInfo { ip: Some(ip), port, .. }) => (Cow::Borrowed(ip.as_str()), *port),
        // The `beat` JSON has no IP, so require the `ip` parameter. Otherwise the instance would be
        // registered without an address.
        Some(BeatInfo { port, .. }) => {
            let sent = parameters.text("port")?.map(|sent| check::port(&sent));
            let port = sent.transpose()?.unwrap_or(*port);
            (parameters.required("ip", "String")?, port)
        }
        None => {
            let port = parameters.text("port")?.unwrap_or_default();
            let port = check::port(&port)?;
            (parameters.text("ip")?.unwrap_or_default(), port)
        }
    };
    let fallback_instance = match &info {
        Some(info) => {
            Some(instance_from_beat(&parameters, info, &ip, port, request.max_metadata())?)
        }
        None => None,
    };
    let interval = switches.client_beat_interval;
    let outcome = record_beat(request, &key, &ip, port, fallback_instance, interval)?;
    let code = if outcome.is_known { 10200 } else { 20404 };
    let interval = outcome.interval_ms;
    let is_light = switches.light_beat_enabled;
    let body = format!(
        "{{\"clientBeatInterval\":{interval},\"code\":{code},\"lightBeatEnabled\":{is_light}}}"
    );
    Ok(respond(StatusCode::OK, &PLAIN_JSON, body))
}

/// Records a heartbeat. A stale node then still fails the request, so that the client repeats it
/// on another node.
fn record_beat(
    request: &NamingRequest,
    key: &Allowed<Write, ServiceKey>,
    ip: &str,
    port: u16,
    fallback: Option<Instance>,
    default_interval_ms: u64,
) -> Result<BeatOutcome, ApiError> {
    let app = &request.app;
    let outcome = instances::beat(&app.node, key, ip, port, fallback, default_interval_ms)?;
    if outcome.is_known && !app.http_failover.admit_heartbeat(&app.node, key, ip, port) {
        return Err(ApiError::from(Box::new(unavailable(STALE))));
    }
    Ok(outcome)
}

/// Builds the instance that a heartbeat describes.
fn instance_from_beat(
    parameters: &NamingParams<'_>,
    info: &BeatInfo,
    ip: &str,
    port: u16,
    max_metadata: usize,
) -> Result<Instance, ApiError> {
    let cluster = match info.cluster.as_deref().filter(|name| !name.trim().is_empty()) {
        Some(name) => Instance::normalize_cluster(name),
        None => parameters.text("clusterName")?.and_then(|name| Instance::normalize_cluster(&name)),
    };
    let metadata = info.metadata.clone();
    check::address(ip, cluster.as_deref().unwrap_or_default())
        .and_then(|()| check::metadata(&metadata, max_metadata))
        .map_err(|reason| ApiError::from(check_failed(&reason.to_string())))?;
    let id = InstanceId::Simple;
    let weight = info.weight;
    let enabled = true;
    let healthy = true;
    Ok(Instance { ip: ip.into(), port, cluster, weight, enabled, healthy, metadata, id })
}

pub(super) async fn edit_metadata(request: &NamingRequest) -> Result<Response, ApiError> {
    let (key, metadata, addresses) = {
        let parameters = request.parameters()?;
        parameters.required("metadata", "String")?;
        let addresses = parameters.text("instances")?.unwrap_or_default();
        let addresses = param_values::parse_addresses(&addresses)?;
        (request.authorized_key(&parameters)?, parameters.metadata()?, addresses)
    };
    let edit = if request.route.operation == NamingOperation::PutMetadata {
        MetadataEdit::Put { max: request.max_metadata() }
    } else {
        MetadataEdit::Remove
    };
    let node = &request.app.node;
    let deadline = request.app.deadline();
    request.note_operator(&key);
    let (locations, is_ephemeral) =
        metadata_edit::edit_metadata(node, &key, &addresses, edit, &metadata, deadline).await?;
    let kind = if is_ephemeral { "ephemeral" } else { "persist" };
    // A request without addresses would otherwise list the service's instances.
    let may_list = request.client.caller.can(&*key, Action::Read);
    let listed = locations.iter().filter(|it| may_list || addresses.contains(it));
    let updated = listed.map(|it| format!("{}:{}:unknown:{}:{kind}", it.ip, it.port, it.cluster));
    let response = json!({"updated": updated.collect::<Vec<_>>()});
    Ok(request.value(response))
}
