//! Stores and updates the naming switches: Nacos's cluster-wide service discovery settings, which
//! operators change at runtime.

mod rules;

use std::sync::LazyLock;

use quorate_core::model::kv::{KvKey, Table};
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

use crate::domain::operation::error::Subject;
use crate::domain::operation::kv;
use crate::domain::operation::naming_error::NamingError;
use crate::domain::operation::propose::update_kv;

/// The bounds of the health check interval in milliseconds, and the weight of the previous interval
/// in its moving average.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct CheckIntervals {
    pub(crate) max: u64,
    pub(crate) min: u64,
    pub(crate) factor: f32,
}

/// All naming switches, in the order of Nacos's response. Those without an effect in Quorate are
/// still stored and returned.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Switches {
    pub(crate) masters: Option<Vec<String>>,
    pub(crate) ad_weight_map: Value,
    /// Time for which a client may cache an instance list, in milliseconds.
    pub(crate) default_push_cache_millis: u64,
    /// The heartbeat interval for instances, in milliseconds.
    pub(crate) client_beat_interval: u64,
    pub(crate) default_cache_millis: u64,
    pub(crate) distro_threshold: f32,
    /// Whether instances expire without heartbeats, and persistent instances are checked.
    pub(crate) health_check_enabled: bool,
    pub(crate) auto_change_health_check_enabled: bool,
    pub(crate) distro_enabled: bool,
    pub(crate) enable_standalone: bool,
    /// Whether changes are pushed to subscribers.
    pub(crate) push_enabled: bool,
    /// Number of consecutive successful or failed health checks that change an instance's health.
    pub(crate) check_times: u32,
    pub(crate) http_health_params: CheckIntervals,
    pub(crate) tcp_health_params: CheckIntervals,
    pub(crate) mysql_health_params: CheckIntervals,
    pub(crate) incremental_list: Vec<String>,
    pub(crate) server_status_synchronization_period_millis: u64,
    pub(crate) service_status_synchronization_period_millis: u64,
    #[serde(rename = "disableAddIP")]
    pub(crate) disable_add_ip: bool,
    pub(crate) send_beat_only: bool,
    /// Whether heartbeats may omit the instance's details.
    pub(crate) light_beat_enabled: bool,
    pub(crate) limited_url_map: serde_json::Map<String, Value>,
    pub(crate) distro_server_expired_millis: u64,
    pub(crate) push_version_of_go: String,
    pub(crate) push_version_of_java: String,
    pub(crate) push_version_of_python: String,
    pub(crate) push_version_of_c: String,
    pub(crate) push_version_of_csharp: String,
    pub(crate) enable_authentication: bool,
    pub(crate) overridden_server_status: Option<String>,
    /// Whether an instance is ephemeral if the request does not specify it.
    pub(crate) default_instance_ephemeral: bool,
    pub(crate) health_check_white_list: Vec<String>,
    pub(crate) name: String,
    pub(crate) checksum: Option<String>,
}

impl Default for Switches {
    fn default() -> Self {
        let intervals = |max, min, factor| CheckIntervals { max, min, factor };
        Self {
            masters: None,
            ad_weight_map: Value::Object(serde_json::Map::new()),
            default_push_cache_millis: 10_000,
            client_beat_interval: 5000,
            default_cache_millis: 3000,
            distro_threshold: 0.7,
            health_check_enabled: true,
            auto_change_health_check_enabled: true,
            distro_enabled: true,
            enable_standalone: true,
            push_enabled: true,
            check_times: 3,
            http_health_params: intervals(5000, 500, 0.85),
            tcp_health_params: intervals(5000, 1000, 0.75),
            mysql_health_params: intervals(3000, 2000, 0.65),
            incremental_list: Vec::new(),
            server_status_synchronization_period_millis: 2000,
            service_status_synchronization_period_millis: 5000,
            disable_add_ip: false,
            send_beat_only: false,
            light_beat_enabled: true,
            limited_url_map: serde_json::Map::new(),
            distro_server_expired_millis: 10_000,
            push_version_of_go: "0.1.0".to_owned(),
            push_version_of_java: "0.1.0".to_owned(),
            push_version_of_python: "0.4.3".to_owned(),
            push_version_of_c: "1.0.12".to_owned(),
            push_version_of_csharp: "0.9.0".to_owned(),
            enable_authentication: false,
            overridden_server_status: None,
            default_instance_ephemeral: true,
            health_check_white_list: Vec::new(),
            name: "00-00---000-NACOS_SWITCH_DOMAIN-000---00-00".to_owned(),
            checksum: None,
        }
    }
}

/// The key of the stored switches.
pub(crate) static SWITCHES_KEY: LazyLock<KvKey> =
    LazyLock::new(|| KvKey::new(Table::Switches, "naming"));

/// Sets the switch named `entry` on all nodes. An unknown name is ignored.
pub(crate) async fn set(
    node: &Node,
    entry: &str,
    value: &str,
    deadline: Instant,
) -> Result<(), NamingError> {
    let set = update_kv(node, Subject::Switches, deadline, |state| {
        let before = read_in(state);
        let mut after = before.clone();
        after.set(entry, value)?;
        let revision = state.kv_entry(&SWITCHES_KEY).map(|kv_entry| kv_entry.modify_revision);
        let write = (after != before).then(|| kv::put(SWITCHES_KEY.clone(), &after, revision));
        Ok::<_, NamingError>((write.into_iter().collect(), ()))
    });
    set.await.map(drop)
}

/// Returns the replicated switches, or the defaults if none has been set.
pub(crate) fn read(node: &Node) -> Switches {
    node.store().with_state(read_in)
}

fn read_in(state: &State) -> Switches {
    let entry = state.kv_entry(&SWITCHES_KEY);
    entry.and_then(|entry| serde_json::from_slice(&entry.value).ok()).unwrap_or_default()
}
