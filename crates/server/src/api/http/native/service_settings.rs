//! Reads the settings of a service, and changes single ones.

use std::collections::BTreeMap;

use hyper::StatusCode;
use quorate_core::naming::{DEFAULT_CLUSTER, Metadata, ServiceKey};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::services::{authorized_service, not_found};
use crate::api::http::native::pipeline::parameters::service_key;
use crate::api::http::native::pipeline::reply::{
    Json, NativeResult, bad_request, error_response, failed, ok,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::params::naming as check;
use crate::domain::discovery::services;
use crate::domain::discovery::settings_edit::{
    self, ClusterEdit, MetadataPatch, SettingsEdit, SettingsEditError,
};
use crate::domain::service_records::checker::CheckerSpec;
use crate::domain::service_records::{Cluster, Selector, ServiceSettings};

/// The settings that are in effect for a service.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ServiceSettings"))]
pub(crate) struct ServiceSettingsView {
    is_ephemeral: bool,
    /// Negative if protection is off.
    protect_threshold: f32,
    /// A Nacos label expression, or empty.
    selector: String,
    metadata: BTreeMap<String, String>,
    /// The clusters that have instances or settings, by name.
    clusters: BTreeMap<String, ServiceClusterView>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ServiceCluster"))]
struct ServiceClusterView {
    #[cfg_attr(test, schemars(with = "docs::HealthCheckerSchema"))]
    health_checker: CheckerSpec,
    check_port: u16,
    /// Whether the check connects to each instance's own port instead of checkPort.
    uses_instance_port: bool,
    metadata: BTreeMap<String, String>,
}

fn entries(metadata: &Metadata) -> BTreeMap<String, String> {
    metadata.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn cluster_view(cluster: &Cluster) -> ServiceClusterView {
    ServiceClusterView {
        health_checker: cluster.checker_spec(),
        check_port: cluster.check_port,
        uses_instance_port: cluster.uses_instance_port,
        metadata: entries(&cluster.metadata),
    }
}

/// Returns the settings of a service.
pub(crate) async fn show(request: NativeRequest) -> NativeResult<Json<ServiceSettingsView>> {
    let key = authorized_service(request.caller(), &request.parameters()?)?;
    request.app.require_instance_lists().await.map_err(|failure| failed(&failure))?;
    let service = services::snapshot(&request.app.node, &key);
    if !service.exists {
        return Err(not_found(&request, &key).await);
    }
    let is_ephemeral = service.is_ephemeral;
    let settings =
        service.settings.clone().unwrap_or_else(|| ServiceSettings::neutral(is_ephemeral));
    let names = service.clusters().into_keys().chain(settings.clusters.keys().map(String::as_str));
    let clusters =
        names.map(|name| (name.to_owned(), cluster_view(&service.cluster(name)))).collect();
    request.reply(&ServiceSettingsView {
        is_ephemeral,
        protect_threshold: settings.protect_threshold,
        selector: match settings.selector {
            Selector::None => String::new(),
            Selector::Label(expression) => expression,
        },
        metadata: entries(&settings.metadata),
        clusters,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ServiceSettingsChange {
    #[serde(default)]
    namespace: String,
    group: String,
    service: String,
    /// From 0 to 1, or negative to turn protection off.
    #[cfg_attr(test, schemars(range(max = 1)))]
    protect_threshold: Option<f32>,
    /// A Nacos label expression, or empty to remove the selector.
    selector: Option<String>,
    /// Entries to set. A null value removes the key.
    #[serde(default)]
    metadata: MetadataPatch,
    cluster: Option<ServiceClusterChange>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ServiceClusterChange {
    /// The cluster's name. Empty means DEFAULT.
    #[serde(default)]
    name: String,
    /// The fields of a HealthChecker to set. A null value restores the default. Another type
    /// discards the fields of the current one, except for timeoutMs.
    #[serde(default)]
    health_checker: Map<String, Value>,
    check_port: Option<u16>,
    uses_instance_port: Option<bool>,
    /// Entries to set. A null value removes the key.
    #[serde(default)]
    metadata: MetadataPatch,
}

/// The response of `POST /quorate/v1/services/settings`.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ServiceSettingsUpdated {
    revision: u64,
}

fn parse_cluster(change: ServiceClusterChange) -> NativeResult<ClusterEdit> {
    let ServiceClusterChange { name, health_checker, check_port, uses_instance_port, metadata } =
        change;
    check::cluster(&name).map_err(|error| bad_request(&error.to_string()))?;
    let name = if name.trim().is_empty() { DEFAULT_CLUSTER.to_owned() } else { name };
    Ok(ClusterEdit { name, checker: health_checker, check_port, uses_instance_port, metadata })
}

fn parse_selector(expression: &str) -> NativeResult<Selector> {
    let kind = if expression.is_empty() { "none" } else { "label" };
    Selector::parse(kind, expression).map_err(|_| {
        bad_request(
            "selector must have the form CONSUMER.label.NAME = PROVIDER.label.NAME, joined by &",
        )
    })
}

/// Changes the settings that the request names.
pub(crate) async fn update(request: NativeRequest) -> NativeResult<Json<ServiceSettingsUpdated>> {
    let app = &request.app;
    let caller = request.caller();
    let query = WriteQuery::parse(&request.parts).map_err(bad_request)?;
    let ServiceSettingsChange {
        namespace,
        group,
        service,
        protect_threshold,
        selector,
        metadata,
        cluster,
    } = request.json()?;
    let key = service_key(query.namespace(&namespace), &group, &service)?;
    let key = caller.authorize::<_, ServiceKey>(key)?;
    if protect_threshold.is_some_and(|it| !it.is_finite() || it > 1.0) {
        return Err(bad_request("protectThreshold must be from 0 to 1, or -1"));
    }
    let edit = SettingsEdit {
        protect_threshold,
        selector: selector.as_deref().map(parse_selector).transpose()?,
        metadata,
        cluster: cluster.map(parse_cluster).transpose()?,
    };
    let max = app.limits.metadata.unwrap_or(check::METADATA_OVER_HTTP);
    let edited = settings_edit::edit(&app.node, caller, &key, &edit, max, app.deadline()).await;
    let revision = edited.map_err(|error| match error {
        SettingsEditError::NotFound => {
            let namespace = key.namespace();
            let text = format!(
                "service {service:?} not found in namespace {namespace:?}, group {group:?}"
            );
            error_response(StatusCode::NOT_FOUND, &text)
        }
        SettingsEditError::Checker(_)
        | SettingsEditError::NoCheckPort
        | SettingsEditError::BlankKey
        | SettingsEditError::MetadataTooLong { .. } => bad_request(&error.to_string()),
        SettingsEditError::Denied(denied) => denied.into(),
        SettingsEditError::Failed(failure) => failed(&failure),
    })?;
    Ok(ok(&ServiceSettingsUpdated { revision: revision.0 }))
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    /// The health check of a cluster's persistent instances.
    #[derive(Serialize, schemars::JsonSchema)]
    #[serde(rename_all = "camelCase")]
    #[schemars(rename = "HealthChecker")]
    pub(super) struct HealthCheckerSchema {
        #[schemars(extend("enum" = ["TCP", "HTTP", "MYSQL", "NONE"]))]
        r#type: String,
        /// Absent for the default of 500.
        #[serde(skip_serializing_if = "Option::is_none")]
        timeout_ms: Option<u64>,
        /// HTTP only.
        #[serde(skip_serializing_if = "Option::is_none")]
        path: Option<String>,
        /// HTTP only, in the form name:value|name:value.
        #[serde(skip_serializing_if = "Option::is_none")]
        headers: Option<String>,
        /// HTTP only.
        #[serde(skip_serializing_if = "Option::is_none")]
        expected_response_code: Option<i32>,
        /// MYSQL only.
        #[serde(skip_serializing_if = "Option::is_none")]
        user: Option<String>,
        /// MYSQL only.
        #[serde(skip_serializing_if = "Option::is_none")]
        pwd: Option<String>,
        /// MYSQL only.
        #[serde(skip_serializing_if = "Option::is_none")]
        cmd: Option<String>,
    }

    pub(crate) fn show() -> OperationSpec {
        OperationSpec::new(Tag::Services, "getServiceSettings", "Get the settings of a service")
            .params(Param::service_key())
            .response(200, "The settings")
            .response(404, "The service does not exist")
    }

    pub(crate) fn update() -> OperationSpec {
        OperationSpec::new(
            Tag::Services,
            "updateServiceSettings",
            "Change settings of a service and of one cluster atomically",
        )
        .details(
            "Omitted fields stay unchanged. Changing a cluster that then has an HTTP checker or a \
                 MySQL user also requires the administer permission on the namespace.",
        )
        .param(Param::default_namespace())
        .body::<ServiceSettingsChange>()
        .response(200, "The settings were changed")
        .response(404, "The service does not exist")
    }
}
