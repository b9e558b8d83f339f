//! Instance handlers: registration, deregistration, heartbeats and metadata overrides.

use std::borrow::Cow;

use hyper::StatusCode;
use quorate_core::naming::{ClientId, Instance, InstanceId, Place, ServiceKey};
use serde_json::json;

use super::super::envelope::{Dialect, Trouble, result};
use super::super::response::{PLAIN_JSON, Response, TEXT, check_failed, respond};
use super::texts::{self, BeatInfo};
use super::{NamingOperation, NamingRequest, Parameters, code};
use crate::access::{Allowed, Write};
use crate::operations::naming::NamingCode;
use crate::operations::naming::agreed::Overlay;
use crate::operations::naming::instances::{self, BeatOutcome, MetadataEdit};
use crate::parameters::naming as check;

/// The service, the instance, and whether the instance is ephemeral.
type InstanceTarget = (Allowed<Write, ServiceKey>, Instance, bool);

fn named(request: &NamingRequest) -> Result<InstanceTarget, Trouble> {
    let parameters = request.parameters()?;
    let (key, instance) = (request.allowed(&parameters)?, parameters.instance()?);
    let is_ephemeral = parameters.is_ephemeral()?;
    instances::check(&instance)?;
    Ok((key, instance, is_ephemeral))
}

pub(super) async fn register(request: &NamingRequest) -> Result<Response, Trouble> {
    let (key, instance, is_ephemeral) = named(request)?;
    let node = &request.app.node;
    if is_ephemeral {
        let client = ClientId::of_address(&instance.ip, instance.port);
        instances::register(node, &key, &client, Box::new([instance]))?;
    } else {
        instances::register_persistent(node, &key, &instance, request.app.deadline()).await?;
    }
    Ok(request.done())
}

/// Handles a v3 registration or heartbeat. A heartbeat never registers; an unknown instance gets an
/// error code with HTTP 200.
pub(super) async fn register_or_beat(request: &NamingRequest) -> Result<Response, Trouble> {
    let heard = {
        let parameters = request.parameters()?;
        if parameters.strict_flag("heartBeat", false)? {
            let key = request.allowed(&parameters)?;
            let (ip, port, _) = parameters.place()?;
            Some(instances::beat(&request.app.node, &key, (&ip, port), None, 0)?)
        } else {
            None
        }
    };
    match heard {
        None => register(request).await,
        Some(BeatOutcome { is_known: true, .. }) => Ok(request.done()),
        Some(BeatOutcome { is_known: false, .. }) => {
            Ok(result(StatusCode::OK, code(NamingCode::NoInstance), ()))
        }
    }
}

/// Deregisters an instance by IP, port and cluster. Other instance fields are ignored.
pub(super) async fn deregister(request: &NamingRequest) -> Result<Response, Trouble> {
    let (key, place, is_ephemeral) = {
        let parameters = request.parameters()?;
        let (ip, port, cluster) = parameters.place()?;
        let place = Place { ip: ip.into(), port, cluster: cluster.into() };
        (request.allowed(&parameters)?, place, parameters.is_ephemeral()?)
    };
    let (node, deadline) = (&request.app.node, request.app.deadline());
    instances::take_back(node, &key, &place, is_ephemeral, deadline).await?;
    Ok(request.done())
}

/// Replaces the whole override of an instance. The instance does not have to be registered.
pub(super) async fn update(request: &NamingRequest) -> Result<Response, Trouble> {
    let (key, instance, is_ephemeral) = named(request)?;
    let (node, deadline) = (&request.app.node, request.app.deadline());
    let place = (&*instance.ip, instance.port, instance.cluster());
    instances::catch_up(node, &key, place, deadline).await?;
    instances::update(node, &key, &instance, is_ephemeral, deadline).await?;
    Ok(request.done())
}

/// Updates the fields of the override that were sent, and keeps the rest.
pub(super) async fn patch(request: &NamingRequest) -> Result<Response, Trouble> {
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
        let (ip, port, cluster) = parameters.place()?;
        let place = (ip.into_owned(), port, cluster.into_owned());
        (request.allowed(&parameters)?, place, parameters.weight()?, enabled, metadata)
    };
    let (node, place) = (&request.app.node, (ip.as_str(), port, cluster.as_str()));
    instances::catch_up(node, &key, place, request.app.deadline()).await?;
    let unsaid = Overlay::of(&instances::find(node, &key, place)?.1);
    let change = |before: Overlay| Overlay {
        enabled: enabled.unwrap_or(before.enabled),
        weight: weight.unwrap_or(before.weight),
        metadata: metadata.clone().unwrap_or(before.metadata),
    };
    let deadline = request.app.deadline();
    instances::overlay(node, &key, place, (&unsaid, deadline), change).await?;
    if request.asked.dialect == Dialect::V2 {
        return Ok(respond(StatusCode::OK, &TEXT, "ok"));
    }
    Ok(request.done())
}

