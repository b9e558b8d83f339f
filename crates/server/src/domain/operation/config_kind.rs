//! The kinds of data that are stored as configs, and how each general operation treats them.
//!
//! Operations ask [`ConfigKind`] instead of comparing group names. Every match on it is exhaustive,
//! so a new kind does not compile until each operation has a rule for it.
//! docs/reference/data-kinds.md describes the rules.

use quorate_core::key::{GroupKey, PUBLIC_NAMESPACE};

use crate::auth::permissions::{MIGRATION_DATA_ID, RULES_GROUP};
use crate::domain::operation::registry_document::RegistryDocument;

/// The kind of data that a config holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigKind {
    /// An application's configuration.
    Ordinary,
    /// A config in [`RULES_GROUP`], such as a namespace's policy, validation or masking rules.
    Rules,
    /// A [`RegistryDocument`] of an MCP server.
    McpServer,
    /// A [`RegistryDocument`] of an agent.
    Agent,
    /// The baseline of `quorate migrate`: the versions that both clusters last agreed on.
    MigrationState,
}

/// An operation that selects many configs at once, and may have to leave some kinds out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BulkOperation {
    /// Export, import, clone and apply.
    Copy,
    /// The deletion of configs that have no file, by `apply --prune`.
    Prune,
    /// A point-in-time restore of all groups.
    Restore,
    /// A point-in-time restore of one named group.
    RestoreGroup,
    Migrate,
}

#[cfg(test)]
impl schemars::JsonSchema for ConfigKind {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "ConfigKind".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({
            "description": "The kind of data that a configuration holds.",
            "type": "string",
            "enum": Self::ALL.map(Self::as_str),
        })
    }
}

impl ConfigKind {
    pub(crate) const ALL: [Self; 5] =
        [Self::Ordinary, Self::Rules, Self::McpServer, Self::Agent, Self::MigrationState];

    /// Classifies a config. The content is parsed only in the groups of agents, whose names are
    /// common enough that applications use them too.
    pub(crate) fn of(key: &GroupKey, content: &[u8]) -> Self {
        let document = RegistryDocument::named(key.group(), key.data_id());
        if document.is_some_and(|document| !document.describes(key.data_id(), content)) {
            return Self::Ordinary;
        }
        Self::by_name(key.parts())
    }

    /// Classifies a config whose content is not available. Every config in the groups of agents
    /// counts as [`Self::Agent`].
    pub fn by_name(parts @ [_, group, data_id]: [&str; 3]) -> Self {
        use RegistryDocument as Document;
        match Document::named(group, data_id) {
            Some(
                Document::McpIndex
                | Document::McpServer
                | Document::McpTools
                | Document::McpResources,
            ) => Self::McpServer,
            Some(Document::AgentIndex | Document::AgentCard) => Self::Agent,
            None if parts == [PUBLIC_NAMESPACE, RULES_GROUP, MIGRATION_DATA_ID] => {
                Self::MigrationState
            }
            None if group == RULES_GROUP => Self::Rules,
            None => Self::Ordinary,
        }
    }

    /// Returns the name in the HTTP API.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Ordinary => "ordinary",
            Self::Rules => "rules",
            Self::McpServer => "mcp",
            Self::Agent => "agent",
            Self::MigrationState => "migration",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Returns the term for one config of this kind.
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Ordinary => "configuration",
            Self::Rules => "QUORATE rule document",
            Self::McpServer => "MCP server document",
            Self::Agent => "agent document",
            Self::MigrationState => "migration state",
        }
    }

    pub const fn is_registry(self) -> bool {
        match self {
            Self::McpServer | Self::Agent => true,
            Self::Ordinary | Self::Rules | Self::MigrationState => false,
        }
    }

    /// Returns whether Quorate itself reads this kind, so that it is in use without any client.
    pub(crate) const fn is_read_by_server(self) -> bool {
        match self {
            Self::Rules | Self::McpServer | Self::Agent | Self::MigrationState => true,
            Self::Ordinary => false,
        }
    }

    /// Returns the reason an operation leaves this kind out, or `None` if it includes the kind. The
    /// operation must report the reason.
    pub const fn exclusion(self, operation: BulkOperation) -> Option<&'static str> {
        use BulkOperation::{Copy, Migrate, Prune, Restore, RestoreGroup};
        match (self, operation) {
            (Self::Ordinary, Copy | Prune | Restore | RestoreGroup | Migrate)
            | (Self::Rules, Copy | RestoreGroup)
            | (Self::McpServer | Self::Agent, Copy | Restore | RestoreGroup | Migrate) => None,
            (Self::Rules, Prune) => {
                Some("group QUORATE is never pruned; use `quorate config delete`")
            }
            // The current policies and rules govern the restore itself.
            (Self::Rules, Restore) => Some("group QUORATE is restored only with --group QUORATE"),
            // Writing this group requires the `a` action in Quorate but only `w` in Nacos, so
            // migrating it would let any Nacos writer change the rules.
            (Self::Rules, Migrate) => {
                Some("group QUORATE is reserved; review it and publish it with quorate config")
            }
            // Applications register themselves, so a repository normally lacks their documents.
            (Self::McpServer, Prune) => Some(
                "it belongs to an MCP server in the AI registry; use `quorate mcp delete`, or \
                 `quorate config delete` if the registry no longer lists its version",
            ),
            (Self::Agent, Prune) => Some(
                "it belongs to an agent in the AI registry; use `quorate agent-card delete`, or \
                 `quorate config delete` if the registry no longer lists its version",
            ),
            // With an outdated baseline, `migrate follow` would revert the other changes.
            (Self::MigrationState, Copy | Prune | Restore | RestoreGroup | Migrate) => {
                Some("only `quorate migrate` writes the migration state")
            }
        }
    }
}
