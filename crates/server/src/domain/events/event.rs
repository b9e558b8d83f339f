//! The JSON of an event, which is the same in a watch and in a webhook request. An event names
//! configs, but never contains their content or MD5.

use quorate_core::model::history::Operation;
use quorate_core::naming::{ChangeCause, ServiceKey};
use quorate_core::store::HistoryEntry;
use serde::{Deserialize, Serialize};

use crate::domain::operation::config_name::ConfigName;
#[cfg(test)]
use crate::domain::operation::config_name::EventKeySchema;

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
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FeedEvent {
    /// CLUSTER:REVISION, with the suffix :gap for a gap.
    pub id: String,
    /// config.changed, rollout.STATE, rollout.step, rollout.approved, rollout.reverted,
    /// policy.emergency, policy.frozen, policy.unfrozen, service.down, service.recovered, gap or
    /// webhook.test.
    #[serde(rename = "type")]
    pub kind: String,
    pub(crate) revision: u64,
    /// The time in RFC 3339 format.
    #[cfg_attr(test, schemars(extend("format" = "date-time")))]
    pub time: String,
    /// The user who caused the event.
    pub actor: Option<String>,
    /// The namespace of a rollout or policy event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The rollout's ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<u32>,
    /// Omitted unless the consumer may read all configs of the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The outage of a service.down or service.recovered event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<EventService>,
    /// The configs that a rollout or policy event is about.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schemars(with = "Vec<EventKeySchema>"))]
    pub configs: Vec<ConfigName>,
    /// True for a gap after which any change may be missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) expired: bool,
    /// The writes of this revision.
    pub changes: Vec<EventChange>,
}

/// The service and the outage of a `service.down` or `service.recovered` event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EventService {
    pub(crate) namespace: String,
    pub(crate) group: String,
    pub(crate) name: String,
    pub(crate) down_since_ms: u64,
    pub(crate) recovered_ms: Option<u64>,
    #[cfg_attr(test, schemars(with = "Option<crate::codec::json_schema::CauseSchema>"))]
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

/// One write of a config or of a gray release.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EventChange {
    #[serde(flatten)]
    pub key: ConfigName,
    /// `create`, `update` or `delete`.
    #[cfg_attr(test, schemars(extend("enum" = ["create", "update", "delete"])))]
    pub operation: String,
    /// The name of the gray release that was written.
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
            key: ConfigName::from(&entry.key),
            operation: operation.to_owned(),
            gray: entry.gray_name().map(str::to_owned),
        }
    }
}
