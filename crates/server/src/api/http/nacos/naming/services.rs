//! Handlers that create, update, delete and list services, and manage their clusters and
//! subscribers.

use std::fmt::Display;

use quorate_core::naming::ServiceKey;
use serde_json::{Value, json};

use super::super::envelope::{ApiError, ApiVersion, rest};
use super::parameters::NamingParams;
use super::responses::{self, NamingPage};
use super::{NamingRequest, bare};
use crate::api::http::response::Response;
use crate::api::http::response::budget::reserve_instances;
use crate::auth::{Allowed, Read};
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::codec::form::decode;
use crate::domain::discovery::services::{self, ServiceOptions};
use crate::domain::discovery::subscribe;
use crate::domain::operation::naming_error::{NamingCode, NamingError};
use crate::domain::operation::paging::Page;
use crate::domain::operation::peer_query::NodeScope;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::domain::service_records::checker::CheckerSpec;
use crate::domain::service_records::{Cluster, Selector, ServiceSettings};

pub(super) async fn create(request: &NamingRequest) -> Result<Response, ApiError> {
    let (key, settings) = {
        let parameters = request.parameters()?;
        let ServiceOptions { protect_threshold, selector, metadata } =
            parse_settings(request, &parameters)?;
        // v1 creates only persistent services.
        let is_ephemeral = !request.is_v1() && parameters.flag(&["ephemeral"], false)?;
        let clusters = Default::default();
        let settings =
            ServiceSettings { is_ephemeral, protect_threshold, selector, metadata, clusters };
        (request.authorized_key(&parameters)?, settings)
    };
    services::create(&request.app.node, &key, settings, request.app.deadline()).await?;
    Ok(request.done())
}

/// Parses a service's protection threshold, selector and metadata. Missing parameters reset the
/// values.
fn parse_settings(
    request: &NamingRequest,
    parameters: &NamingParams<'_>,
) -> Result<ServiceOptions, ApiError> {
    let text = parameters.text("selector")?.unwrap_or_default();
    // v1 percent-decodes the `selector` parameter a second time, after form decoding.
    let text = if request.is_v1() { decode(text.as_bytes()).unwrap_or_default() } else { text };
    let selector = if text.is_empty() {
        Selector::None
    } else {
        let parsed: Value = bounded_json::parse(text.as_bytes(), REQUEST_MEMORY)
            .map_err(|error| ApiError::invalid(format!("Selector parses failed: {error}")))?;
        let part = |name| parsed.get(name).and_then(Value::as_str).unwrap_or_default();
        Selector::parse(part("type"), part("expression"))?
    };
    let protect_threshold = parameters.number("protectThreshold", 0.0)?;
    Ok(ServiceOptions { protect_threshold, selector, metadata: parameters.metadata()? })
}

pub(super) async fn update(request: &NamingRequest) -> Result<Response, ApiError> {
    let (key, settings) = {
        let parameters = request.parameters()?;
        let key = request.authorized_key(&parameters)?;
        if request.is_v1() {
            parameters.required("protectThreshold", "float")?;
        }
        (key, parse_settings(request, &parameters)?)
    };
    let node = &request.app.node;
    let deadline = request.app.deadline();
    if request.route.version == ApiVersion::Console && !services::exists(node, &key) {
        return Err(no_service(&key).into());
    }
    services::update(node, &key, settings, deadline).await?;
    Ok(request.done())
}

/// Returns the v3 console error for a missing service.
fn no_service(key: &ServiceKey) -> NamingError {
    let namespace = key.namespace();
    let group = key.group();
    let name = key.name();
    let text = format!(
        "service Service{{namespace='{namespace}', group='{group}', name='{name}', \
         ephemeral=true, revision=0}} is not exist."
    );
    NamingError::not_found(NamingCode::NoService, text)
}

pub(super) async fn remove(request: &NamingRequest) -> Result<Response, ApiError> {
    let key = request.authorized_key(&request.parameters()?)?;
    services::remove(&request.app.naming, &key, request.app.deadline()).await?;
    Ok(request.done())
}

pub(super) fn get(request: &NamingRequest) -> Result<Response, ApiError> {
    let key = request.authorized_key(&request.parameters()?)?;
    let node = &request.app.node;
    if request.route.version == ApiVersion::Console && !services::exists(node, &key) {
        return Err(services::not_in_catalog(&key).into());
    }
    let service = services::get(node, &key)?;
    Ok(request.value(responses::service(&service, request.route.version)))
}

