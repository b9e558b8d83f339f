//! An event of a service's timeline. Its JSON is the same on disk, between nodes and in the API.

use quorate_core::naming::change::JournalEntry;
use quorate_core::naming::{ChangeCause, ChangeEffect};
use serde::{Deserialize, Serialize};

use crate::domain::discovery::suspect_change::SuspectChange;
use crate::domain::discovery::unhealthy_cause::UnhealthyCause;
use crate::domain::discovery::verdict::Turnover;
use crate::domain::operation::config_name::ConfigName;
#[cfg(test)]
use crate::domain::operation::config_name::EventKeySchema;

/// The type of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ServiceEventKind {
    /// A client received a config change shortly before its instance failed.
    ConfigReceived,
    Down,
    Recovered,
    Deleted,
    /// Changes exceeded the rate limit and were not recorded.
    Dropped,
    #[serde(untagged)]
    #[cfg_attr(test, schemars(schema_with = "crate::codec::json_schema::change_effect"))]
    Instance(ChangeEffect),
}

/// One row of a timeline.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ServiceEvent {
    pub time_ms: u64,
    #[serde(rename = "type")]
    pub kind: ServiceEventKind,
    /// The address of the instance, or of the client that received a config.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<String>,
    /// ID of the client that registered the instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::codec::json_schema::CauseSchema>"))]
    pub cause: Option<ChangeCause>,
    /// The operator who made the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The new weight, if the change set another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<f64>,
    /// The weight that the new one replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_weight: Option<f64>,
    /// The received change, if starts fail on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<Box<SuspectChange>>,
    /// Why the health check failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check: Option<UnhealthyCause>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<EventKeySchema>"))]
    pub config: Option<ConfigName>,
    /// Revision of the received config. Absent for a deletion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscribers: Option<usize>,
    /// Changes that were dropped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// Another process at the address may have received the configuration instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_ambiguous: bool,
    /// The client registered another instance of the service in place of this one.
    // Whether the cause is `ChangeCause::Replaced`, which `cause` loses when it is encoded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_replaced: bool,
    /// A paused or isolated node recorded the event, and no other node contradicts it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unconfirmed: bool,
}

impl ServiceEvent {
    pub(super) const fn new(kind: ServiceEventKind, time_ms: u64) -> Self {
        Self {
            time_ms,
            kind,
            ip: None,
            port: None,
            cluster: None,
            client: None,
            cause: None,
            user: None,
            weight: None,
            previous_weight: None,
            change: None,
            check: None,
            config: None,
            revision: None,
            subscribers: None,
            count: None,
            is_ambiguous: false,
            is_replaced: false,
            is_unconfirmed: false,
        }
    }

    /// Returns the effect on the number of instances. Removals that Quorate causes have none.
    pub(super) fn turnover(&self) -> Option<Turnover> {
        use ChangeCause::{Deregistered, NodeLost, Operator, Replaced};
        let ServiceEventKind::Instance(effect) = self.kind else { return None };
        match (effect, self.cause?) {
            (ChangeEffect::Registered, _) => Some(Turnover::Joined),
            (ChangeEffect::Removed, Deregistered | Replaced | Operator) => Some(Turnover::Left),
            (ChangeEffect::Removed, cause) if cause != NodeLost && !self.is_unconfirmed => {
                Some(Turnover::Failed)
            }
            _ => None,
        }
    }
}

impl From<JournalEntry> for ServiceEvent {
    fn from(
        JournalEntry { time_ms, address, client, effect, weight, cause }: JournalEntry,
    ) -> Self {
        Self {
            ip: Some(address.ip.into()),
            port: Some(address.port),
            cluster: Some(address.cluster.into()),
            client: client.map(|client| client.as_str().to_owned()),
            cause: Some(cause),
            weight: weight.map(|it| it.after),
            previous_weight: weight.map(|it| it.before),
            is_replaced: cause == ChangeCause::Replaced,
            ..Self::new(ServiceEventKind::Instance(effect), time_ms)
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::naming::InstanceAddress;

    use super::*;

    #[test]
    fn replacement_is_encoded_as_deregistration() {
        let address = InstanceAddress { ip: "10.0.0.1".into(), port: 80, cluster: "c".into() };
        let effect = ChangeEffect::Removed;
        let cause = ChangeCause::Replaced;
        let entry = JournalEntry { time_ms: 1, address, client: None, effect, weight: None, cause };
        let event = serde_json::json!(ServiceEvent::from(entry));
        assert!(event["cause"] == "deregistered" && event["isReplaced"] == true, "{event}");
    }
}
