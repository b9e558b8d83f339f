//! The keys of an MCP server's documents and services. They are Nacos's, because Higress reads
//! them directly.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::naming::ServiceKey;

use crate::auth::{AiName, MCP_ENDPOINTS_GROUP};
use crate::domain::ai::documents;
use crate::domain::ai::error::AiError;
use crate::domain::operation::registry_document::RegistryDocument;

pub(crate) const INDEX_GROUP: &str = RegistryDocument::McpIndex.group();
pub(super) const SERVER_GROUP: &str = RegistryDocument::McpServer.group();
pub(crate) const INDEX_SUFFIX: &str = RegistryDocument::McpIndex.suffix();
/// The tag of all documents.
pub(super) const TAG: &str = "nacos.internal.config=mcp";
/// Maximum length of one config tag.
const MAX_TAG_CHARS: usize = 64;
/// The UUID namespace for URLs (RFC 9562, section 6.6).
const UUID_NAMESPACE_URL: u128 = 0x6ba7b811_9dad_11d1_80b4_00c04fd430c8;

/// The keys of one version's documents.
pub(super) struct VersionKeys {
    pub(super) server: GroupKey,
    pub(super) tools: GroupKey,
    pub(super) resources: GroupKey,
}

impl VersionKeys {
    pub(super) fn new(namespace: &NamespaceId, id: &str, version: &str) -> Result<Self, AiError> {
        let version = documents::encode_version(version);
        let key = |group| documents::key(namespace, group, &format!("{id}-{version}-{group}.json"));
        Ok(Self {
            server: key(SERVER_GROUP)?,
            tools: key(RegistryDocument::McpTools.group())?,
            resources: key(RegistryDocument::McpResources.group())?,
        })
    }
}

/// Returns the key of a server's version index.
pub(super) fn index_key(namespace: &NamespaceId, id: &str) -> Result<GroupKey, AiError> {
    documents::key(namespace, INDEX_GROUP, &format!("{id}{INDEX_SUFFIX}"))
}

/// Returns the tags of a version index. Nacos searches by the name tag, which Quorate does not
/// need and omits if it is too long.
pub(super) fn index_tags(name: &str) -> String {
    let name_tag = format!("mcpServerName={name}");
    if name_tag.len() > MAX_TAG_CHARS { TAG.to_owned() } else { format!("{TAG},{name_tag}") }
}

/// Returns the service for the endpoints of a version that refers to no other service.
pub(super) fn own_service(name: &AiName, version: &str) -> Result<ServiceKey, AiError> {
    let service = format!("{}::{version}", name.name());
    ServiceKey::new(name.namespace().as_str(), MCP_ENDPOINTS_GROUP, &service)
        .map_err(|reason| AiError::Invalid(reason.to_string()))
}

/// Derives a server's ID from its name, as a version 5 UUID, so that concurrent first releases
/// write the same key. `attempt` is above 0 if a server with another name has the earlier IDs.
pub(super) fn derived_id(name: &AiName, attempt: usize) -> String {
    uuid_v5(&format!("quorate:mcp:{}:{attempt}:{}", name.namespace(), name.name()))
}

fn uuid_v5(url: &str) -> String {
    let input = [&UUID_NAMESPACE_URL.to_be_bytes()[..], url.as_bytes()].concat();
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, &input);
    let bits = u128::from_be_bytes(hash.as_ref().first_chunk().copied().unwrap_or_default());
    let mask = (0xf << 76) | (0x3 << 62);
    let version_and_variant = (0x5 << 76) | (0x2 << 62);
    let mut id = format!("{:032x}", (bits & !mask) | version_and_variant);
    for position in [8, 13, 18, 23] {
        id.insert(position, '-');
    }
    id
}

pub(super) fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All nodes of a cluster must derive the same ID. The expected value is Python's
    /// `uuid.uuid5(uuid.NAMESPACE_URL, "quorate:mcp:public:0:weather")`.
    #[test]
    fn derived_id_is_uuid_version_5() {
        let id = derived_id(&AiName::new(NamespaceId::public(), "weather"), 0);
        assert_eq!(id, "086f32b0-e1ed-541a-88f9-73441d69539e");
        assert!(is_uuid(&id));
        assert!(!is_uuid(&id.replace('-', "")) && !is_uuid(&format!("{id}-1")));
    }
}
