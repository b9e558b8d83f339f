//! Read handlers for clients: a service's instance list, a single instance, instance statuses and
//! service names.

use bytes::{BufMut, Bytes, BytesMut};
use hyper::StatusCode;
use hyper::header::{HeaderName, USER_AGENT};
use quorate_core::naming::filter::InstanceFilter;
use quorate_core::naming::{DEFAULT_CLUSTER, ServiceKey};
use serde_json::json;

use super::super::envelope::ApiError;
use super::{NamingOperation, NamingParams, NamingRequest, bare, param_values};
use crate::api::http::request::forwarded::is_forwarded;
use crate::api::http::request::{client_address, read_source};
use crate::api::http::response::{PLAIN_JSON, Response, malformed, respond};
use crate::api::params::naming as check;
use crate::auth::{Allowed, Read};
use crate::codec::form::decode;
use crate::domain::clients::application::chosen_name;
use crate::domain::discovery::service_info::{Host, ListFormat, MetadataJson};
use crate::domain::discovery::udp_push::UdpClient;
use crate::domain::discovery::{InstanceLocation, instances, services};
use crate::domain::operation::scan_cancellation::Cancellation;

static CLIENT_VERSION: HeaderName = HeaderName::from_static("client-version");

/// Returns a service's instance list. Identical requests share one serialized body, which v1 sends
/// as is.
pub(super) fn list(request: &NamingRequest) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let key = request.authorized_key(&parameters)?;
    let is_v1 = request.is_v1();
    let clusters = parameters.text(if is_v1 { "clusters" } else { "clusterName" })?;
    let healthy_only = parameters.strict_flag("healthyOnly", false)?;
    record_caller(request, &parameters, &key, clusters.as_deref().unwrap_or_default());
    let naming = &request.app.naming;
    if request.route.operation == NamingOperation::Hosts {
        // Without a `clusterName` parameter, only the default cluster's instances are listed. A
        // blank value lists those of all clusters.
        let is_named = parameters.is_sent("clusterName");
        let unnamed = if is_named { "" } else { DEFAULT_CLUSTER };
        let clusters = clusters.as_deref().unwrap_or(unnamed).into();
        // Nacos parses `healthyOnly` on this route but ignores it.
        let filter = InstanceFilter { clusters, healthy_only: false };
        return Ok(enveloped(&naming.info(&key, ListFormat::Hosts, &filter)));
    }
    let filter = InstanceFilter { clusters: clusters.unwrap_or_default().into(), healthy_only };
    let port =
        check::port(&parameters.text(if is_v1 { "udpPort" } else { "port" })?.unwrap_or_default());
    if let Ok(port @ 1..) = port {
        subscribe_over_udp(request, &parameters, &key, &filter, port)?;
    }
    let form = if is_legacy_client(request) { ListFormat::Legacy } else { ListFormat::Http };
    let body = naming.info(&key, form, &filter);
    Ok(if is_v1 { respond(StatusCode::OK, &PLAIN_JSON, body) } else { enveloped(&body) })
}

/// Records the client as a caller of the service.
fn record_caller(
    request: &NamingRequest,
    parameters: &NamingParams<'_>,
    key: &Allowed<Read, ServiceKey>,
    clusters: &str,
) {
    let NamingRequest { app, client, parts, .. } = request;
    // These parameters only describe the client, so a malformed one does not fail the request.
    let text = |name| parameters.text(name).ok().flatten();
    let address = text(if request.is_v1() { "clientIP" } else { "ip" });
    let name = text("app");
    if let Some(mut source) = read_source::identify(client, &parts.headers, address.as_deref()) {
        source.application = chosen_name(name.as_deref()).unwrap_or(source.application);
        source.clusters = clusters;
        app.usage.record_query(key, &source, || services::exists(&app.node, key));
    }
}

/// Returns whether the client needs fields that only Nacos 1.x had. That applies to the CoreDNS
/// plugin and the Go SDK v1.
fn is_legacy_client(request: &NamingRequest) -> bool {
    const GO: &str = "Nacos-Go-Client:v1";
    let agent = client_address::header(&request.parts.headers, &USER_AGENT);
    let agent = agent.and_then(|agent| agent.get(..GO.len()));
    request.parts.uri.path().ends_with("/api/srvIPXT")
        || agent.is_some_and(|agent| agent.eq_ignore_ascii_case(GO))
}

/// Wraps serialized JSON in the v2 and v3 envelope.
fn enveloped(data: &Bytes) -> Response {
    const BEFORE: &[u8] = b"{\"code\":0,\"message\":\"success\",\"data\":";
    let mut body = BytesMut::with_capacity(BEFORE.len() + data.len() + 1);
    body.put(BEFORE);
    body.put(&**data);
    body.put_u8(b'}');
    respond(StatusCode::OK, &PLAIN_JSON, body.freeze())
}

