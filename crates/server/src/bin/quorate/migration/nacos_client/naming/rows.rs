//! The responses of the Nacos naming API. Many fields have another name in each API version.

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::client::lenient_serde::or_default;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct NacosServiceRow {
    #[serde(deserialize_with = "or_default")]
    pub(super) group_name: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) name: Option<String>,
}

/// A service. API v1 nests its settings in `service` and sends its clusters as a list. API v3 sends
/// them as a map.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct NacosServiceDetails {
    pub(super) service: Value,
    pub(super) service_name: Value,
    #[serde(deserialize_with = "or_default")]
    pub(super) cluster_map: Option<Map<String, Value>>,
    #[serde(deserialize_with = "or_default")]
    pub(super) clusters: Vec<Value>,
    #[serde(deserialize_with = "or_default")]
    pub(super) protect_threshold: f64,
    pub(super) metadata: Value,
    pub(super) selector: Value,
    #[serde(deserialize_with = "or_default")]
    pub(super) ephemeral: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct NacosSelector {
    #[serde(deserialize_with = "or_default")]
    pub(super) expression: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct NacosClusterRow {
    #[serde(deserialize_with = "or_default")]
    pub(super) cluster_name: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) name: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) use_instance_port_for_check: Option<bool>,
    #[serde(rename = "useIPPort4Check", deserialize_with = "or_default")]
    pub(super) use_ip_port_uppercase: Option<bool>,
    #[serde(rename = "useIpPort4Check", deserialize_with = "or_default")]
    pub(super) use_ip_port: Option<bool>,
    #[serde(deserialize_with = "or_default")]
    pub(super) healthy_check_port: Option<u64>,
    #[serde(deserialize_with = "or_default")]
    pub(super) default_check_port: Option<u64>,
    pub(super) health_checker: Value,
    pub(super) metadata: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct NacosInstanceRow {
    #[serde(deserialize_with = "or_default")]
    pub(super) ip: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) port: u64,
    #[serde(deserialize_with = "or_default")]
    pub(super) weight: Option<f64>,
    #[serde(deserialize_with = "or_default")]
    pub(super) healthy: Option<bool>,
    #[serde(deserialize_with = "or_default")]
    pub(super) enabled: Option<bool>,
    #[serde(deserialize_with = "or_default")]
    pub(super) ephemeral: Option<bool>,
    #[serde(deserialize_with = "or_default")]
    pub(super) metadata: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct NacosSubscriberRow {
    #[serde(deserialize_with = "or_default")]
    pub(super) service_name: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) address: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) addr_str: Option<String>,
}
