//! Agent cards of A2A 0.3 and 1.0. The two versions list an agent's addresses in different fields,
//! and a stored card has both forms, so that clients of either version can read it.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::card_schema::check_field_types;
use super::card_security::{mirror_requirements, mirror_schemes};
use crate::domain::ai::documents::{self, JsonMap};
use crate::domain::ai::error::AiError;

/// Maximum size of a card in a request. Every query parses the card, and a list has the skills of
/// each agent.
const MAX_CARD_BYTES: usize = 256 << 10;
/// Maximum number of addresses in a published card.
const MAX_INTERFACES: usize = 100;
/// The defaults of A2A 0.3 for `preferredTransport` and `protocolVersion`.
const DEFAULT_BINDING: &str = "JSONRPC";
const DEFAULT_VERSION: &str = "0.3.0";
const NO_ADDRESS: &str = "Required parameter `agentCard.url` (A2A 0.3) or \
    `agentCard.supportedInterfaces` (A2A 1.0) not present";

/// The source of the addresses in a card.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum RegistrationType {
    /// The addresses that were published with the card.
    Url,
    /// The live endpoints of the version.
    Service,
}

impl RegistrationType {
    /// Returns the type with this name, ignoring case.
    pub(crate) fn find(text: &str) -> Option<Self> {
        let types = [("URL", Self::Url), ("SERVICE", Self::Service)];
        types.into_iter().find(|(name, _)| text.eq_ignore_ascii_case(name)).map(|(_, found)| found)
    }

    /// Parses the `registrationType` parameter.
    ///
    /// # Errors
    /// The text names neither type.
    pub(crate) fn parse(text: &str) -> Result<Self, AiError> {
        Self::find(text)
            .ok_or_else(|| AiError::Invalid("registrationType must be URL or SERVICE".to_owned()))
    }

    /// Returns the type that a stored card or index declares.
    pub(super) fn stored_in(document: &JsonMap) -> Option<Self> {
        Self::find(document.get("registrationType")?.as_str()?)
    }
}

/// One address of an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AgentInterface {
    pub(super) url: String,
    /// The A2A 0.3 name of `protocolBinding`.
    pub(super) transport: String,
    pub(super) protocol_binding: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) protocol_version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) tenant: String,
    #[serde(flatten)]
    pub(super) other: JsonMap,
}

impl AgentInterface {
    /// Returns whether the interface serves clients of A2A 0.3 or earlier.
    pub(super) fn is_legacy(&self) -> bool {
        self.protocol_version.starts_with("0.")
    }

    /// Fills in missing fields from `primary`, and returns the name of one that is still missing.
    fn complete(&mut self, primary: &Self) -> Option<&'static str> {
        let fill = |field: &mut String, default: &str| {
            if field.is_empty() {
                default.clone_into(field);
            }
        };
        fill(&mut self.protocol_binding, &self.transport);
        fill(&mut self.protocol_binding, &primary.protocol_binding);
        fill(&mut self.transport, &self.protocol_binding);
        fill(&mut self.protocol_version, &primary.protocol_version);
        let required = [
            ("url", &self.url),
            ("protocolBinding", &self.protocol_binding),
            ("protocolVersion", &self.protocol_version),
        ];
        required.into_iter().find(|(_, value)| value.trim().is_empty()).map(|(name, _)| name)
    }
}

/// An agent card, with every field that its author sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AgentCard(JsonMap);

impl AgentCard {
    /// Parses and validates a card that a client sent.
    ///
    /// # Errors
    /// The card is too large, is not a JSON object, lacks a required field, or has a field of the
    /// wrong type.
    pub fn parse(json: &[u8]) -> Result<Self, AiError> {
        if json.len() > MAX_CARD_BYTES {
            return Err(AiError::TooLarge(format!(
                "`agentCard` has {} bytes; the limit is {MAX_CARD_BYTES}",
                json.len()
            )));
        }
        let mut card =
            Self(documents::parse_object("agentCard", json, documents::DOCUMENT_MEMORY)?);
        // A card that was read from the registry has these fields, which the registry computes.
        card.0.shift_remove("latestVersion");
        card.0.shift_remove("registrationType");
        card.normalize()?;
        Ok(card)
    }

    /// Adds the missing form of the addresses to a stored card. A card that was written directly
    /// and would not pass [`Self::parse`] stays as it is.
    pub(super) fn normalized(self) -> Self {
        let mut card = self.clone();
        if card.normalize().is_ok() { card } else { self }
    }

