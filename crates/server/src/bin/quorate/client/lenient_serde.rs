//! Lenient deserialization, for JSON whose shape differs between Nacos versions and proxies.

use serde::de::DeserializeOwned;
use serde::{Deserialize as _, Deserializer};
use serde_json::Value;

/// Deserializes a field, and uses its default if the value is null or has another type.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(serde_json::from_value(Value::deserialize(deserializer)?).unwrap_or_default())
}

/// Deserializes a struct whose fields are all optional. Returns its default if `value` is not an
/// object or cannot be deserialized.
pub(crate) fn from_object<T: DeserializeOwned + Default>(value: &Value) -> T {
    if value.is_object() { T::deserialize(value).unwrap_or_default() } else { T::default() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[derive(Debug, Default, PartialEq, serde::Deserialize)]
    #[serde(default)]
    struct Sample {
        #[serde(deserialize_with = "or_default")]
        name: Option<String>,
        #[serde(deserialize_with = "or_default")]
        port: u64,
    }

    #[test]
    fn field_of_another_type_does_not_affect_other_fields() {
        let sample: Sample = from_object(&json!({"name": 1, "port": 80, "new": true}));
        assert_eq!(sample, Sample { name: None, port: 80 });
        assert_eq!(from_object::<Sample>(&json!(["a", 80])), Sample::default());
    }
}