/// Gets a service in the format of the v1 console.
pub(super) fn catalog_service(request: &NamingRequest) -> Result<Response, ApiError> {
    let key = request.authorized_key(&request.parameters()?)?;
    let node = &request.app.node;
    if !services::exists(node, &key) {
        return Err(services::not_in_catalog(&key).into());
    }
    Ok(bare(responses::catalog_service(&services::get(node, &key)?)))
}

fn parse_checker(json: &str) -> Result<CheckerSpec, ApiError> {
    let invalid =
        |error: &dyn Display| ApiError::invalid(format!("invalid healthChecker: {error}"));
    let fields = bounded_json::parse(json.as_bytes(), REQUEST_MEMORY).map_err(|it| invalid(&it))?;
    CheckerSpec::parse(fields).map_err(|it| invalid(&it))
}

pub(super) async fn set_cluster(request: &NamingRequest) -> Result<Response, ApiError> {
    let (key, name, cluster) = {
        let parameters = request.parameters()?;
        let key = request.authorized_key(&parameters)?;
        let name = parameters.required("clusterName", "String")?.into_owned();
        parameters.required("checkPort", "Integer")?;
        parameters.required("useInstancePort4Check", "Boolean")?;
        let checker = parameters.required("healthChecker", "String")?;
        let CheckerSpec { checker, timeout_ms } = parse_checker(&checker)?;
        // Such a checker makes the server send headers or SQL to any registered address. Setting
        // one therefore requires the administer permission on the namespace.
        if checker.sends_custom_data() {
            request.client.caller.authorize_namespace_admin(key.namespace())?;
        }
        let cluster = Cluster {
            check_port: parameters.number("checkPort", 80)?,
            uses_instance_port: parameters.flag(&["useInstancePort4Check"], true)?,
            checker,
            timeout_ms,
            is_strict: true,
            metadata: parameters.metadata()?,
        };
        if cluster.lacks_check_port() {
            let text = "checkPort cannot be 0 unless useInstancePort4Check is true";
            return Err(ApiError::invalid(text.to_owned()));
        }
        (key, name, cluster)
    };
    let deadline = request.app.deadline();
    services::set_cluster(&request.app.node, &key, &name, cluster, deadline).await?;
    Ok(request.done())
}

/// Lists the subscribers on all nodes, or on this node if `aggregation=false`.
pub(super) async fn subscribers(request: &NamingRequest) -> Result<Response, ApiError> {
    let (key, is_aggregated, (page, size)) = {
        let parameters = request.parameters()?;
        let size = if request.is_v1() { 1000 } else { 100 };
        let key: Allowed<Read, _> = request.authorized_key(&parameters)?;
        (key, parameters.strict_flag("aggregation", true)?, parameters.page(size)?)
    };
    let nodes = NodeScope::all_if(is_aggregated);
    let (all, _) = subscribe::list_subscribers(&request.app.node, &key, nodes).await;
    let page = Page::select(all, page, size);
    let grouped = key.grouped_name();
    if request.is_v1() {
        let rows = page.items.iter().map(|it| {
            json!({
                "addrStr": responses::address(it),
                "agent": it.agent,
                "app": it.app,
                "ip": it.ip,
                "port": it.port,
                "namespaceId": key.namespace(),
                "serviceName": grouped,
                "cluster": it.clusters,
            })
        });
        let rows: Vec<_> = rows.collect();
        return Ok(bare(json!({"subscribers": rows, "count": page.total})));
    }
    Ok(request.value(NamingPage::new(&page, |it| {
        json!({
            "namespaceId": key.namespace(),
            "groupName": key.group(),
            "serviceName": key.name(),
            "ip": it.ip,
            "port": it.port,
            "agent": it.agent,
            "appName": it.app,
            "address": responses::address(it),
        })
    })))
}

pub(super) fn selector_types(request: &NamingRequest) -> Response {
    let types = ["label", "none"];
    if request.is_v1() { rest(200, None, types) } else { request.value(types) }
}

/// Lists the names of matching services in one namespace or in all.
pub(super) fn all_names(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let namespace = parameters.sent_namespace()?;
    let pattern = responses::NamePattern::new(&parameters.text("expr")?.unwrap_or_default());
    let mut names = std::collections::BTreeMap::<_, Vec<String>>::new();
    let mut count = 0;
    let node = &request.app.node;
    let caller = &request.client.caller;
    for key in services::all(node, caller, namespace.as_deref(), cancellation) {
        if pattern.matches(&key.grouped_name()) {
            names.entry(key.namespace().to_owned()).or_default().push(key.grouped_name());
            count += 1;
        }
    }
    // The odd field name `META-INF/services` comes from Nacos, and clients depend on it.
    Ok(bare(json!({"META-INF/services": names, "count": count})))
}

