//! Health checkers: their stored form, and the validation of the `healthChecker` parameter.

use std::ops::RangeInclusive;

use hyper::header::{CONTENT_LENGTH, HeaderName, HeaderValue, TRANSFER_ENCODING};
use hyper::http::uri::PathAndQuery;
use percent_encoding::{AsciiSet, utf8_percent_encode};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use crate::codec::excerpt::excerpt;

const TIMEOUT_FIELD: &str = "timeoutMs";
const TIMEOUT_MS: RangeInclusive<u64> = 50..=30_000;
const HTTP_FIELDS: &[&str] = &["path", "headers", "expectedResponseCode"];
const MYSQL_FIELDS: &[&str] = &["user", "pwd", "cmd"];

/// The kind of health check for the persistent instances in one cluster of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(tag = "type")]
pub enum Checker {
    /// Healthy if a TCP connection succeeds.
    #[default]
    #[serde(rename = "TCP")]
    Tcp,
    /// Healthy if a GET request returns the expected status.
    #[serde(rename = "HTTP", rename_all = "camelCase")]
    Http {
        #[serde(default, deserialize_with = "text")]
        path: String,
        #[serde(default, deserialize_with = "text")]
        headers: String,
        #[serde(default = "ok", deserialize_with = "code")]
        expected_response_code: i32,
    },
    /// Healthy if a MySQL server sends its greeting, lets `user` log in, and runs `cmd`.
    #[serde(rename = "MYSQL")]
    Mysql {
        #[serde(default, deserialize_with = "scalar", skip_serializing_if = "Option::is_none")]
        user: Option<String>,
        #[serde(default, deserialize_with = "scalar", skip_serializing_if = "Option::is_none")]
        pwd: Option<String>,
        #[serde(default, deserialize_with = "scalar", skip_serializing_if = "Option::is_none")]
        cmd: Option<String>,
    },
    /// No check: operators set the health. A stored type that is unknown also maps to this.
    #[serde(rename = "NONE", other)]
    None,
}

const fn ok() -> i32 {
    200
}

/// Reads a string, number or boolean as a string, as Nacos does. `null` means absent.
fn scalar<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(match Value::deserialize(deserializer)? {
        Value::Null => None,
        Value::String(text) => Some(text),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Array(_) | Value::Object(_) => {
            return Err(Error::custom("expected a string, number or boolean"));
        }
    })
}

fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    scalar(deserializer).map(Option::unwrap_or_default)
}

/// Reads an integer, ignoring any fractional part.
fn code<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    let text = scalar(deserializer)?.unwrap_or_default();
    match text.trim().split('.').next().unwrap_or_default() {
        "" => Ok(ok()),
        whole => whole.parse().map_err(Error::custom),
    }
}

impl Checker {
    /// Returns whether the check sends a request or credentials that its author chose.
    pub(crate) const fn sends_custom_data(&self) -> bool {
        matches!(self, Self::Http { .. } | Self::Mysql { user: Some(_), .. })
    }
}

/// A field of a checker that could not take effect.
#[derive(Debug, thiserror::Error)]
#[error("{:?} {reason}", excerpt(.field))]
pub struct InvalidChecker {
    pub field: String,
    reason: String,
}

fn invalid(field: &str, reason: &str) -> InvalidChecker {
    InvalidChecker { field: field.to_owned(), reason: reason.to_owned() }
}

/// The `healthChecker` object of requests and responses.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckerSpec {
    #[serde(flatten)]
    pub checker: Checker,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

impl CheckerSpec {
    /// Validates a checker. A null or empty field counts as absent.
    ///
    /// # Errors
    /// A field is unknown or invalid.
    pub fn parse(mut fields: Map<String, Value>) -> Result<Self, InvalidChecker> {
        let supported = fields_of(&kind(&fields))?;
        // When the type is changed in Nacos's console, it still sends every field of the old type.
        for old in [HTTP_FIELDS, MYSQL_FIELDS] {
            if old != supported && old.iter().all(|name| fields.contains_key(*name)) {
                fields.retain(|name, _| !old.contains(&name.as_str()));
            }
        }
        Self::validate(fields)
    }

