//! Validation of the settings for the AI registry and the MCP Registry API.

use std::collections::BTreeSet;

use quorate_core::key::NamespaceId;

use super::endpoint::Endpoint;
use super::error::ValueError;
use super::reader::SettingsReader;
use super::units;
use super::value_parsers::optional_address;

const ENABLED: &str = "ai_registry";
const LISTEN: &str = "mcp_registry_listen";
const NAMESPACES: &str = "mcp_registry_namespaces";

/// The settings for MCP servers and A2A agents.
#[derive(Debug, Clone)]
pub(crate) struct AiSettings {
    pub(crate) is_enabled: bool,
    /// Whether every MCP server version that is released over gRPC becomes the latest.
    pub(crate) promotes_releases: bool,
    /// The MCP Registry API. `None` disables it.
    pub(crate) registry: Option<McpRegistrySettings>,
}

impl AiSettings {
    /// The error message for an MCP or agent request while the AI registry is disabled.
    pub(crate) const DISABLED: &str = "the AI registry is disabled on this node; to use MCP \
                                       servers and agents, set ai_registry to true";

    /// Returns the error message for a part of Nacos's AI registry that Quorate lacks.
    pub(crate) fn unsupported(feature: &str) -> String {
        format!(
            "{feature} are not supported: the AI registry of Quorate stores only MCP servers and \
             A2A agents"
        )
    }
}

/// The settings of the MCP Registry API.
#[derive(Debug, Clone)]
pub(crate) struct McpRegistrySettings {
    pub(crate) listen: Endpoint,
    /// The namespaces whose servers are published. Never empty.
    pub(crate) namespaces: BTreeSet<NamespaceId>,
}

impl SettingsReader {
    pub(super) fn ai(&mut self) -> AiSettings {
        let is_enabled = self.boolean(ENABLED);
        let promotes_releases = self.boolean("mcp_promote_releases");
        let listen = self.value_or_default(LISTEN, optional_address);
        let namespaces = self.value(NAMESPACES, namespace_ids).unwrap_or_default();
        if listen.is_some() && !is_enabled {
            self.reject(LISTEN, "requires the AI registry; remove it, or set ai_registry to true");
        } else if listen.is_some() && namespaces.is_empty() && self.are_valid(&[NAMESPACES]) {
            let reason = "required with mcp_registry_listen; list the namespaces whose MCP servers \
                          can be read without authentication";
            self.reject(NAMESPACES, reason);
        }
        let registry = listen.map(|listen| McpRegistrySettings { listen, namespaces });
        AiSettings { is_enabled, promotes_releases, registry }
    }
}

/// Parses comma-separated namespace IDs.
fn namespace_ids(text: &str) -> Result<BTreeSet<NamespaceId>, ValueError> {
    let ids = units::list(text);
    let invalid = |id| ValueError::unexpected(id, "a namespace ID, without wildcards");
    ids.map(|id| NamespaceId::parse(id).map_err(|_| invalid(id))).collect()
}

#[cfg(test)]
mod tests {
    use crate::settings::schema::RawSettings;
    use crate::settings::{Settings, SettingsErrors};

    fn settings(flags: &[(&str, &str)]) -> Result<Settings, SettingsErrors> {
        let flag = |key| flags.iter().find(|it| it.0 == key).map(|it| it.1.to_owned());
        Settings::from_raw(RawSettings::collect(|setting| flag(setting.key), |_| None, None))
    }

    #[test]
    fn ai_registry_is_enabled_and_registry_api_is_disabled_by_default() {
        let ai = settings(&[]).unwrap().ai;
        assert!(ai.is_enabled && !ai.promotes_releases && ai.registry.is_none());
    }

    #[test]
    fn registry_api_requires_namespaces_and_ai_registry() {
        let listen = (super::LISTEN, "127.0.0.1:9080");
        let namespaces = (super::NAMESPACES, "prod, public,prod");
        assert_eq!(
            settings(&[listen, namespaces]).unwrap().ai.registry.unwrap().namespaces.len(),
            2
        );
        for (flags, expected) in [
            (&[listen][..], "--mcp-registry-namespaces: required with mcp_registry_listen"),
            (&[listen, (super::NAMESPACES, "*")], "\"*\": expected a namespace ID"),
            (&[listen, namespaces, (super::ENABLED, "false")], "requires the AI registry"),
            (&[(super::LISTEN, "127.0.0.1:8848"), namespaces], "already used by http_listen"),
        ] {
            let SettingsErrors(errors) = settings(flags).unwrap_err();
            assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
        }
    }
}