    fn normalize(&mut self) -> Result<(), AiError> {
        check_field_types(&mut self.0).map_err(|error| AiError::Invalid(error.to_string()))?;
        if let Some(field) = ["name", "version"].iter().find(|it| self.text(it).is_empty()) {
            return Err(missing(field));
        }
        let interfaces = self.declared_interfaces()?;
        if interfaces.len() > MAX_INTERFACES {
            return Err(AiError::TooLarge(format!(
                "`agentCard` has {} interfaces; the limit is {MAX_INTERFACES}",
                interfaces.len()
            )));
        }
        // The 0.3 fields list only the 0.3 interfaces, if there are any.
        let has_legacy = interfaces.iter().any(AgentInterface::is_legacy);
        let mut legacy = interfaces.clone();
        legacy.retain(|it| it.is_legacy() || !has_legacy);
        if legacy.len() < interfaces.len() {
            legacy.sort_by_key(|it| it.url != self.text("url"));
        }
        if let Some((primary, additional)) = legacy.split_first() {
            self.set_interfaces(primary, additional, &interfaces);
        }
        for field in ["skills", "defaultInputModes", "defaultOutputModes"] {
            self.0.entry(field).or_insert_with(|| json!([]));
        }
        self.0.entry("description").or_insert_with(|| json!(""));
        self.mirror_extended_card_flag();
        mirror_schemes(&mut self.0);
        mirror_requirements(&mut self.0);
        self.complete_parts()
    }

    /// Adds the nested fields without which an A2A 0.3 client rejects the whole card.
    fn complete_parts(&mut self) -> Result<(), AiError> {
        if let Some(Value::Object(provider)) = self.0.get_mut("provider") {
            for field in ["organization", "url"] {
                provider.entry(field).or_insert_with(|| json!(""));
            }
        }
        let extensions = self.0.get_mut("capabilities").and_then(|it| it.get_mut("extensions"));
        for extension in objects(extensions) {
            extension.entry("uri").or_insert_with(|| json!(""));
        }
        for (index, skill) in objects(self.0.get_mut("skills")).enumerate() {
            let label = skill.get("id").or(skill.get("name")).cloned();
            let label = label.ok_or_else(|| missing(&format!("skills[{index}].id")))?;
            skill.entry("id").or_insert_with(|| label.clone());
            skill.entry("name").or_insert(label);
            skill.entry("description").or_insert_with(|| json!(""));
            skill.entry("tags").or_insert_with(|| json!([]));
            mirror_requirements(skill);
        }
        Ok(())
    }

    /// Returns all addresses, the preferred one first. `supportedInterfaces` takes precedence.
    fn declared_interfaces(&self) -> Result<Vec<AgentInterface>, AiError> {
        let mut primary = AgentInterface {
            url: self.text("url").to_owned(),
            protocol_binding: self.text("preferredTransport").to_owned(),
            protocol_version: self.text("protocolVersion").to_owned(),
            ..AgentInterface::default()
        };
        let has_url = !primary.url.trim().is_empty();
        if has_url {
            let defaults = AgentInterface {
                protocol_binding: DEFAULT_BINDING.to_owned(),
                protocol_version: DEFAULT_VERSION.to_owned(),
                ..AgentInterface::default()
            };
            primary.complete(&defaults);
        }
        let supported = self.interface_list("supportedInterfaces", &primary)?;
        if !supported.is_empty() {
            return Ok(supported);
        }
        if !has_url {
            return Err(AiError::Missing(NO_ADDRESS.to_owned()));
        }
        let mut interfaces = self.interface_list("additionalInterfaces", &primary)?;
        interfaces.insert(0, primary);
        Ok(interfaces)
    }

    fn interface_list(
        &self,
        field: &str,
        primary: &AgentInterface,
    ) -> Result<Vec<AgentInterface>, AiError> {
        let Some(list) = self.0.get(field) else { return Ok(Vec::new()) };
        let mut interfaces = Vec::<AgentInterface>::deserialize(list)
            .map_err(|error| AiError::Invalid(format!("agentCard.{field} is invalid: {error}")))?;
        for (index, interface) in interfaces.iter_mut().enumerate() {
            if let Some(name) = interface.complete(primary) {
                return Err(missing(&format!("{field}[{index}].{name}")));
            }
        }
        Ok(interfaces)
    }

    /// Writes the addresses in both forms.
    pub(super) fn set_interfaces(
        &mut self,
        primary: &AgentInterface,
        additional: &[AgentInterface],
        supported: &[AgentInterface],
    ) {
        self.set("url", &primary.url);
        self.set("preferredTransport", &primary.protocol_binding);
        self.set("protocolVersion", &primary.protocol_version);
        self.set("additionalInterfaces", &additional);
        self.set("supportedInterfaces", &supported);
    }

    /// Copies A2A 1.0's `capabilities.extendedAgentCard` to its A2A 0.3 field, or the reverse.
    fn mirror_extended_card_flag(&mut self) {
        const OLD: &str = "supportsAuthenticatedExtendedCard";
        let old = self.0.get(OLD).cloned();
        let capabilities = self.0.entry("capabilities").or_insert_with(|| json!({}));
        let Value::Object(capabilities) = capabilities else { return };
        if let Some(flag) = capabilities.get("extendedAgentCard").cloned().or(old) {
            capabilities.insert("extendedAgentCard".to_owned(), flag.clone());
            self.0.insert(OLD.to_owned(), flag);
        }
    }

