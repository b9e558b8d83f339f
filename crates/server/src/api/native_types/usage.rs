//! The responses of the routes that report who uses a config or a service.

use serde::{Deserialize, Serialize};

use super::config::ConfigName;
use super::service::ServiceName;
use crate::domain::clients::usage::attribution::NamedReader;
use crate::domain::clients::usage::observation::Observation;
use crate::domain::clients::usage::readers::ConfigUse;
use crate::domain::discovery::search::ServiceStatus;

/// Maximum number of readers or callers in a response.
pub const MAX_CLIENT_ROWS: usize = 20_000;
/// Maximum number of configs in a [`ReadersRequest`].
pub const MAX_READERS_CONFIGS: usize = 1000;

/// The body of `POST /quorate/v1/configs/readers`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReadersRequest {
    #[cfg_attr(test, schemars(with = "Vec<super::config::RequestedConfig>"))]
    #[cfg_attr(test, schemars(length(min = 1, max = MAX_READERS_CONFIGS)))]
    pub configs: Vec<ConfigName>,
}

/// The response of `/quorate/v1/configs/readers`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Readers"))]
pub struct ReadersReport {
    /// In the order of the request.
    pub configs: Vec<ConfigUseRow>,
    #[serde(flatten)]
    pub observation: Observation,
}

/// The use of one config.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigUseRow {
    #[serde(flatten)]
    pub name: ConfigName,
    #[serde(flatten)]
    pub usage: ConfigUse,
}

/// The response of `GET /quorate/v1/services/callers`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Callers"))]
pub struct CallersReport {
    pub exists: bool,
    /// Number of recorded callers, which can exceed the length of `callers`.
    pub total: usize,
    /// Current subscribers, then the other callers, newest first.
    pub callers: Vec<NamedReader>,
    /// All recorded callers by application, most recent first.
    pub(crate) applications: Vec<CallingApplication>,
    pub dependencies: Vec<DependencyRow>,
    /// Whether a limit has left out clients.
    pub is_cut: bool,
    #[serde(flatten)]
    pub observation: Observation,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct CallingApplication {
    /// Empty for the clients without a name.
    pub(crate) name: String,
    /// Unix time in milliseconds.
    pub(crate) last_seen: u64,
}

/// A service that the clients of this service call.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DependencyRow {
    #[serde(flatten)]
    pub name: ServiceName,
    /// Null if the service does not exist.
    pub status: Option<ServiceStatus>,
    /// Unix time in milliseconds.
    pub last_seen: u64,
}
