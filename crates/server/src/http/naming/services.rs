//! Handlers that create, update, delete and list services, and manage their clusters and
//! subscribers.

use std::time::Duration;

use quorate_core::naming::{Metadata, ServiceKey};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::super::envelope::{Dialect, Trouble, rest};
use super::super::response::Response;
use super::parameters::Parameters;
use super::rows::{self, PageOf};
use super::{NamingRequest, bare};
use crate::access::{Allowed, Read};
use crate::naming::subscribe;
use crate::operations::Page;
use crate::operations::naming::agreed::{Checker, Cluster, Selector, ServiceSettings};
use crate::operations::naming::{NamingCode, NamingError, services};
use crate::operations::waited::IsWaited;
use crate::text::pairs::decode;

/// Timeout for other nodes to report their subscribers.
const PATIENCE: Duration = Duration::from_secs(1);

pub(super) async fn create(request: &NamingRequest) -> Result<Response, Trouble> {
    let (key, said) = {
        let parameters = request.parameters()?;
        let (protect_threshold, selector, metadata) = described(request, &parameters)?;
        // v1 creates only persistent services.
        let is_ephemeral = !request.is_v1() && parameters.flag(&["ephemeral"], false)?;
        let clusters = Default::default();
        let said =
            ServiceSettings { is_ephemeral, protect_threshold, selector, metadata, clusters };
        (request.allowed(&parameters)?, said)
    };
    services::create(&request.app.node, &key, said, request.app.deadline()).await?;
    Ok(request.done())
}

/// Parses a service's protection threshold, selector and metadata. Missing parameters reset the
/// values.
fn described(
    request: &NamingRequest,
    parameters: &Parameters<'_>,
) -> Result<(f32, Selector, Metadata), Trouble> {
    let text = parameters.text("selector")?.unwrap_or_default();
    // v1 decodes the selector a second time.
    let text = if request.is_v1() { decode(text.as_bytes()).unwrap_or_default() } else { text };
    let selector = if text.is_empty() {
        Selector::None
    } else {
        let asked: Value = serde_json::from_str(&text)
            .map_err(|error| Trouble::invalid(format!("Selector parses failed: {error}")))?;
        let part = |name| asked.get(name).and_then(Value::as_str).unwrap_or_default();
        Selector::parse(part("type"), part("expression"))?
    };
    Ok((parameters.number("protectThreshold", 0.0)?, selector, parameters.metadata()?))
}

pub(super) async fn update(request: &NamingRequest) -> Result<Response, Trouble> {
    let (key, said) = {
        let parameters = request.parameters()?;
        let key = request.allowed(&parameters)?;
        if request.is_v1() {
            parameters.required("protectThreshold", "float")?;
        }
        (key, described(request, &parameters)?)
    };
    let (node, deadline) = (&request.app.node, request.app.deadline());
    if request.asked.dialect == Dialect::Console && !services::exists(node, &key) {
        return Err(no_service(&key).into());
    }
    services::update(node, &key, said, deadline).await?;
    Ok(request.done())
}

/// Returns the v3 console error for a missing service.
fn no_service(key: &ServiceKey) -> NamingError {
    let (namespace, group, name) = (key.namespace(), key.group(), key.name());
    let text = format!(
        "service Service{{namespace='{namespace}', group='{group}', name='{name}', \
         ephemeral=true, revision=0}} is not exist."
    );
    NamingError::not_found(NamingCode::NoService, text)
}

pub(super) async fn remove(request: &NamingRequest) -> Result<Response, Trouble> {
    let key = request.allowed(&request.parameters()?)?;
    services::remove(&request.app.node, &key, request.app.deadline()).await?;
    Ok(request.done())
}

pub(super) fn get(request: &NamingRequest) -> Result<Response, Trouble> {
    let key = request.allowed(&request.parameters()?)?;
    let node = &request.app.node;
    if request.asked.dialect == Dialect::Console && !services::exists(node, &key) {
        return Err(services::not_in_catalog(&key).into());
    }
    let service = services::get(node, &key)?;
    Ok(request.value(rows::service(&service, request.asked.dialect)))
}

