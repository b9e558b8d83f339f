//! Lists services, instances and subscribers, and updates instances.

use std::collections::BTreeMap;

use hyper::StatusCode;
use quorate_core::naming::{DEFAULT_CLUSTER, InstanceAddress, Metadata, ServiceKey};
use serde::{Deserialize, Serialize};

use super::clients::closest_match;
use crate::api::http::native::pipeline::parameters::{
    QueryParameters, ROW_LIMITS, malformed, service_key,
};
use crate::api::http::native::pipeline::reply::{
    Json, NativeResult, bad_request, error_response, failed, ok,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::http::response::EarlyResponse;
use crate::api::http::response::status::naming_status;
use crate::api::native_types::service::{
    InstanceList, InstanceRow, InstancesUpdated, RegisteredValues, ServiceList, ServiceRow,
};
use crate::api::params::naming as check;
use crate::auth::{Allowed, Caller, Read};
use crate::codec::time;
use crate::domain::discovery::batch_update::{self, InstanceUpdate};
use crate::domain::discovery::search::{
    self, InstanceSearch, MetadataFilter, ServiceFilter, ServiceStatus, ServiceSummary,
};
use crate::domain::discovery::subscribe::{self, Subscriber};
use crate::domain::discovery::timeline::query::{
    self as timeline, MAX_LISTED_EVENTS, ServiceEventList,
};
use crate::domain::discovery::{draining, unhealthy_cause};
use crate::domain::operation::naming_error::NamingError;
use crate::domain::operation::paging::ListSlice;
use crate::domain::operation::peer_query::NodeScope;
use crate::platform::clock;

const DEFAULT_LISTED_EVENTS: usize = 500;
/// Maximum number of instances in one update.
const MAX_UPDATED_INSTANCES: usize = 1000;

fn slice_bounds(parameters: &QueryParameters<'_>) -> NativeResult<(usize, usize)> {
    Ok((parameters.position()?, parameters.number("limit", ROW_LIMITS.0, ROW_LIMITS.1)?))
}

/// Lists services.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<ServiceList>> {
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let (skip, max) = slice_bounds(parameters)?;
    let filter = ServiceFilter {
        namespace: parameters.namespace()?.map(|namespace| namespace.as_str().to_owned()),
        name: parameters.name_filter()?,
        address: parameters.text("address")?.unwrap_or_default().into_owned(),
        metadata: metadata_filter(parameters)?,
        statuses: statuses(parameters)?,
        is_by_health: parameters.choice("sort", [("name", false), ("health", true)])?,
        skip,
        limit: max,
    };
    request.app.require_instance_lists().await.map_err(|failure| failed(&failure))?;
    let found = request
        .scan(move |app, cancellation| search::find(&app.naming, &caller, &filter, cancellation))
        .await?;
    let ListSlice { total, items, next } = found.map(service_row);
    request.reply(&ServiceList { total, services: items, next: next.map(|next| next.to_string()) })
}

fn service_row(summary: ServiceSummary) -> ServiceRow {
    let ServiceSummary {
        key,
        clusters,
        instances,
        healthy,
        unchecked,
        enabled,
        available,
        serving,
        status,
        outage,
        is_ephemeral,
        is_protected,
        may_write,
    } = summary;
    ServiceRow {
        name: (&key).into(),
        clusters,
        instances,
        healthy,
        unchecked,
        enabled,
        disabled: instances - enabled,
        available,
        serving,
        status: Some(status),
        outage,
        is_ephemeral,
        is_protected,
        may_write,
    }
}

fn metadata_filter(parameters: &QueryParameters<'_>) -> NativeResult<MetadataFilter> {
    let conditions = parameters.0.all("metadata").map(|text| Ok(text?.trim().to_owned()));
    let mut conditions = conditions.collect::<Result<Vec<_>, _>>().map_err(malformed)?;
    conditions.retain(|condition| !condition.is_empty());
    Ok(MetadataFilter(conditions))
}

