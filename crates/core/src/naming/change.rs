//! The changes of an instance that a service's timeline shows, and their causes.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::instance::{Instance, InstanceAddress};
use super::key::ClientId;

/// The effect of a change on an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeEffect {
    /// The instance joined the service.
    Registered,
    /// The instance left the service.
    Removed,
    /// The instance became unhealthy.
    Unhealthy,
    /// The instance became healthy.
    Healthy,
    /// The instance was disabled.
    Disabled,
    /// The instance was enabled.
    Enabled,
    /// The weight or the metadata changed.
    Updated,
}

/// The weights of an instance before and after a change.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct WeightChange {
    /// The previous weight.
    pub before: f64,
    /// The new weight.
    pub after: f64,
}

/// The difference that a change made to an instance.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct InstanceDiff {
    /// The most significant effect.
    pub effect: ChangeEffect,
    /// The weights, if they differ.
    pub weight: Option<WeightChange>,
}

impl InstanceDiff {
    /// Describes a change with the weights before and after it, which may be equal.
    #[must_use]
    pub fn new(effect: ChangeEffect, before: f64, after: f64) -> Self {
        Self { effect, weight: (before != after).then_some(WeightChange { before, after }) }
    }

    /// Returns the difference between two states of an instance, if there is one.
    #[must_use]
    pub fn between(before: Option<&Instance>, after: &Instance) -> Option<Self> {
        let Some(before) = before else { return Some(Self::from(ChangeEffect::Registered)) };
        let effect = if before.healthy != after.healthy {
            if after.healthy { ChangeEffect::Healthy } else { ChangeEffect::Unhealthy }
        } else if before.enabled != after.enabled {
            if after.enabled { ChangeEffect::Enabled } else { ChangeEffect::Disabled }
        } else if before.weight != after.weight || before.metadata != after.metadata {
            ChangeEffect::Updated
        } else {
            return None;
        };
        Some(Self::new(effect, before.weight, after.weight))
    }
}

impl From<ChangeEffect> for InstanceDiff {
    fn from(effect: ChangeEffect) -> Self {
        Self { effect, weight: None }
    }
}

/// The cause of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeCause {
    /// The client sent a registration.
    ClientRequest,
    /// The client deregistered the instance, or left it out of its next batch.
    Deregistered,
    /// A single registration of the same client displaced the instance. The API reports this cause as
    /// [`Self::Deregistered`], with `isReplaced`.
    #[serde(rename(serialize = "deregistered"))]
    Replaced,
    /// The client's gRPC connection closed or timed out.
    ConnectionClosed,
    /// No heartbeat arrived within the instance's timeout.
    HeartbeatExpired,
    /// A heartbeat arrived for an unhealthy instance.
    HeartbeatResumed,
    /// The client lost its permission or its credential.
    PermissionRevoked,
    /// The owner node failed or restarted, and the client did not register again.
    NodeLost,
    /// The result of a persistent instance's health check changed.
    HealthCheck,
    /// An operator made the change.
    Operator,
}

impl fmt::Display for ChangeCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ClientRequest => "client request",
            Self::Deregistered => "deregistered",
            Self::Replaced => "replaced; use batch registration for several instances",
            Self::ConnectionClosed => "connection closed",
            Self::HeartbeatExpired => "heartbeat expired",
            Self::HeartbeatResumed => "heartbeat resumed",
            Self::PermissionRevoked => "credential or permission revoked",
            Self::NodeLost => "owner node lost",
            Self::HealthCheck => "health check",
            Self::Operator => "operator change",
        })
    }
}

/// One change of one instance.
#[derive(Debug, Clone, PartialEq)]
pub struct JournalEntry {
    /// The Unix time in milliseconds.
    pub time_ms: u64,
    /// The address of the instance.
    pub address: InstanceAddress,
    /// The client whose ephemeral registration changed.
    pub client: Option<ClientId>,
    /// The effect on the instance.
    pub effect: ChangeEffect,
    /// The weights, if the change set another one.
    pub weight: Option<WeightChange>,
    /// The cause.
    pub cause: ChangeCause,
}
