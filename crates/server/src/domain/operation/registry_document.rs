//! Recognizes the configs in which the AI registry stores its documents. The keys are Nacos's.

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::codec::bounded_json;

/// Maximum memory for parsing a tool or resource specification.
pub(crate) const SPECIFICATION_MEMORY: usize = 64 << 20;
/// Maximum memory for parsing a stored server, card or index, to which the registry has added
/// fields. An ordinary publish can replace these documents, so their size says nothing.
pub(crate) const STORED_MEMORY: usize = 16 << 20;
/// Maximum length of an MCP server's name.
pub(crate) const MAX_NAME_CHARS: usize = 128;
/// Maximum number of fixed addresses of one version.
pub(crate) const MAX_ADDRESSES: usize = 1000;
/// Maximum length of an address, as in the naming API.
pub(crate) const MAX_ADDRESS_CHARS: usize = 128;
/// The prefix of an encoded agent name that has escaped characters.
const ESCAPED_PREFIX: &str = "____:";

/// The role of a config in the AI registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistryDocument {
    /// The list of an MCP server's versions.
    McpIndex,
    McpServer,
    McpTools,
    McpResources,
    /// The list of an agent's versions.
    AgentIndex,
    AgentCard,
}

/// The fields that distinguish an agent's documents from an application's JSON.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AgentOutline {
    name: String,
    version_details: Option<Vec<IgnoredAny>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct IndexOutline {
    version_details: Vec<VersionOutline>,
}

#[derive(Deserialize)]
struct VersionOutline {
    version: String,
}

impl RegistryDocument {
    pub const ALL: [Self; 6] = [
        Self::McpIndex,
        Self::McpServer,
        Self::McpTools,
        Self::McpResources,
        Self::AgentIndex,
        Self::AgentCard,
    ];

    pub const fn group(self) -> &'static str {
        match self {
            Self::McpIndex => "mcp-server-versions",
            Self::McpServer => "mcp-server",
            Self::McpTools => "mcp-tools",
            Self::McpResources => "mcp-resources",
            Self::AgentIndex => "agent",
            Self::AgentCard => "agent-version",
        }
    }

    /// Returns the end of the document's data ID.
    pub const fn suffix(self) -> &'static str {
        match self {
            Self::McpIndex => "-mcp-versions.json",
            Self::McpServer => "-mcp-server.json",
            Self::McpTools => "-mcp-tools.json",
            Self::McpResources => "-mcp-resources.json",
            Self::AgentIndex | Self::AgentCard => "",
        }
    }

    /// Returns the document that the registry would store under this name.
    pub fn named(group: &str, data_id: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.group() == group && data_id.ends_with(it.suffix()))
    }

    /// Returns whether a config with this document's name belongs to the registry. An agent's
    /// document must name the agent in its data ID.
    pub(crate) fn describes(self, data_id: &str, content: &[u8]) -> bool {
        let outline = || {
            let outline = bounded_json::parse::<AgentOutline>(content, STORED_MEMORY).ok();
            outline.filter(|it| (1..=data_id.len()).contains(&it.name.len()))
        };
        match self {
            Self::McpIndex | Self::McpServer | Self::McpTools | Self::McpResources => true,
            Self::AgentIndex => outline()
                .is_some_and(|it| it.version_details.is_some() && encode_name(&it.name) == data_id),
            Self::AgentCard => {
                outline().is_some_and(|it| data_id.starts_with(&(encode_name(&it.name) + "-")))
            }
        }
    }

    /// Returns the index that lists this document. For an index, that is the document itself.
    pub const fn index(self) -> Self {
        match self {
            Self::McpIndex | Self::McpServer | Self::McpTools | Self::McpResources => {
                Self::McpIndex
            }
            Self::AgentIndex | Self::AgentCard => Self::AgentIndex,
        }
    }

    /// Returns the documents that the versions in an index can have, with their data IDs. The
    /// result is empty unless this is a valid index.
    pub fn listed(self, data_id: &str, content: &[u8]) -> Vec<(Self, String)> {
        let id = data_id.strip_suffix(self.suffix()).filter(|_| self == self.index());
        let Some(id) = id.filter(|_| self.describes(data_id, content)) else { return Vec::new() };
        let index = bounded_json::parse::<IndexOutline>(content, STORED_MEMORY);
        let mut listed = Vec::new();
        for VersionOutline { version } in index.map(|it| it.version_details).unwrap_or_default() {
            let version = encode_version(&version);
            let parts = Self::ALL.into_iter().filter(|it| it.index() == self && *it != self);
            listed.extend(parts.map(|part| (part, format!("{id}-{version}{}", part.suffix()))));
        }
        listed
    }
}

/// Returns whether an endpoint's address is valid. Clients put it into a URL, so it must not contain
/// a path, a query or a user name.
pub(crate) fn is_endpoint_host(address: &str) -> bool {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || ".-_:[]%".contains(c);
    (1..=MAX_ADDRESS_CHARS).contains(&address.len()) && address.chars().all(is_legal)
}

/// Encodes a version for a data ID, which cannot have the `+` of a semantic version.
pub fn encode_version(version: &str) -> String {
    version.replace('+', "_043")
}

/// Encodes an agent's name for data IDs and service names: `Bot 1` becomes `____:Bot_032_049`.
///
/// Nacos leaves a name that already has the prefix unchanged, which makes it an alias of another
/// agent. Here it is escaped like any other, so that different names never share a key.
pub fn encode_name(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphabetic() || matches!(byte, b'-' | b'.' | b':');
    if name.bytes().all(is_plain) {
        return name.to_owned();
    }
    let mut encoded = ESCAPED_PREFIX.to_owned();
    for byte in name.bytes() {
        if is_plain(byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("_{byte:03}"));
        }
    }
    encoded
}