fn statuses(parameters: &QueryParameters<'_>) -> NativeResult<Vec<ServiceStatus>> {
    let parse = |name: String| {
        serde_json::from_value(name.into())
            .map_err(|_| bad_request("status must list any of: down, degraded, ok, empty"))
    };
    parameters.list("status")?.into_iter().map(parse).collect()
}

/// Returns the key of the requested service, authorized for reading.
pub(super) fn authorized_service(
    caller: &Caller,
    parameters: &QueryParameters<'_>,
) -> NativeResult<Allowed<Read, ServiceKey>> {
    let key =
        parameters.service()?.ok_or_else(|| bad_request("the service parameter is required"))?;
    Ok(caller.authorize(key)?)
}

pub(super) async fn not_found(
    request: &NativeRequest,
    key: &Allowed<Read, ServiceKey>,
) -> EarlyResponse {
    let namespace = key.namespace();
    let group = key.group();
    let name = key.name();
    let suggestion = closest_match(request, key).await.unwrap_or_default();
    let hint = suggestion.map(|it| format!("; {}", it.hint(name))).unwrap_or_default();
    let text =
        format!("service {name:?} not found in namespace {namespace:?}, group {group:?}{hint}");
    error_response(StatusCode::NOT_FOUND, &text)
}

/// Lists the instances of a service.
pub(crate) async fn instances(request: NativeRequest) -> NativeResult<Json<InstanceList>> {
    let app = &request.app;
    let caller = request.caller();
    let parameters = &request.parameters()?;
    let key = authorized_service(caller, parameters)?;
    let cluster = parameters.text("cluster")?;
    let address = parameters.text("address")?;
    let (skip, limit) = slice_bounds(parameters)?;
    let filter = InstanceSearch {
        cluster: cluster.as_deref(),
        address: address.as_deref().unwrap_or_default(),
        metadata: metadata_filter(parameters)?,
        skip,
        limit,
    };
    app.require_instance_lists().await.map_err(|failure| failed(&failure))?;
    let found = search::instances(&app.naming, &key, &filter);
    let Some((service, ListSlice { total, items, next })) = found else {
        return Err(not_found(&request, &key).await);
    };
    let causes = unhealthy_cause::causes(&app.node, &service, &items).await;
    let protected = service.protected_clusters();
    let registrations = draining::overridden_registrations(&app.node, &key);
    let rows = items.iter().zip(causes).map(|(it, unhealthy)| {
        let overrides = draining::overrides(&app.node, &key, it);
        let registered = registrations.get(&it.instance_address());
        InstanceRow {
            ip: it.ip.to_string(),
            port: it.port,
            cluster: it.cluster().to_owned(),
            weight: it.weight,
            is_healthy: it.healthy,
            is_enabled: it.enabled,
            is_ephemeral: service.is_ephemeral,
            metadata: it
                .metadata
                .iter()
                .map(|(key, value)| (key.to_owned(), value.into()))
                .collect(),
            unhealthy,
            is_checked: Some(service.is_checked(it)),
            is_protected: !it.healthy
                && it.enabled
                && it.weight > 0.0
                && protected.contains(it.cluster()),
            registered: registered.filter(|_| !overrides.is_empty()).map(RegisteredValues::from),
            overrides,
        }
    });
    request.reply(&InstanceList {
        total,
        instances: rows.collect(),
        next: next.map(|next| next.to_string()),
        service: Some(service_row(search::summarize(&app.naming, caller, &service))),
    })
}