/// Handles a heartbeat. An unknown instance is registered if the `beat` parameter describes it;
/// otherwise the response tells the client to register.
pub(super) fn beat(request: &NamingRequest) -> Result<Response, Trouble> {
    let parameters = request.parameters()?;
    let key = request.allowed(&parameters)?;
    let info = parameters.text("beat")?.unwrap_or_default();
    let info = BeatInfo::parse(&info).map_err(Trouble::invalid)?;
    let switches = request.app.naming.switches();
    let (ip, port) = match &info {
        Some(BeatInfo { ip: Some(ip), port, .. }) => (Cow::Borrowed(ip.as_str()), *port),
        // Require `ip`, or the instance would be registered without an address.
        Some(BeatInfo { port, .. }) => {
            let said = parameters.text("port")?.map(|said| check::port(&said));
            let port = said.transpose().map_err(Trouble::invalid)?.unwrap_or(*port);
            (parameters.required("ip", "String")?, port)
        }
        None => {
            let port = parameters.text("port")?.unwrap_or_default();
            let port = check::port(&port).map_err(Trouble::invalid)?;
            (parameters.text("ip")?.unwrap_or_default(), port)
        }
    };
    let unless_known = match &info {
        Some(info) => Some(described(&parameters, info, (&ip, port), request.longest_metadata())?),
        None => None,
    };
    let interval = switches.client_beat_interval;
    let heard = instances::beat(&request.app.node, &key, (&ip, port), unless_known, interval)?;
    let code = if heard.is_known { 10200 } else { 20404 };
    let (interval, is_light) = (heard.interval_ms, switches.light_beat_enabled);
    let body = format!(
        "{{\"clientBeatInterval\":{interval},\"code\":{code},\"lightBeatEnabled\":{is_light}}}"
    );
    Ok(respond(StatusCode::OK, &PLAIN_JSON, body))
}

/// Builds the instance that a heartbeat describes.
fn described(
    parameters: &Parameters<'_>,
    info: &BeatInfo,
    (ip, port): (&str, u16),
    longest_metadata: usize,
) -> Result<Instance, Trouble> {
    let cluster = match info.cluster.as_deref().filter(|name| !name.trim().is_empty()) {
        Some(name) => Instance::kept_cluster(name),
        None => parameters.text("clusterName")?.and_then(|name| Instance::kept_cluster(&name)),
    };
    let metadata = info.metadata.clone();
    check::place(ip, cluster.as_deref().unwrap_or_default())
        .and_then(|()| check::metadata(&metadata, longest_metadata))
        .map_err(|why| Trouble::from(check_failed(&why)))?;
    let id = InstanceId::Simple;
    let weight = info.weight;
    let (enabled, healthy) = (true, true);
    Ok(Instance { ip: ip.into(), port, cluster, weight, enabled, healthy, metadata, id })
}

pub(super) async fn edit_metadata(request: &NamingRequest) -> Result<Response, Trouble> {
    let (key, metadata, named) = {
        let parameters = request.parameters()?;
        parameters.required("metadata", "String")?;
        let named = parameters.text("instances")?.unwrap_or_default();
        let named = texts::places(&named).map_err(Trouble::invalid)?;
        (request.allowed(&parameters)?, parameters.metadata()?, named)
    };
    let edit = if request.asked.operation == NamingOperation::PutMetadata {
        MetadataEdit::Put
    } else {
        MetadataEdit::Take
    };
    let (node, deadline) = (&request.app.node, request.app.deadline());
    // Quirk "metadata resets": in v1, the first override of an instance sets its weight to 1 and
    // enables it.
    let unsaid: fn(&Instance) -> Overlay =
        if request.is_v1() { |_| Overlay::default() } else { Overlay::of };
    let edit = (edit, &metadata);
    let edited = instances::edit_metadata(node, &key, &named, edit, unsaid, deadline).await?;
    let (places, is_ephemeral) = edited;
    let kind = if is_ephemeral { "ephemeral" } else { "persist" };
    let updated =
        places.iter().map(|it| format!("{}:{}:unknown:{}:{kind}", it.ip, it.port, it.cluster));
    let answer = json!({"updated": updated.collect::<Vec<_>>()});
    Ok(request.value(answer))
}
