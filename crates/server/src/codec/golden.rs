//! Checks in tests that the JSON that released versions store or exchange can still be read and
//! written.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Asserts that `T` reads `released` and writes every field of it back. New fields are allowed.
#[track_caller]
pub(crate) fn assert_round_trip<T: Serialize + DeserializeOwned>(released: &Value) {
    let parsed: T = serde_json::from_str(&released.to_string()).unwrap();
    let written = serde_json::to_value(parsed).unwrap();
    assert!(includes(&written, released), "released: {released}\n written: {written}");
}

fn includes(written: &Value, released: &Value) -> bool {
    match (written, released) {
        (Value::Object(written), Value::Object(released)) => released
            .iter()
            .all(|(name, value)| written.get(name).is_some_and(|found| includes(found, value))),
        (Value::Array(written), Value::Array(released)) => {
            written.len() == released.len()
                && written.iter().zip(released).all(|(found, value)| includes(found, value))
        }
        _ => written == released,
    }
}
