//! The configs and services that clients use, which are called items here.

use std::fmt;

use quorate_core::key::{DataId, Group, GroupKey, NamespaceId};
use quorate_core::naming::ServiceKey;
use serde::{Deserialize, Serialize};

use crate::auth::{Resource, ResourceKind, ResourcePath};

/// The kind of an item. Locks and entries of the AI registry appear only in denials.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ClientItemKind {
    Config,
    Service,
    Lock,
    Ai,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ItemName {
    pub kind: ClientItemKind,
    pub namespace: String,
    pub group: String,
    pub name: String,
}

impl ItemName {
    pub(crate) fn new(key: &impl Resource) -> Self {
        let ResourcePath { namespace, group, kind, name } = key.resource_path();
        let kind = match kind {
            ResourceKind::Config => ClientItemKind::Config,
            ResourceKind::Naming => ClientItemKind::Service,
            ResourceKind::Lock => ClientItemKind::Lock,
            ResourceKind::Ai => ClientItemKind::Ai,
        };
        Self { kind, namespace: namespace.into(), group: group.into(), name: name.into() }
    }

    pub(crate) fn config_key(&self) -> Option<GroupKey> {
        let namespace = NamespaceId::parse(&self.namespace).ok()?;
        let group = Group::parse(&self.group).ok()?;
        let name =
            DataId::parse(&self.name).ok().filter(|_| self.kind == ClientItemKind::Config)?;
        Some(GroupKey::new(&namespace, &group, &name))
    }

    pub(crate) fn service_key(&self) -> Option<ServiceKey> {
        ServiceKey::new(&self.namespace, &self.group, &self.name)
            .ok()
            .filter(|_| self.kind == ClientItemKind::Service)
    }
}

impl Resource for ItemName {
    fn resource_path(&self) -> ResourcePath<'_> {
        let kind = match self.kind {
            ClientItemKind::Config => ResourceKind::Config,
            ClientItemKind::Service => ResourceKind::Naming,
            ClientItemKind::Lock => ResourceKind::Lock,
            ClientItemKind::Ai => ResourceKind::Ai,
        };
        ResourcePath { namespace: &self.namespace, group: &self.group, kind, name: &self.name }
    }
}

impl fmt::Display for ItemName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.namespace, self.group, self.name)
    }
}

/// The way in which a client uses an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ItemRelation {
    Listens,
    Subscribes,
    Registers,
    /// The client requested the item, and is not notified of changes.
    Reads,
    Writes,
}

/// The state of a client's use of an item, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ItemStatus {
    Denied,
    Missing,
    Down,
    Outdated,
    /// A recent change is still being delivered.
    Updating,
    Ok,
    /// The item does not exist, and no fact shows that the client needs it.
    Absent,
}

/// The way in which an existing item differs from a requested one, likeliest mistake first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum NameDifference {
    /// The requested namespace is the display name of the item's namespace, or a misspelled ID.
    NamespaceId,
    Extension,
    Spelling,
    Group,
    /// The names are as close as those of two different items can be, such as `pets` and `vets`.
    Similar,
    Namespace,
}

/// The existing item that a client probably meant.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ItemSuggestion {
    pub(crate) difference: NameDifference,
    pub item: ItemName,
}

impl ItemSuggestion {
    /// Describes the suggestion for a request of `name`.
    pub fn hint(&self, name: &str) -> String {
        let ItemName { namespace, group, .. } = &self.item;
        match self.difference {
            NameDifference::NamespaceId => {
                format!("did you mean {}? Use the namespace ID {namespace}", self.item)
            }
            NameDifference::Extension | NameDifference::Spelling | NameDifference::Similar => {
                format!("did you mean {}?", self.item.name)
            }
            NameDifference::Group if name == self.item.name => format!("exists in group {group}"),
            NameDifference::Group => format!("did you mean {} in group {group}?", self.item.name),
            NameDifference::Namespace => format!("exists in namespace {namespace}"),
        }
    }
}