/// Gets a service in the format of the v1 console.
pub(super) fn of_catalog(request: &NamingRequest) -> Result<Response, Trouble> {
    let key = request.allowed(&request.parameters()?)?;
    let node = &request.app.node;
    if !services::exists(node, &key) {
        return Err(services::not_in_catalog(&key).into());
    }
    Ok(bare(rows::of_catalog(&services::get(node, &key)?)))
}

pub(super) async fn set_cluster(request: &NamingRequest) -> Result<Response, Trouble> {
    let (key, name, cluster) = {
        let parameters = request.parameters()?;
        let key = request.allowed(&parameters)?;
        let name = parameters.required("clusterName", "String")?.into_owned();
        parameters.required("checkPort", "Integer")?;
        parameters.required("useInstancePort4Check", "Boolean")?;
        let checker = parameters.required("healthChecker", "String")?;
        let checker: Checker = serde_json::from_str(&checker)
            .map_err(|error| Trouble::invalid(format!("invalid healthChecker: {error}")))?;
        // An HTTP checker sends its headers to any registered address, so it requires the
        // administer permission.
        if matches!(checker, Checker::Http { .. }) {
            request.client.caller.administers(key.namespace())?;
        }
        let cluster = Cluster {
            check_port: parameters.number("checkPort", 80)?,
            uses_instance_port: parameters.flag(&["useInstancePort4Check"], true)?,
            checker,
            metadata: parameters.metadata()?,
        };
        (key, name, cluster)
    };
    let deadline = request.app.deadline();
    services::set_cluster(&request.app.node, &key, &name, cluster, deadline).await?;
    Ok(request.done())
}

