//! Describes the resource that an administrative request acts on, for the request's audit record.

use hyper::http::request::Parts;
use serde_json::Value;

use super::Response;
use crate::api::http::request::body;
use crate::api::http::request::sender::Client;
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::codec::form::FormParams;

/// The parameters that identify a request's resource. No others are recorded, because they may hold
/// config content, passwords or tokens.
const NAMES: [&str; 26] = [
    "namespaceId",
    "customNamespaceId",
    "namespace",
    "tenant",
    "groupName",
    "group",
    "serviceName",
    "clusterName",
    "cluster",
    "instances",
    "ip",
    "port",
    "weight",
    "enabled",
    "healthy",
    "valid",
    "ephemeral",
    "entry",
    "value",
    "logName",
    "logLevel",
    "connectionId",
    "redirectAddress",
    "count",
    "quota",
    "maxSize",
];

/// JSON fields whose values are not recorded. Instance metadata can hold credentials: Spring Boot Admin reads
/// `user.password` from it.
const SECRET_FIELDS: [&str; 4] = ["metadata", "username", "password", "accessToken"];

/// A description of the resource, carried in the response's extensions.
#[derive(Clone)]
pub(crate) struct AuditSubject(String);

impl AuditSubject {
    /// Describes a request by its parameters. Returns `None` if the request is not audited.
    pub(crate) fn from_params(client: &Client, parts: &Parts, bytes: &[u8]) -> Option<Self> {
        if !client.is_audited {
            return None;
        }
        let form = body::form(&parts.headers, bytes);
        let pairs = FormParams::parse(parts.uri.query().unwrap_or_default(), form).ok()?;
        let params =
            NAMES.iter().filter_map(|name| Some((name, pairs.first(name).ok().flatten()?)));
        let params = params.filter(|(_, value)| !value.trim().is_empty());
        let params: Vec<_> = params
            .map(|(name, value)| {
                let redacted = redacted_json(value.as_bytes());
                format!("{name}={}", redacted.as_deref().unwrap_or(&value))
            })
            .collect();
        Some(Self(params.join(" ")))
    }

    /// Describes a request by its JSON body. Other bodies are not recorded, because a form may hold credentials.
    pub(crate) fn from_body(client: &Client, bytes: &[u8]) -> Option<Self> {
        client.is_audited.then(|| describe_body(bytes)).flatten().map(Self)
    }

    pub(crate) const fn from_text(text: String) -> Self {
        Self(text)
    }

    pub(crate) fn attach(subject: Option<Self>, response: &mut Response) {
        if let Some(subject) = subject {
            response.extensions_mut().insert(subject);
        }
    }

    pub(crate) fn into_text(self) -> String {
        self.0
    }
}

/// Describes a JSON body for the audit log, with secrets masked. Returns `None` for `null` and
/// `{}`, which clients send to routes without parameters.
fn describe_body(bytes: &[u8]) -> Option<String> {
    redacted_json(bytes).filter(|json| !matches!(json.trim(), "null" | "{}"))
}

/// Returns a JSON document without credentials and metadata values, or `None` if it is not JSON.
fn redacted_json(bytes: &[u8]) -> Option<String> {
    let mut document: Value = bounded_json::parse(bytes, REQUEST_MEMORY).ok()?;
    Some(if redact(&mut document, false) {
        document.to_string()
    } else {
        String::from_utf8_lossy(bytes).into_owned()
    })
}

/// Masks the values below [`SECRET_FIELDS`], and returns whether there were any. Keys and nulls stay, so the record
/// still shows which entries were set or removed.
fn redact(value: &mut Value, is_secret: bool) -> bool {
    let mut is_changed = false;
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                is_changed |= redact(value, is_secret || SECRET_FIELDS.contains(&name.as_str()));
            }
        }
        Value::Array(items) => {
            items.iter_mut().for_each(|item| is_changed |= redact(item, is_secret))
        }
        Value::String(_) | Value::Number(_) if is_secret => {
            (*value, is_changed) = ("***".into(), true)
        }
        Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null => {}
    }
    is_changed
}

/// A response extension that makes the audit log record a failure. It is needed because older API
/// versions report some errors with HTTP 200.
#[derive(Clone, Copy)]
pub(crate) struct FailedMarker;

impl FailedMarker {
    pub(crate) fn mark(mut response: Response) -> Response {
        response.extensions_mut().insert(Self);
        response
    }

    pub(crate) fn is_marked(response: &Response) -> bool {
        response.extensions().get::<Self>().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn body_without_parameters_names_no_resource() {
        for body in ["", "null", "null\n", "{}"] {
            assert_eq!(describe_body(body.as_bytes()), None, "{body}");
        }
        assert_eq!(describe_body(br#"{"id":null}"#).as_deref(), Some(r#"{"id":null}"#));
    }
}
