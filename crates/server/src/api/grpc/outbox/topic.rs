//! The subject of a notification (a config or a service), and the differences between the config
//! and naming variants of the fuzzy watch protocol.

use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;

use crate::auth::{Resource, ResourcePath};

/// A config or a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Topic {
    Config(GroupKey),
    Service(ServiceKey),
}

/// Whether a fuzzy watch pattern matches configs or services. Nacos calls this the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Module {
    Config,
    Naming,
}

impl Resource for Topic {
    fn resource_path(&self) -> ResourcePath<'_> {
        match self {
            Self::Config(key) => key.resource_path(),
            Self::Service(key) => key.resource_path(),
        }
    }
}

impl Topic {
    /// Returns the namespace, the group, and the data ID or service name.
    pub(crate) fn parts(&self) -> [&str; 3] {
        match self {
            Self::Config(key) => [key.namespace(), key.group(), key.data_id()],
            Self::Service(key) => [key.namespace(), key.group(), key.name()],
        }
    }

    /// Returns the key in its wire format.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Config(key) => key.to_string(),
            Self::Service(key) => key.to_string(),
        }
    }
}

impl Module {
    /// Parses the output of [`Topic::text`].
    pub(crate) fn topic(self, text: &str) -> Option<Topic> {
        match self {
            Self::Config => text.parse().ok().map(Topic::Config),
            Self::Naming => {
                let (namespace, rest) = text.split_once("@@")?;
                let (group, name) = rest.split_once("@@")?;
                ServiceKey::new(namespace, group, name).ok().map(Topic::Service)
            }
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::Naming => "naming",
        }
    }

    /// Returns the number of keys per fuzzy watch batch.
    pub(crate) const fn batch(self) -> usize {
        match self {
            Self::Config => 20,
            Self::Naming => 10,
        }
    }
}