    /// Changes the fields in `patch`, where null restores the default. Another type discards the
    /// fields of the current one, except for the timeout.
    ///
    /// # Errors
    /// A field of the result is unknown or invalid.
    pub(crate) fn patched(&self, patch: &Map<String, Value>) -> Result<Self, InvalidChecker> {
        let mut fields = serde_json::json!(self).as_object().cloned().unwrap_or_default();
        let has_type = patch.contains_key("type");
        if has_type && kind(patch) != kind(&fields) {
            fields.retain(|name, _| name == TIMEOUT_FIELD);
        }
        fields.extend(patch.clone());
        fields.retain(|_, value| !value.is_null());
        if has_type { Self::parse(fields) } else { Self::validate(fields) }
    }

    fn validate(mut fields: Map<String, Value>) -> Result<Self, InvalidChecker> {
        let kind = kind(&fields);
        let supported = fields_of(&kind)?;
        fields.retain(|name, value| name != "type" && !value.is_null() && *value != "");
        let supported = [supported, &[TIMEOUT_FIELD]].concat();
        for (name, value) in &fields {
            if !supported.contains(&name.as_str()) {
                let names = supported.join(", ");
                return Err(invalid(name, &format!("is not a field of {kind} checkers ({names})")));
            }
            if let Some(rule) = broken_rule(name, value, fields.contains_key("user")) {
                return Err(invalid(name, rule));
            }
        }
        let timeout_ms = fields.get(TIMEOUT_FIELD).and_then(|value| text(value).ok()?.parse().ok());
        fields.insert("type".to_owned(), kind.into());
        let checker = serde_json::from_value(fields.into());
        Ok(Self {
            checker: checker.map_err(|error| invalid("type", &error.to_string()))?,
            timeout_ms,
        })
    }
}

fn kind(fields: &Map<String, Value>) -> String {
    fields.get("type").and_then(Value::as_str).unwrap_or_default().to_uppercase()
}

/// Returns the fields that only this type of checker has.
fn fields_of(kind: &str) -> Result<&'static [&'static str], InvalidChecker> {
    match kind {
        "HTTP" => Ok(HTTP_FIELDS),
        "MYSQL" => Ok(MYSQL_FIELDS),
        "TCP" | "NONE" => Ok(&[]),
        _ => Err(invalid("type", "must be TCP, HTTP, MYSQL or NONE")),
    }
}

/// Makes a patch replace the whole checker, by resetting the fields that it omits.
pub fn reset_omitted_fields(patch: &mut Map<String, Value>) {
    for name in [HTTP_FIELDS, MYSQL_FIELDS, &[TIMEOUT_FIELD]].concat() {
        patch.entry(name).or_insert(Value::Null);
    }
}

/// Returns the rule that a field's value breaks, if any.
fn broken_rule(name: &str, value: &Value, has_user: bool) -> Option<&'static str> {
    let Ok(text) = text(value) else { return Some("must be a string or a number") };
    match name {
        TIMEOUT_FIELD if !text.parse().is_ok_and(|ms: u64| TIMEOUT_MS.contains(&ms)) => {
            Some("must be a number of milliseconds from 50 to 30000")
        }
        "expectedResponseCode" if !matches!(code(value), Ok(200..=599)) => {
            Some("must be an HTTP status from 200 to 599")
        }
        "path" if !is_valid_path(&text) => {
            Some("must be a URL-encoded path such as /health, without a host or a fragment")
        }
        "headers" if split_headers(&text).any(|header| parse_header(header).is_none()) => Some(
            "must have the form name:value|name:value, without Content-Length or Transfer-Encoding",
        ),
        "user" if text.contains('\0') => Some("cannot contain a NUL character"),
        "pwd" | "cmd" if !has_user => Some("requires \"user\""),
        _ => None,
    }
}

fn is_valid_path(path: &str) -> bool {
    let is_url = path.split('?').next().is_some_and(|path| path.contains("://"));
    !is_url && !path.contains('#') && request_target(path).is_some()
}

/// Parses the `path` of an HTTP checker. The leading slash is optional, and characters outside
/// ASCII are percent-encoded.
pub(crate) fn request_target(path: &str) -> Option<PathAndQuery> {
    let path = utf8_percent_encode(path.strip_prefix('/').unwrap_or(path), &AsciiSet::EMPTY);
    format!("/{path}").parse().ok()
}

