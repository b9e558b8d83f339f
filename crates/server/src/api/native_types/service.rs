//! The responses of `/quorate/v1/services`.

use std::collections::BTreeMap;

use quorate_core::naming::{Instance, ServiceKey};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::domain::discovery::outages::Outage;
use crate::domain::discovery::search::ServiceStatus;
use crate::domain::discovery::unhealthy_cause::UnhealthyCause;

/// The fields that identify a service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ServiceName {
    pub namespace: String,
    pub group: String,
    pub name: String,
}

impl From<&ServiceKey> for ServiceName {
    fn from(key: &ServiceKey) -> Self {
        Self {
            namespace: key.namespace().to_owned(),
            group: key.group().to_owned(),
            name: key.name().to_owned(),
        }
    }
}

/// The response of `GET /quorate/v1/services`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Services", !default))]
pub struct ServiceList<R = ServiceRow> {
    pub(crate) total: usize,
    pub services: Vec<R>,
    /// Cursor to send as after for the next page, or null on the last page.
    pub next: Option<String>,
}

/// A service with the numbers of its clusters and instances.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Service"))]
pub struct ServiceRow {
    #[serde(flatten)]
    pub name: ServiceName,
    pub(crate) clusters: usize,
    pub instances: usize,
    pub healthy: usize,
    /// Number of persistent instances without a health check.
    pub unchecked: usize,
    pub enabled: usize,
    pub(crate) disabled: usize,
    /// Instances that receive traffic: enabled, with a weight above 0, and healthy or protected.
    pub(crate) available: usize,
    /// The available instances that are healthy. They determine the status.
    pub(crate) serving: usize,
    /// down: no healthy instance receives traffic, or the service has lost its instances. degraded:
    /// some instance is unhealthy, is disabled or has the weight 0. empty: no instances.
    #[cfg_attr(test, schemars(with = "ServiceStatus"))]
    pub status: Option<ServiceStatus>,
    /// The beginning and the cause of the status down, and the subscribers at that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage: Option<Outage>,
    pub(crate) is_ephemeral: bool,
    /// Whether the protection threshold is reached, so that clients also receive unhealthy
    /// instances.
    pub(crate) is_protected: bool,
    pub(crate) may_write: bool,
}

/// The response of `GET /quorate/v1/services/instances`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Instances", !default))]
pub struct InstanceList<R = InstanceRow> {
    pub(crate) total: usize,
    pub instances: Vec<R>,
    /// Cursor to send as after for the next page, or null on the last page.
    pub next: Option<String>,
    /// The instance counts of the whole service, regardless of the request's filter.
    #[cfg_attr(test, schemars(with = "ServiceRow"))]
    pub service: Option<ServiceRow>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InstanceRow {
    pub ip: String,
    pub port: u16,
    pub cluster: String,
    pub weight: f64,
    pub is_healthy: bool,
    pub is_enabled: bool,
    pub is_ephemeral: bool,
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    pub metadata: Map<String, Value>,
    /// Why the instance is unhealthy. Null for a healthy instance.
    pub unhealthy: Option<UnhealthyCause>,
    /// False for a persistent instance whose health checker is NONE.
    #[cfg_attr(test, schemars(with = "bool"))]
    pub is_checked: Option<bool>,
    /// Whether the instance is unhealthy but receives traffic, because its service or cluster has
    /// reached the protection threshold.
    pub is_protected: bool,
    /// The fields that an operator's override determines: enabled, weight and metadata.KEY.
    /// Includes deleted during the minute for which an instance stays disabled after its deletion.
    pub overrides: Vec<String>,
    /// The values that the instance registered. Absent if it has no overrides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registered: Option<RegisteredValues>,
}

/// The fields of a registration that an operator can override.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RegisteredValues {
    weight: f64,
    is_enabled: bool,
    metadata: BTreeMap<String, String>,
}

impl From<&Instance> for RegisteredValues {
    fn from(instance: &Instance) -> Self {
        let entries = instance.metadata.iter();
        Self {
            weight: instance.weight,
            is_enabled: instance.enabled,
            metadata: entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        }
    }
}

/// The response of `POST /quorate/v1/services/instances`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InstancesUpdated {
    pub revision: u64,
    pub instances: usize,
}