/// Subscribes a client to UDP pushes at the port that it sent with its list request. A client that
/// gets no pushes polls again when its cache expires.
fn subscribe_over_udp(
    request: &NamingRequest,
    parameters: &NamingParams<'_>,
    key: &Allowed<Read, ServiceKey>,
    filter: &InstanceFilter,
    port: u16,
) -> Result<(), ApiError> {
    let name = if request.is_v1() { "clientIP" } else { "ip" };
    let ip = parameters.text(name)?.unwrap_or_default();
    let headers = &request.parts.headers;
    let agent = client_address::header(headers, &USER_AGENT).filter(|agent| !agent.is_empty());
    let agent =
        agent.or_else(|| client_address::header(headers, &CLIENT_VERSION)).unwrap_or_default();
    let app = parameters.text("app")?.unwrap_or_default();
    let is_legacy_client = is_legacy_client(request);
    // Only a trusted local client may direct UDP pushes to an address other than its own. A
    // forwarded request is not local, even if the proxy connects over loopback.
    let is_untrusted = request.client.caller.is_enforced() || is_forwarded(headers);
    let udp_client = UdpClient {
        peer: request.client.address,
        client_ip: &ip,
        port,
        agent,
        app: &app,
        is_legacy: is_legacy_client,
        is_untrusted,
    };
    let is_subscribed = request.app.naming.subscribe_udp(key, &udp_client, &filter.clusters);
    tracing::trace!(service = %**key, %ip, port, agent, is_told = is_subscribed, "UDP push subscription requested");
    Ok(())
}

pub(super) fn detail(request: &NamingRequest) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let key = request.authorized_key::<Read>(&parameters)?;
    let (ip, port, cluster) = parameters.address()?;
    let address = InstanceLocation { ip: &ip, port, cluster: &cluster };
    let (service, it) = instances::find(&request.app.node, &key, address)?;
    let grouped = key.grouped_name();
    if request.route.version.is_v3() {
        return Ok(request.value(Host::new(&it, &key, &grouped, service.is_ephemeral)));
    }
    let name = if request.is_v1() { "service" } else { "serviceName" };
    Ok(request.value(json!({
        name: grouped,
        "ip": it.ip,
        "port": it.port,
        "clusterName": it.cluster(),
        "weight": it.weight,
        "healthy": it.healthy,
        "instanceId": it.instance_id(&key),
        "metadata": MetadataJson(&it.metadata),
    })))
}

/// Lists the address and health of every instance of a service, including those that are hidden
/// from clients.
pub(super) fn statuses(request: &NamingRequest) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let named = if request.is_v1() {
        parameters.required("key", "String")?
    } else {
        // v2 takes the service's name from the last path segment instead of the `key` parameter.
        let path = request.parts.uri.path();
        let last = path.rsplit_once('/').map_or("", |(_, last)| last);
        decode(last.as_bytes()).map_err(malformed)?
    };
    let (namespace, grouped) = named.split_once("##").unwrap_or(("public", &named));
    let (group, name) = param_values::grouped(grouped)?;
    let key = ServiceKey::new(namespace, group, name)
        .map_err(|_| ApiError::invalid("Param 'key' is illegal"))?;
    let service = services::snapshot(&request.app.node, &request.client.caller.authorize(key)?);
    let ips = service.instances.iter().map(|it| format!("{}:{}_{}", it.ip, it.port, it.healthy));
    Ok(bare(json!({"ips": ips.collect::<Vec<_>>()})))
}

/// Returns one page of the service names in a group.
pub(super) fn names(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let (page, size) = if request.is_v1() {
        let number = |name| {
            let text = parameters.required(name, "int")?;
            Ok::<usize, ApiError>(text.parse().unwrap_or_default())
        };
        (number("pageNo")?, number("pageSize")?)
    } else {
        (parameters.number("pageNo", 1)?, parameters.number("pageSize", 20)?.min(500))
    };
    let namespace = parameters.namespace()?;
    let group = parameters.group()?;
    let node = &request.app.node;
    let caller = &request.client.caller;
    let names = services::names(node, caller, &namespace, &group, cancellation);
    let first = page.saturating_sub(1).saturating_mul(size);
    let shown: Vec<_> = names.iter().skip(first).take(size).collect();
    let member = if request.is_v1() { "doms" } else { "services" };
    Ok(request.value(json!({"count": names.len(), member: shown})))
}
