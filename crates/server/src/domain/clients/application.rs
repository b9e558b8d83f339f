//! The application of a client, and its instances.
//!
//! Most SDKs send no application name, so the service that a client registers stands in for it.

use quorate_core::naming::ServiceKey;
use serde::{Deserialize, Serialize};

use crate::codec::excerpt::excerpt;

/// The name that the Java and Python SDKs send unless the application sets one.
const DEFAULT_NAME: &str = "unknown";

/// The clients that run the same program.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Application {
    /// The clients whose SDK sends this name.
    Named(String),
    /// The clients without a name that register this service.
    Service(ServiceKey),
    /// All other clients, including those that have not registered yet.
    Unnamed,
}

impl Application {
    /// Describes the application to a user who may read configs in `namespace`.
    pub(crate) fn describe(&self, namespace: &str) -> String {
        match self {
            Self::Named(name) => format!("application {:?}", excerpt(name)),
            Self::Service(key) if key.namespace() == namespace => {
                format!("service {:?}", excerpt(key.name()))
            }
            Self::Service(_) => "a service in another namespace".to_owned(),
            Self::Unnamed => "clients without a name or service".to_owned(),
        }
    }
}

/// Returns the name that a client sent, unless it is the SDK's default.
pub(crate) fn chosen_name(sent: Option<&str>) -> Option<&str> {
    sent.filter(|name| *name != DEFAULT_NAME)
}

/// A healthy and enabled instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RegisteredInstance {
    pub(crate) service: ServiceKey,
    pub(crate) ip: String,
    pub(crate) port: u16,
}
