//! Checks the types of an agent card's known fields. Clients deserialize cards into typed classes,
//! so one wrong type would make a card unreadable for all of them.

use serde_json::{Map, Value};

use self::FieldType::{Flag, List, Object, Text, Token};

/// The JSON type of a field.
#[derive(Debug, Clone, Copy)]
enum FieldType {
    Text,
    /// A string that is copied to every interface that lacks one, and must therefore be short.
    Token,
    Flag,
    List(&'static FieldType),
    /// An object with these known fields. It may have others.
    Object(&'static [(&'static str, FieldType)]),
}

const MAX_TOKEN_BYTES: usize = 256;

const TEXTS: FieldType = List(&Text);
const OBJECTS: FieldType = List(&Object(&[]));

const INTERFACE: FieldType = Object(&[
    ("url", Text),
    ("transport", Token),
    ("protocolBinding", Token),
    ("protocolVersion", Token),
    ("tenant", Text),
]);

const EXTENSION: FieldType =
    Object(&[("uri", Text), ("description", Text), ("required", Flag), ("params", Object(&[]))]);

const CAPABILITIES: FieldType = Object(&[
    ("streaming", Flag),
    ("pushNotifications", Flag),
    ("stateTransitionHistory", Flag),
    ("extendedAgentCard", Flag),
    ("extensions", List(&EXTENSION)),
]);

const SKILL: FieldType = Object(&[
    ("id", Text),
    ("name", Text),
    ("description", Text),
    ("tags", TEXTS),
    ("examples", TEXTS),
    ("inputModes", TEXTS),
    ("outputModes", TEXTS),
]);

/// The fields of A2A 0.3 and 1.0 cards.
const CARD: &[(&str, FieldType)] = &[
    ("name", Text),
    ("version", Text),
    ("description", Text),
    ("iconUrl", Text),
    ("documentationUrl", Text),
    ("provider", Object(&[("organization", Text), ("url", Text)])),
    ("url", Text),
    ("preferredTransport", Token),
    ("protocolVersion", Token),
    ("additionalInterfaces", List(&INTERFACE)),
    ("supportedInterfaces", List(&INTERFACE)),
    ("capabilities", CAPABILITIES),
    ("skills", List(&SKILL)),
    ("defaultInputModes", TEXTS),
    ("defaultOutputModes", TEXTS),
    ("securitySchemes", Object(&[])),
    ("security", OBJECTS),
    ("securityRequirements", OBJECTS),
    ("signatures", OBJECTS),
    ("supportsAuthenticatedExtendedCard", Flag),
];

/// A field of a card that has the wrong type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("agentCard{path} must be {expected}")]
pub(super) struct WrongFieldType {
    /// The field's position, such as `.skills[0].tags`.
    path: String,
    expected: &'static str,
}

impl WrongFieldType {
    fn within(self, parent: &str) -> Self {
        Self { path: format!("{parent}{}", self.path), ..self }
    }
}

/// Checks the known fields of a card, and removes those that are null. The Python SDK sends null
/// for every field that is not set.
pub(super) fn check_field_types(card: &mut Map<String, Value>) -> Result<(), WrongFieldType> {
    check_object(card, CARD)
}

fn check_object(
    object: &mut Map<String, Value>,
    fields: &[(&str, FieldType)],
) -> Result<(), WrongFieldType> {
    for (name, field_type) in fields {
        match object.get_mut(*name) {
            None => {}
            Some(Value::Null) => drop(object.shift_remove(*name)),
            Some(value) => {
                check(value, *field_type).map_err(|error| error.within(&format!(".{name}")))?;
            }
        }
    }
    Ok(())
}

fn check(value: &mut Value, field_type: FieldType) -> Result<(), WrongFieldType> {
    let expected = match (field_type, value) {
        (Text, Value::String(_)) | (Flag, Value::Bool(_)) => return Ok(()),
        (Token, Value::String(text)) if text.len() <= MAX_TOKEN_BYTES => return Ok(()),
        (Object(fields), Value::Object(object)) => return check_object(object, fields),
        (List(item_type), Value::Array(items)) => {
            return items.iter_mut().enumerate().try_for_each(|(index, item)| {
                check(item, *item_type).map_err(|error| error.within(&format!("[{index}]")))
            });
        }
        (Text, _) => "a string",
        (Token, _) => "a string of at most 256 bytes",
        (Flag, _) => "true or false",
        (List(_), _) => "an array",
        (Object(_), _) => "an object",
    };
    Err(WrongFieldType { path: String::new(), expected })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn wrong_type_is_reported_with_its_path() {
        for (mut card, expected) in [
            (json!({"version": 1.0}), "agentCard.version must be a string"),
            (
                json!({"protocolVersion": "1".repeat(MAX_TOKEN_BYTES + 1)}),
                "agentCard.protocolVersion must be a string of at most 256 bytes",
            ),
            (json!({"skills": {}}), "agentCard.skills must be an array"),
            (json!({"skills": [null]}), "agentCard.skills[0] must be an object"),
            (
                json!({"skills": [{}, {"tags": ["a", 1]}]}),
                "agentCard.skills[1].tags[1] must be a string",
            ),
            (
                json!({"capabilities": {"streaming": "yes"}}),
                "agentCard.capabilities.streaming must be true or false",
            ),
        ] {
            let error = check_field_types(card.as_object_mut().unwrap()).unwrap_err();
            assert_eq!(error.to_string(), expected);
        }
    }

    #[test]
    fn only_known_null_fields_are_removed() {
        let mut card = json!({"iconUrl": null, "x": null, "capabilities":
            {"streaming": null, "extensions": [{"params": {"a": null}}]}});
        check_field_types(card.as_object_mut().unwrap()).unwrap();
        assert_eq!(
            card,
            json!({"x": null, "capabilities": {"extensions": [{"params": {"a": null}}]}})
        );
    }
}