    fn text(&self, field: &str) -> &str {
        self.0.get(field).and_then(Value::as_str).unwrap_or_default()
    }

    pub(super) fn set(&mut self, field: &str, value: &impl Serialize) {
        self.0.insert(field.to_owned(), json!(value));
    }

    pub(crate) fn name(&self) -> &str {
        self.text("name")
    }

    /// Returns the address for clients of A2A 0.3.
    pub fn url(&self) -> &str {
        self.text("url")
    }

    pub(crate) fn version(&self) -> &str {
        self.text("version")
    }

    /// Returns a field of the preferred interface.
    fn preferred(&self, field: &str) -> Option<&str> {
        self.0.get("supportedInterfaces")?.get(0)?.get(field)?.as_str()
    }

    pub(super) fn preferred_transport(&self) -> &str {
        self.preferred("protocolBinding").unwrap_or(self.text("preferredTransport"))
    }

    pub(super) fn protocol_version(&self) -> &str {
        self.preferred("protocolVersion").unwrap_or(self.text("protocolVersion"))
    }

    pub(super) const fn fields(&self) -> &JsonMap {
        &self.0
    }

    /// Sets `latestVersion`, which is true or absent.
    pub(super) fn mark_latest(&mut self, is_latest: bool) {
        if is_latest {
            self.set("latestVersion", &true);
        } else {
            self.0.shift_remove("latestVersion");
        }
    }
}

fn objects(list: Option<&mut Value>) -> impl Iterator<Item = &mut JsonMap> {
    list.and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut)
}

fn missing(field: &str) -> AiError {
    AiError::Missing(format!("Required parameter `agentCard.{field}` not present"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(card: &Value) -> Result<Value, AiError> {
        AgentCard::parse(card.to_string().as_bytes()).map(|card| json!(card))
    }

    fn interface(url: &str, transport: &str, version: &str) -> Value {
        json!({"url": url, "transport": transport, "protocolBinding": transport,
            "protocolVersion": version})
    }

    #[test]
    fn old_card_gets_supported_interfaces_and_defaults() {
        let card = parse(&json!({"name": "a", "version": "1", "url": "http://a", "iconUrl": null,
            "preferredTransport": "JSONRPC", "protocolVersion": "0.3.0", "latestVersion": true,
            "additionalInterfaces": [{"url": "b:1", "transport": "GRPC"}],
            "supportsAuthenticatedExtendedCard": true}));
        let grpc = interface("b:1", "GRPC", "0.3.0");
        let expected = json!({"name": "a", "version": "1", "url": "http://a", "description": "",
            "preferredTransport": "JSONRPC", "protocolVersion": "0.3.0",
            "additionalInterfaces": [grpc],
            "supportedInterfaces": [interface("http://a", "JSONRPC", "0.3.0"), grpc],
            "supportsAuthenticatedExtendedCard": true, "capabilities": {"extendedAgentCard": true},
            "skills": [], "defaultInputModes": [], "defaultOutputModes": []});
        assert_eq!(card.unwrap(), expected);
        assert_eq!(parse(&expected).unwrap(), expected);
    }

    #[test]
    fn new_card_gets_old_fields_and_keeps_unknown_ones() {
        let card =
            parse(&json!({"name": "a", "version": "1", "url": "http://old", "x": {"y": null},
            "capabilities": {"extendedAgentCard": false}, "supportsAuthenticatedExtendedCard": true,
            "supportedInterfaces": [
                {"url": "http://a", "protocolBinding": "HTTP+JSON", "protocolVersion": "1.0"},
                {"url": "b:1", "protocolBinding": "GRPC", "protocolVersion": "1.0", "z": 1}]}))
            .unwrap();
        assert_eq!(card["url"], "http://a");
        assert_eq!(card["preferredTransport"], "HTTP+JSON");
        assert_eq!(card["protocolVersion"], "1.0");
        let mut grpc = interface("b:1", "GRPC", "1.0");
        grpc["z"] = 1.into();
        assert_eq!(card["additionalInterfaces"], json!([grpc]));
        assert_eq!(card["supportsAuthenticatedExtendedCard"], false);
        assert_eq!(card["x"], json!({"y": null}));
    }

    #[test]
    fn incomplete_card_is_rejected_with_the_missing_field() {
        for (card, expected) in [
            (json!({"version": "1"}), "`agentCard.name`"),
            (json!({"name": "a", "version": ""}), "`agentCard.version`"),
            (json!({"name": "a", "version": "1"}), "`agentCard.url`"),
            (
                json!({"name": "a", "version": "1", "supportedInterfaces":
                    [interface("u", "GRPC", "1.0"), {"url": "u", "protocolBinding": "GRPC"}]}),
                "`agentCard.supportedInterfaces[1].protocolVersion`",
            ),
        ] {
            let error = parse(&card).unwrap_err();
            let is_expected = matches!(&error, AiError::Missing(text) if text.contains(expected));
            assert!(is_expected, "{error}");
        }
    }
}