/// Returns the timeline of a service.
pub(crate) async fn events(request: NativeRequest) -> NativeResult<Json<ServiceEventList>> {
    let caller = request.caller();
    let parameters = &request.parameters()?;
    let key = authorized_service(caller, parameters)?;
    let since = parameters.text("since")?.map(|text| time::parse_since(&text, clock::unix_ms()));
    let since =
        since.transpose().map_err(|error| bad_request(&format!("invalid since: {error}")))?;
    let since_ms = since.map_or(0, time::ZonedTime::unix_ms);
    let limit = parameters.number("limit", DEFAULT_LISTED_EVENTS, MAX_LISTED_EVENTS)?;
    request.app.require_instance_lists().await.map_err(|failure| failed(&failure))?;
    match timeline::list(&request.app.naming, caller, &key, since_ms, limit).await {
        Some(list) => request.reply(&list),
        None => Err(not_found(&request, &key).await),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "InstanceChange"))]
struct InstancesForm {
    #[serde(default)]
    namespace: String,
    group: String,
    service: String,
    #[cfg_attr(test, schemars(length(min = 1, max = MAX_UPDATED_INSTANCES)))]
    instances: Vec<InstanceRef>,
    #[cfg_attr(test, schemars(range(min = 0, max = 10_000)))]
    weight: Option<f64>,
    is_enabled: Option<bool>,
    /// Entries that override the metadata the instances registered. A null value removes the
    /// override.
    #[serde(default)]
    metadata: BTreeMap<String, Option<String>>,
    /// Restores all values that the instances registered. It cannot be combined with a change.
    #[serde(default)]
    clear_overrides: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct InstanceRef {
    ip: Box<str>,
    port: u16,
    #[serde(default = "default_cluster")]
    cluster: Box<str>,
}

fn default_cluster() -> Box<str> {
    DEFAULT_CLUSTER.into()
}

/// Updates instances of a service.
pub(crate) async fn update_instances(
    request: NativeRequest,
) -> NativeResult<Json<InstancesUpdated>> {
    let app = &request.app;
    let caller = request.caller();
    let query = WriteQuery::parse(&request.parts).map_err(bad_request)?;
    let update: InstancesForm = request.json()?;
    let InstancesForm {
        namespace,
        group,
        service,
        instances,
        weight,
        is_enabled,
        metadata,
        clear_overrides,
    } = update;
    let key = caller.authorize::<_, ServiceKey>(service_key(
        query.namespace(&namespace),
        &group,
        &service,
    )?)?;
    if !(1..=MAX_UPDATED_INSTANCES).contains(&instances.len()) {
        return Err(bad_request(&format!(
            "instances must have between 1 and {MAX_UPDATED_INSTANCES} entries"
        )));
    }
    if weight.is_some_and(|weight| !(0.0..=10_000.0).contains(&weight)) {
        return Err(bad_request("weight must be between 0 and 10000"));
    }
    let mut addresses: Vec<InstanceAddress> = instances
        .into_iter()
        .map(|InstanceRef { ip, port, cluster }| InstanceAddress { ip, port, cluster })
        .collect();
    addresses.sort_unstable();
    addresses.dedup();
    let some = metadata.iter().filter_map(|(name, text)| Some((&**name, text.as_deref()?)));
    let none = metadata.iter().filter(|(_, text)| text.is_none()).map(|(name, _)| (&**name, ""));
    let put: Metadata = some.collect();
    let removed: Metadata = none.collect();
    let max = app.limits.metadata.unwrap_or(check::METADATA_OVER_HTTP);
    let update =
        InstanceUpdate { weight, enabled: is_enabled, put, removed, clears: clear_overrides };
    if update.clears && !update.is_empty() {
        return Err(bad_request(
            "clearOverrides cannot be combined with weight, isEnabled or metadata",
        ));
    }
    app.timeline.note_operator(&key, caller.author_name(None));
    let changed =
        batch_update::change(&app.node, &key, &addresses, &update, max, app.deadline()).await;
    let revision = changed.map_err(|invalid| match invalid {
        NamingError::Rejected { kind, text, .. } => error_response(naming_status(kind), &text),
        NamingError::Failed(failure) => failed(&failure),
    })?;
    Ok(ok(&InstancesUpdated { revision: revision.0, instances: addresses.len() }))
}

/// The response of `GET /quorate/v1/services/subscribers`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Subscribers"))]
pub(crate) struct SubscriberPage {
    total: usize,
    subscribers: Vec<SubscriberRow>,
    /// Cursor to send as after for the next page, or null on the last page.
    next: Option<String>,
    /// Number of nodes that did not respond.
    silent_nodes: usize,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SubscriberRow {
    ip: String,
    port: u16,
    app: String,
    agent: String,
    clusters: String,
}

/// Lists the subscribers of a service.
pub(crate) async fn subscribers(request: NativeRequest) -> NativeResult<Json<SubscriberPage>> {
    let parameters = &request.parameters()?;
    let key = authorized_service(request.caller(), parameters)?;
    let (skip, max) = slice_bounds(parameters)?;
    let (all, unreachable) =
        subscribe::list_subscribers(&request.app.node, &key, NodeScope::All).await;
    let row = |Subscriber { client: _, ip, port, agent, app, clusters }| SubscriberRow {
        ip,
        port,
        app,
        agent,
        clusters,
    };
    let ListSlice { total, items, next } = ListSlice::select(all, skip, max).map(row);
    let next = next.map(|next| next.to_string());
    request.reply(&SubscriberPage { total, subscribers: items, next, silent_nodes: unreachable })
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(Tag::Services, "listServices", "List services")
            .param(Param::namespace_filter())
            .param(Param::matching("name", "the service name or group"))
            .param(Param::text("address", "Prefix of the ip:port of any instance of the service"))
            .param(Param::texts(
                "metadata",
                "key or key=value, where * in the value matches any characters. All conditions \
                 must match the metadata of the service or of one instance.",
            ))
            .param(Param::text(
                "status",
                "Comma-separated statuses to list: down, degraded, ok, empty",
            ))
            .param(
                Param::choice(
                    "sort",
                    &["name", "health"],
                    "Sort key. With health, the order is down, degraded, ok, empty.",
                )
                .default("name"),
            )
            .params(Param::page())
            .response(200, "One page of services")
    }

