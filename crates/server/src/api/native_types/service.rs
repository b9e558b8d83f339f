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
pub(crate) struct ServiceName {
    pub(crate) namespace: String,
    pub(crate) group: String,
    pub(crate) name: String,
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
pub(crate) struct ServiceList<R = ServiceRow> {
    pub(crate) total: usize,
    pub(crate) services: Vec<R>,
    pub(crate) next: Option<String>,
}

/// A service with the numbers of its clusters and instances.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServiceRow {
    #[serde(flatten)]
    pub(crate) name: ServiceName,
    pub(crate) clusters: usize,
    pub(crate) instances: usize,
    pub(crate) healthy: usize,
    /// The number of instances whose health nothing checks.
    pub(crate) unchecked: usize,
    pub(crate) enabled: usize,
    pub(crate) disabled: usize,
    /// The number of instances that receive traffic.
    pub(crate) available: usize,
    /// The service's overall health. Older servers omit this field, `disabled` and `available`.
    pub(crate) status: Option<ServiceStatus>,
    /// The beginning and the cause of the status `down`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outage: Option<Outage>,
    pub(crate) is_ephemeral: bool,
    pub(crate) is_protected: bool,
    pub(crate) may_write: bool,
}

/// The response of `GET /quorate/v1/services/instances`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct InstanceList<R = InstanceRow> {
    pub(crate) total: usize,
    pub(crate) instances: Vec<R>,
    pub(crate) next: Option<String>,
    /// The instance counts of the whole service, regardless of the request's filter.
    pub(crate) service: Option<ServiceRow>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct InstanceRow {
    pub(crate) ip: String,
    pub(crate) port: u16,
    pub(crate) cluster: String,
    pub(crate) weight: f64,
    pub(crate) is_healthy: bool,
    pub(crate) is_enabled: bool,
    pub(crate) is_ephemeral: bool,
    pub(crate) metadata: Map<String, Value>,
    pub(crate) unhealthy: Option<UnhealthyCause>,
    /// False if only operators set the health. Older servers omit this field.
    pub(crate) is_checked: Option<bool>,
    /// Whether the instance is unhealthy but receives traffic because of the protection threshold.
    pub(crate) is_protected: bool,
}

/// The response of `POST /quorate/v1/services/instances`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct InstancesUpdated {
    pub(crate) revision: u64,
    pub(crate) instances: usize,
}
