//! The config keys and service names of agents, as in Nacos, and the rules for names and versions.
//!
//! | Content | Group | Data ID or service |
//! |---|---|---|
//! | Version index | `agent` | `<encoded name>` |
//! | Card | `agent-version` | `<encoded name>-<version>` |
//! | Endpoints | `agent-endpoints` | `<encoded name>::<version>` |

use quorate_core::key::{DataId, GroupKey, NamespaceId};
use quorate_core::naming::ServiceKey;

use super::card::RegistrationType;
use crate::auth::{AGENT_ENDPOINTS_GROUP, AiName};
use crate::domain::ai::documents;
use crate::domain::ai::error::AiError;
use crate::domain::operation::registry_document::RegistryDocument;
pub(super) use crate::domain::operation::registry_document::encode_name;

pub(super) const INDEX_GROUP: &str = RegistryDocument::AgentIndex.group();
const CARD_GROUP: &str = RegistryDocument::AgentCard.group();
pub(super) const INDEX_TAGS: &str = "nacos.internal.config=agent";
pub(super) const CARD_TAGS: &str = "nacos.internal.config=agent-version";

/// Maximum length of an agent name, as in Nacos.
const MAX_NAME_CHARS: usize = 64;
/// The text that the Python maintainer SDK sends for a parameter that is not set.
pub(crate) const PYTHON_NONE: &str = "None";

/// Validates the name of an agent.
///
/// # Errors
/// The name is blank, too long, or has a control character.
pub(crate) fn agent_name(namespace: NamespaceId, name: &str) -> Result<AiName, AiError> {
    if name.trim().is_empty() {
        return Err(AiError::Missing("the agent name must not be blank".to_owned()));
    }
    let length = name.chars().count();
    if length > MAX_NAME_CHARS {
        return Err(AiError::Invalid(format!(
            "the agent name has {length} characters: the limit is {MAX_NAME_CHARS}"
        )));
    }
    if let Some(character) = name.chars().find(|character| character.is_control()) {
        return Err(AiError::Invalid(format!(
            "agent name {name:?} contains {character:?}: use only printable characters"
        )));
    }
    Ok(AiName::new(namespace, name))
}

pub(super) fn index_key(name: &AiName) -> Result<GroupKey, AiError> {
    key(name, INDEX_GROUP, &encode_name(name.name()))
}

/// Returns the key of a card. Different agents can have the same key, such as `a-b` with version
/// `c` and `a` with version `b-c`, so check the name in the stored card.
pub(super) fn card_key(name: &AiName, version: &str) -> Result<GroupKey, AiError> {
    let version = documents::encode_version(version);
    key(name, CARD_GROUP, &format!("{}-{version}", encode_name(name.name())))
}

fn key(name: &AiName, group: &str, data_id: &str) -> Result<GroupKey, AiError> {
    if data_id.len() > DataId::MAX_CHARS {
        return Err(AiError::Invalid(format!(
            "agent {:?} needs a data ID of {} characters, but the limit is {}: shorten the name or \
             the version. In the name, each byte other than an ASCII letter, -, . or : takes four",
            name.name(),
            data_id.len(),
            DataId::MAX_CHARS
        )));
    }
    documents::key(name.namespace(), group, data_id)
}

/// Validates the version of a new card or endpoint.
pub(super) fn check_new_version(name: &AiName, version: &str) -> Result<(), AiError> {
    if version.contains(':') {
        return Err(colon_in_version(version));
    }
    documents::check_version(version)?;
    if RegistrationType::find(version).is_some() || version == PYTHON_NONE {
        return Err(AiError::Invalid(format!(
            "agent version {version:?} is reserved, because the Python SDKs send it in queries \
             for the latest version: choose another version"
        )));
    }
    card_key(name, version).map(drop)
}

fn colon_in_version(version: &str) -> AiError {
    let version = documents::shortened(version);
    AiError::Invalid(format!(
        "agent version {version:?} contains a colon, which separates the name from the version in \
         the endpoint service: use only letters, digits, _ - + and ."
    ))
}

/// Returns the service that holds the endpoints of a version. A version with a colon has none,
/// because `a::b::c` belongs to the agent `a::b`.
pub(super) fn service_key(name: &AiName, version: &str) -> Result<ServiceKey, AiError> {
    if version.contains(':') {
        return Err(colon_in_version(version));
    }
    let service = format!("{}::{version}", encode_name(name.name()));
    ServiceKey::new(name.namespace().as_str(), AGENT_ENDPOINTS_GROUP, &service)
        .map_err(|error| AiError::Invalid(error.to_string()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn name(text: &str) -> AiName {
        agent_name(NamespaceId::public(), text).unwrap()
    }

    #[test]
    fn names_are_encoded_as_in_nacos() {
        for (text, expected) in [
            ("planner", "planner"),
            ("a-b.c:d", "a-b.c:d"),
            ("Bot 1", "____:Bot_032_049"),
            ("a_b~", "____:a_095b_126"),
            ("____:a", "____:_095_095_095_095:a"),
        ] {
            assert_eq!(encode_name(text), expected);
        }
    }

    #[test]
    fn invalid_names_are_rejected_with_the_reason() {
        for (text, expected) in [
            (" ", "must not be blank"),
            ("a\nb", "contains '\\n'"),
            (&"a".repeat(65), "has 65 characters"),
        ] {
            let error = agent_name(NamespaceId::public(), text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn data_id_limit_applies_to_the_encoded_name_and_version() {
        let digits = name(&"1".repeat(62));
        assert_eq!(card_key(&digits, "12").unwrap().parts()[2].len(), 256);
        let error = check_new_version(&digits, "123").unwrap_err().to_string();
        assert!(error.contains("data ID of 257 characters"), "{error}");
        assert!(index_key(&name(&"1".repeat(63))).is_err());
    }

    proptest! {
        #[test]
        fn endpoint_service_is_owned_by_its_agent(text in "[!-~][ -~é助]{0,12}", version in "[a-z0-9._-]{1,9}") {
            let name = name(&text);
            prop_assert!(name.owns(&service_key(&name, &version).unwrap()));
        }
    }
}