    pub(crate) fn instances() -> OperationSpec {
        OperationSpec::new(
            Tag::Services,
            "listInstances",
            "List the instances of a service, unhealthy instances first",
        )
        .params(Param::service_key())
        .param(Param::text("cluster", "Return only the instances of this cluster"))
        .param(Param::text("address", "Prefix of the instance's ip:port"))
        .param(Param::texts(
            "metadata",
            "key or key=value, where * in the value matches any characters. All conditions \
             must match the instance's metadata.",
        ))
        .params(Param::page())
        .response(200, "One page of instances")
        .response(404, "The service does not exist")
    }

    pub(crate) fn events() -> OperationSpec {
        OperationSpec::new(
            Tag::Services,
            "listServiceEvents",
            "List the events of a service on all nodes",
        )
        .params(Param::service_key())
        .param(Param::text("since", "An age such as 12h, or an RFC 3339 time"))
        .param(Param::bounded(
            "limit",
            (DEFAULT_LISTED_EVENTS, MAX_LISTED_EVENTS),
            "Maximum number of events",
        ))
        .response(200, "The events, newest first")
        .response(404, "The service does not exist")
    }

    pub(crate) fn update_instances() -> OperationSpec {
        OperationSpec::new(
            Tag::Services,
            "updateInstances",
            "Override the weight, enabled flag or metadata of several instances atomically",
        )
        .details("Omitted fields stay unchanged. An override that leaves an instance enabled and as it registered is deleted.")
        .param(Param::default_namespace())
        .body::<InstancesForm>()
        .response(200, "The instances were updated")
        .response(404, "The service or an instance does not exist")
    }

    pub(crate) fn subscribers() -> OperationSpec {
        OperationSpec::new(
            Tag::Services,
            "listSubscribers",
            "List the subscribers of a service on all nodes",
        )
        .params(Param::service_key())
        .params(Param::page())
        .response(200, "One page of subscribers")
    }
}