/// Splits the `headers` of an HTTP checker.
pub fn split_headers(headers: &str) -> impl Iterator<Item = &str> {
    headers.split('|').filter(|header| !header.trim().is_empty())
}

/// Parses `name:value`. Returns `None` also for a header that announces a body.
pub fn parse_header(header: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = header.split_once(':')?;
    let name: HeaderName = name.trim().parse().ok()?;
    let value = value.trim().parse().ok()?;
    (name != CONTENT_LENGTH && name != TRANSFER_ENCODING).then_some((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checker_accepts_loosely_typed_values() {
        let read = |more: &str| serde_json::from_str(&format!("{{\"type\":\"HTTP\",{more}}}"));
        let http = |path: &str, expected_response_code| {
            let path = path.to_owned();
            let headers = String::new();
            Checker::Http { path, headers, expected_response_code }
        };
        for (more, expected) in [
            (r#""path":"/a","expectedResponseCode":201"#, http("/a", 201)),
            (r#""path":1,"expectedResponseCode":"201""#, http("1", 201)),
            (r#""path":null,"expectedResponseCode":null"#, http("", 200)),
            (r#""headers":null,"expectedResponseCode":201.0"#, http("", 201)),
        ] {
            assert_eq!(read(more).ok(), Some(expected), "{more}");
        }
        for more in [r#""path":[]"#, r#""expectedResponseCode":"x""#] {
            assert!(read(more).is_err(), "{more}");
        }
        let mysql: Checker =
            serde_json::from_str(r#"{"type":"MYSQL","user":"u","pwd":1,"cmd":null}"#).unwrap();
        let user = Some("u".to_owned());
        let pwd = Some("1".to_owned());
        assert_eq!(mysql, Checker::Mysql { user, pwd, cmd: None });
    }

    #[test]
    fn request_target_is_encoded_once() {
        let target = request_target("/健康?a=%20é").unwrap();
        assert_eq!(target.as_str(), "/%E5%81%A5%E5%BA%B7?a=%20%C3%A9");
    }

    fn parse(json: &str) -> Result<CheckerSpec, InvalidChecker> {
        CheckerSpec::parse(serde_json::from_str(json).unwrap())
    }

    #[test]
    fn parse_names_the_field_that_cannot_take_effect() {
        for (json, field) in [
            ("{}", "type"),
            (r#"{"type":"HTTPS"}"#, "type"),
            (r#"{"type":"TCP","path":"/health"}"#, "path"),
            (r#"{"type":"TCP","timeout":900}"#, "timeout"),
            (r#"{"type":"TCP","timeoutMs":2}"#, "timeoutMs"),
            (r#"{"type":"TCP","timeoutMs":"2s"}"#, "timeoutMs"),
            (r#"{"type":"HTTP","user":"u"}"#, "user"),
            (r#"{"type":"HTTP","path":"/a b"}"#, "path"),
            (r#"{"type":"HTTP","path":"https://a/b"}"#, "path"),
            (r#"{"type":"HTTP","headers":"a:b|c"}"#, "headers"),
            (r#"{"type":"HTTP","headers":{"a":"b"}}"#, "headers"),
            (r#"{"type":"HTTP","expectedResponseCode":100}"#, "expectedResponseCode"),
            (r#"{"type":"MYSQL","cmd":"select 1"}"#, "cmd"),
        ] {
            assert_eq!(parse(json).expect_err(json).field, field, "{json}");
        }
    }

    #[test]
    fn parse_accepts_what_nacos_tools_send() {
        for (json, expected) in [
            (
                r#"{"type":"TCP","path":"/a","headers":"","expectedResponseCode":200}"#,
                r#"{"type":"TCP"}"#,
            ),
            (r#"{"type":"MYSQL","user":null,"pwd":null,"cmd":null}"#, r#"{"type":"MYSQL"}"#),
            (r#"{"type":"none","timeoutMs":"900"}"#, r#"{"type":"NONE","timeoutMs":900}"#),
        ] {
            assert_eq!(serde_json::to_string(&parse(json).unwrap()).unwrap(), expected);
        }
    }
}