/// Lists all service names without their groups, in the format of Nacos 1.x.
pub(super) fn all_dom_names(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<Response, ApiError> {
    let all = services::all(&request.app.node, &request.client.caller, None, cancellation);
    let mut names = std::collections::BTreeMap::<_, Vec<&str>>::new();
    for key in &all {
        names.entry(key.namespace()).or_default().push(key.name());
    }
    Ok(bare(json!({"doms": names, "count": all.len()})))
}

/// Lists services with their instance counts, or with their instances.
pub(super) fn list(
    request: &NamingRequest,
    cancellation: &Cancellation,
) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let namespace = parameters.namespace()?;
    let (page, size) = parameters.page(100)?;
    let pattern = |name| {
        Ok::<_, ApiError>(responses::NamePattern::new(&parameters.text(name)?.unwrap_or_default()))
    };
    let name = pattern("serviceNameParam")?;
    let group = pattern("groupNameParam")?;
    let hides = if request.is_v1() { "hasIpCount" } else { "ignoreEmptyService" };
    let hides_empty = parameters.strict_flag(hides, false)?;
    let with_instances = parameters.strict_flag("withInstances", false)?;
    let node = &request.app.node;
    let mut keys = services::all(node, &request.client.caller, Some(&namespace), cancellation);
    keys.retain(|key| name.matches(key.name()) && group.matches(key.group()));
    if hides_empty {
        keys.retain(|key| {
            cancellation.is_active() && !services::snapshot(node, key).instances.is_empty()
        });
    }
    let found = Page::select(keys, page, size);
    let _permit =
        with_instances.then(|| reserve_instances(&request.app, &found.items)).transpose()?;
    let row = |key: &_| {
        let service = services::snapshot(node, key);
        if with_instances {
            responses::with_instances(&service, request.route.version)
        } else {
            responses::counts(&service)
        }
    };
    if !request.is_v1() {
        return Ok(request.value(NamingPage::new(&found, row)));
    }
    let rows: Vec<Value> = found.items.iter().map(row).collect();
    Ok(if with_instances {
        bare(rows)
    } else {
        bare(json!({"count": found.total, "serviceList": rows}))
    })
}

/// Lists the instances of a service, including disabled and unhealthy ones.
pub(super) fn instances(request: &NamingRequest) -> Result<Response, ApiError> {
    let parameters = request.parameters()?;
    let key = request.authorized_key(&parameters)?;
    let version = request.route.version;
    if matches!(version, ApiVersion::V1 | ApiVersion::V2) {
        parameters.required("pageNo", "int")?;
        parameters.required("pageSize", "int")?;
    }
    let cluster = match version {
        ApiVersion::V1 => Some(parameters.required("clusterName", "String")?),
        ApiVersion::V2 | ApiVersion::Admin | ApiVersion::Console => {
            parameters.text("clusterName")?
        }
    };
    let (page, size) = parameters.page(100)?;
    let is_healthy = parameters.optional_flag("healthyOnly")?;
    let is_enabled = parameters.optional_flag("enabledOnly")?;
    let mut service = services::get_cluster(&request.app.node, &key, cluster.as_deref())?;
    // In v3, `healthyOnly=false` returns all instances. In v2 it returns only unhealthy ones.
    let is_healthy = is_healthy.filter(|requested| *requested || version == ApiVersion::V2);
    service.instances.retain(|it| {
        is_healthy.is_none_or(|requested| requested == it.healthy)
            && is_enabled.is_none_or(|requested| requested == it.enabled)
    });
    let all = std::mem::take(&mut service.instances);
    if version == ApiVersion::Admin {
        return Ok(request.value(responses::hosts(&service, &all)));
    }
    let page = Page::select(all, page, size);
    let member = match version {
        ApiVersion::V1 => "list",
        ApiVersion::V2 => "instances",
        ApiVersion::Admin | ApiVersion::Console => {
            let rows = responses::hosts(&service, &page.items);
            return Ok(request.value(NamingPage::from_rows(&page, rows)));
        }
    };
    let rows = responses::hosts(&service, &page.items);
    Ok(request.value(json!({member: rows, "count": page.total})))
}
