//! The request for the plan of a replacement.

use serde::{Deserialize, Serialize};

/// The body of `POST /quorate/v1/configs/replacement`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReplacementRequest {
    #[serde(default)]
    pub namespace: String,
    /// Search only this group.
    pub group: Option<String>,
    /// Replace whole values only in this key or below it, as PATH or PATH@PROFILE.
    pub key: Option<String>,
    /// At most 100 keys in or below which old is also replaced as a part of a value, if it occurs
    /// once and no character in `A-Za-z0-9._-` is next to it. Then new may have only these characters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inside: Vec<String>,
    /// The whole value as an application reads it, of at most 64 KiB.
    pub old: String,
    pub new: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inside_is_sent_only_if_it_has_keys() {
        let mut request: ReplacementRequest =
            serde_json::from_str(r#"{"old": "a", "new": "b"}"#).unwrap();
        assert!(!serde_json::to_string(&request).unwrap().contains("inside"));
        request.inside.push("url".to_owned());
        assert!(serde_json::to_string(&request).unwrap().contains(r#""inside":["url"]"#));
    }
}
