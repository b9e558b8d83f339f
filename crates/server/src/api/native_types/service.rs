//! The responses of `/quorate/v1/services`.

use quorate_core::naming::ServiceKey;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::domain::discovery::outages::Outage;
use crate::domain::discovery::search::ServiceStatus;
use crate::domain::discovery::unhealthy_cause::UnhealthyCause;

/// The fields that identify a service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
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
pub struct ServiceList<R = ServiceRow> {
    pub(crate) total: usize,
    pub services: Vec<R>,
    pub next: Option<String>,
}

/// A service with the numbers of its clusters and instances.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ServiceRow {
    #[serde(flatten)]
    pub name: ServiceName,
    pub(crate) clusters: usize,
    pub instances: usize,
    pub healthy: usize,
    /// The number of instances whose health nothing checks.
    pub unchecked: usize,
    pub enabled: usize,
    pub(crate) disabled: usize,
    /// The number of instances that receive traffic.
    pub(crate) available: usize,
    /// The service's overall health. Older servers omit this field, `disabled` and `available`.
    pub status: Option<ServiceStatus>,
    /// The beginning and the cause of the status `down`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage: Option<Outage>,
    pub(crate) is_ephemeral: bool,
    pub(crate) is_protected: bool,
    pub(crate) may_write: bool,
}

/// The response of `GET /quorate/v1/services/instances`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct InstanceList<R = InstanceRow> {
    pub(crate) total: usize,
    pub instances: Vec<R>,
    pub next: Option<String>,
    /// The instance counts of the whole service, regardless of the request's filter.
    pub service: Option<ServiceRow>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct InstanceRow {
    pub ip: String,
    pub port: u16,
    pub cluster: String,
    pub weight: f64,
    pub is_healthy: bool,
    pub is_enabled: bool,
    pub is_ephemeral: bool,
    pub metadata: Map<String, Value>,
    pub unhealthy: Option<UnhealthyCause>,
    /// False if only operators set the health. Older servers omit this field.
    pub is_checked: Option<bool>,
    /// Whether the instance is unhealthy but receives traffic because of the protection threshold.
    pub is_protected: bool,
    /// The fields that an operator has set, and `deleted` while a deleted instance stays disabled.
    pub overrides: Vec<String>,
}

/// The response of `POST /quorate/v1/services/instances`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct InstancesUpdated {
    pub revision: u64,
    pub instances: usize,
}
