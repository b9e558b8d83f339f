//! The notes on a change, as the API returns them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use crate::domain::clients::model::survey::HoldingGap;
use crate::domain::operation::config_name::ConfigName;
#[cfg(test)]
use crate::domain::operation::config_name::EventKeySchema;

/// The running applications that a change may not reach.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReachReport {
    /// Up to 1,000 applications that have a note, sorted by name.
    pub applications: Vec<ApplicationReach>,
    pub incomplete: BTreeSet<HoldingGap>,
    /// Up to 20 configs that cause the reason `unknownKeys`. Omitted if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schemars(with = "Vec<EventKeySchema>"))]
    pub uncompared: Vec<ConfigName>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ApplicationReach {
    /// The name in the client list, or else the client's address.
    pub application: String,
    /// The first 20 of `totalNotListening`.
    pub not_listening: Vec<UnheardConfig>,
    pub total_not_listening: usize,
    /// The first 20 of `totalOtherDefinitions`.
    pub other_definitions: Vec<OtherDefinition>,
    pub total_other_definitions: usize,
}

/// A config that running clients have read, but do not listen to.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UnheardConfig {
    #[serde(flatten)]
    pub config: ConfigName,
    /// The revision that the clients read. Null if it is unknown, or with `isAbsent`.
    pub revision: Option<u64>,
    /// Whether the config did not exist when the clients read it.
    pub is_absent: bool,
    pub clients: usize,
    /// Null if the connections that read are still open. Otherwise the clients may still hold the
    /// revision, and this is the time of their last read in Unix milliseconds.
    pub last_read_ms: Option<u64>,
}

/// A further definition of a changed key, in a config that the same process holds.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OtherDefinition {
    #[serde(flatten)]
    pub config: ConfigName,
    /// The key as the changed config spells it, masked as in a view.
    pub key: String,
    /// The key as this config spells it, masked as in a view.
    pub name: String,
    /// The profile of this definition, or empty.
    pub profile: String,
}
