//! The JSON of an event, which is the same in a watch and in a webhook request. An event names
//! configs, but never contains their content or MD5.

use quorate_core::key::GroupKey;
use quorate_core::model::history::Operation;
use quorate_core::naming::{ChangeCause, ServiceKey};
use quorate_core::store::HistoryEntry;
use serde::{Deserialize, Serialize};

/// The type of an event for a publish or removal.
pub(crate) const CONFIG_CHANGED: &str = "config.changed";
/// The type of the event that reports missing events.
pub(crate) const GAP: &str = "gap";
/// The types of the events that begin and end an outage.
pub(crate) const SERVICE_DOWN: &str = "service.down";
pub(crate) const SERVICE_RECOVERED: &str = "service.recovered";

/// The event of one revision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FeedEvent {
    pub id: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub(crate) revision: u64,
    /// The time in RFC 3339 format.
    pub time: String,
    /// The user who caused the event, or `None` if there is none or it is unknown.
    pub actor: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<EventService>,
    /// The configs that a rollout or policy event is about, whether or not they changed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub configs: Vec<EventKey>,
    /// Whether a `gap` event reports an expired cursor, after which any change may be missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) expired: bool,
    /// The writes of this revision.
    pub changes: Vec<EventChange>,
}

/// The service and the outage of a `service.down` or `service.recovered` event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EventService {
    pub(crate) namespace: String,
    pub(crate) group: String,
    pub(crate) name: String,
    pub(crate) down_since_ms: u64,
    pub(crate) recovered_ms: Option<u64>,
    pub(crate) cause: Option<ChangeCause>,
    pub(crate) subscribers: usize,
}

impl EventService {
    pub(super) fn key(&self) -> Option<ServiceKey> {
        ServiceKey::new(&self.namespace, &self.group, &self.name).ok()
    }

    /// Returns `NAMESPACE/GROUP/NAME`.
    pub fn full_name(&self) -> String {
        format!("{}/{}/{}", self.namespace, self.group, self.name)
    }
}

/// The key of a config in an event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EventKey {
    pub namespace: String,
    pub group: String,
    pub data_id: String,
}

impl From<&GroupKey> for EventKey {
    fn from(key: &GroupKey) -> Self {
        let [namespace, group, data_id] = key.parts().map(str::to_owned);
        Self { namespace, group, data_id }
    }
}

/// One write of a config or of a gray release.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EventChange {
    #[serde(flatten)]
    pub key: EventKey,
    /// `create`, `update` or `delete`.
    pub operation: String,
    /// The name of the gray release that was written instead of the formal content.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gray: Option<String>,
}

impl From<&HistoryEntry> for EventChange {
    fn from(entry: &HistoryEntry) -> Self {
        let operation = match entry.operation {
            Operation::Insert => "create",
            Operation::Update => "update",
            Operation::Delete => "delete",
        };
        Self {
            key: EventKey::from(&entry.key),
            operation: operation.to_owned(),
            gray: entry.gray_name().map(str::to_owned),
        }
    }
}