/// Lists the subscribers on all nodes, or on this node if `aggregation=false`.
pub(super) async fn subscribers(request: &NamingRequest) -> Result<Response, Trouble> {
    let (key, is_of_all, (page, size)) = {
        let parameters = request.parameters()?;
        let size = if request.is_v1() { 1000 } else { 100 };
        let key: Allowed<Read, _> = request.allowed(&parameters)?;
        (key, parameters.strict_flag("aggregation", true)?, parameters.page(size)?)
    };
    let others_until = is_of_all.then(|| Instant::now() + PATIENCE);
    let (all, _) = subscribe::everywhere(&request.app.node, &key, others_until).await;
    let page = Page::of(all, page, size);
    let grouped = key.grouped();
    if request.is_v1() {
        let rows = page.items.iter().map(|it| {
            json!({
                "addrStr": rows::address(it),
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
    Ok(request.value(PageOf::new(&page, |it| {
        json!({
            "namespaceId": key.namespace(),
            "groupName": key.group(),
            "serviceName": key.name(),
            "ip": it.ip,
            "port": it.port,
            "agent": it.agent,
            "appName": it.app,
            "address": rows::address(it),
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
    is_waited: &IsWaited,
) -> Result<Response, Trouble> {
    let parameters = request.parameters()?;
    let namespace = parameters.text("namespaceId")?;
    let fits = rows::NamePattern::new(&parameters.text("expr")?.unwrap_or_default());
    let mut names = std::collections::BTreeMap::<_, Vec<String>>::new();
    let mut count = 0;
    let (node, caller) = (&request.app.node, &request.client.caller);
    for key in services::all(node, caller, namespace.as_deref(), is_waited) {
        if fits.is_in(&key.grouped()) {
            names.entry(key.namespace().to_owned()).or_default().push(key.grouped());
            count += 1;
        }
    }
    // Nacos got this field name by accident, and clients now depend on it.
    Ok(bare(json!({"META-INF/services": names, "count": count})))
}

/// Lists all service names without their groups, in the format of Nacos 1.x.
pub(super) fn all_dom_names(
    request: &NamingRequest,
    is_waited: &IsWaited,
) -> Result<Response, Trouble> {
    let all = services::all(&request.app.node, &request.client.caller, None, is_waited);
    let mut names = std::collections::BTreeMap::<_, Vec<&str>>::new();
    for key in &all {
        names.entry(key.namespace()).or_default().push(key.name());
    }
    Ok(bare(json!({"doms": names, "count": all.len()})))
}

/// Lists services with their instance counts, or with their instances.
pub(super) fn list(request: &NamingRequest, is_waited: &IsWaited) -> Result<Response, Trouble> {
    let parameters = request.parameters()?;
    let namespace = parameters.namespace()?;
    let (page, size) = parameters.page(100)?;
    let pattern = |name| {
        Ok::<_, Trouble>(rows::NamePattern::new(&parameters.text(name)?.unwrap_or_default()))
    };
    let (name, group) = (pattern("serviceNameParam")?, pattern("groupNameParam")?);
    let hides = if request.is_v1() { "hasIpCount" } else { "ignoreEmptyService" };
    let hides_empty = parameters.strict_flag(hides, false)?;
    let with_instances = parameters.strict_flag("withInstances", false)?;
    let node = &request.app.node;
    let mut keys = services::all(node, &request.client.caller, Some(&namespace), is_waited);
    keys.retain(|key| name.is_in(key.name()) && group.is_in(key.group()));
    if hides_empty {
        keys.retain(|key| is_waited.holds() && !services::look(node, key).instances.is_empty());
    }
    let found = Page::of(keys, page, size);
    let row = |key: &_| {
        let service = services::look(node, key);
        if with_instances {
            rows::with_instances(&service, request.asked.dialect)
        } else {
            rows::counts(&service)
        }
    };
    if !request.is_v1() {
        return Ok(request.value(PageOf::new(&found, row)));
    }
    let rows: Vec<Value> = found.items.iter().map(row).collect();
    let answer = json!({"count": found.total, "serviceList": rows});
    Ok(bare(if with_instances { Value::Array(rows) } else { answer }))
}

/// Lists the instances of a service, including disabled and unhealthy ones.
pub(super) fn instances(request: &NamingRequest) -> Result<Response, Trouble> {
    let parameters = request.parameters()?;
    let key = request.allowed(&parameters)?;
    let dialect = request.asked.dialect;
    if matches!(dialect, Dialect::V1 | Dialect::V2) {
        parameters.required("pageNo", "int")?;
        parameters.required("pageSize", "int")?;
    }
    let cluster = match dialect {
        Dialect::V1 => Some(parameters.required("clusterName", "String")?),
        Dialect::V2 | Dialect::Admin | Dialect::Console => parameters.text("clusterName")?,
    };
    let (page, size) = parameters.page(100)?;
    let is_healthy = parameters.choice("healthyOnly")?;
    let is_enabled = parameters.choice("enabledOnly")?;
    let mut service = services::of_cluster(&request.app.node, &key, cluster.as_deref())?;
    // In v3, `healthyOnly=false` returns all instances. In v2 it returns only unhealthy ones.
    let is_healthy = is_healthy.filter(|wanted| *wanted || dialect == Dialect::V2);
    service.instances.retain(|it| {
        is_healthy.is_none_or(|wanted| wanted == it.healthy)
            && is_enabled.is_none_or(|wanted| wanted == it.enabled)
    });
    let all = std::mem::take(&mut service.instances);
    if dialect == Dialect::Admin {
        return Ok(request.value(rows::hosts(&service, &all)));
    }
    let page = Page::of(all, page, size);
    let member = match dialect {
        Dialect::V1 => "list",
        Dialect::V2 => "instances",
        Dialect::Admin | Dialect::Console => {
            let rows = rows::hosts(&service, &page.items);
            return Ok(request.value(PageOf::of_rows(&page, rows)));
        }
    };
    let rows = rows::hosts(&service, &page.items);
    Ok(request.value(json!({member: rows, "count": page.total})))
}
