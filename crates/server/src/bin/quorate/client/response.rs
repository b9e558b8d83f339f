//! Parses the responses of a Quorate server into types, or into errors.

use std::ops::Deref;

use quorate::api::params::with_valid_characters;
use quorate::codec::form::decode;
use serde::de::{self, DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use super::lenient_serde::{from_object, or_default};
use super::{ApiClient, ApiResponse};

const NOT_FOUND: &str = "not_found";

/// A response other than the expected result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResponseError {
    #[error("{} ({})", .0.message, .0.status)]
    Status(ServerError),
    #[error(
        "unexpected response with status {status} and no JSON body; check that --server is \
         Quorate's HTTP address, including the path prefix of any reverse proxy"
    )]
    NotJson { status: u16 },
    #[error("unexpected response from the server; check that the CLI supports its version")]
    Malformed(#[source] serde_json::Error),
}

/// An error response. Decide by its code and details; the message is for people.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServerError {
    pub(crate) status: u16,
    pub(crate) message: String,
    /// The stable error code, or "" if the server sent none.
    pub(crate) code: String,
    /// The details, as a URL-encoded form.
    pub(crate) details: String,
    /// The position of the rejected change in its request, starting at 1.
    pub(crate) change: Option<usize>,
}

impl ServerError {
    /// Returns the error response that caused `error`, if there was one.
    pub(crate) fn of(error: &anyhow::Error) -> Option<&Self> {
        match error.downcast_ref()? {
            ResponseError::Status(error) => Some(error),
            ResponseError::NotJson { .. } | ResponseError::Malformed(_) => None,
        }
    }

    pub(crate) fn detail(&self, name: &str) -> Option<String> {
        let mut pairs = self.details.split('&').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(key, _)| *key == name)?;
        Some(decode(value.as_bytes()).ok()?.into_owned())
    }
}

impl From<ServerError> for anyhow::Error {
    fn from(error: ServerError) -> Self {
        ResponseError::Status(error).into()
    }
}

/// Returns the HTTP status of the error response that caused `error`, if there was one.
pub(crate) fn error_status(error: &anyhow::Error) -> Option<u16> {
    match error.downcast_ref()? {
        ResponseError::Status(ServerError { status, .. }) | ResponseError::NotJson { status } => {
            Some(*status)
        }
        ResponseError::Malformed(_) => None,
    }
}

/// Returns whether Quorate itself, rather than a proxy, reported that a resource does not exist.
pub(crate) fn is_not_found(error: &anyhow::Error) -> bool {
    ServerError::of(error).is_some_and(|it| it.status == 404 && it.code == NOT_FOUND)
}

/// A parsed value together with the JSON that it was parsed from. It serializes as that JSON, so
/// that `--json` prints exactly the fields that the server sent, whatever its release.
#[derive(Debug, Clone, Default)]
pub(crate) struct Received<T> {
    value: T,
    json: Value,
}

impl<T> Received<T> {
    pub(crate) fn into_inner(self) -> T {
        self.value
    }

    /// Returns the original JSON object with the fields of `extra` added or replaced.
    pub(crate) fn with_fields(&self, extra: Value) -> Value {
        let mut json = self.json.clone();
        if let (Value::Object(fields), Value::Object(extra)) = (&mut json, extra) {
            fields.extend(extra);
        }
        json
    }
}

/// Wraps a result that the CLI produced without a request.
impl<T: Serialize> From<T> for Received<T> {
    fn from(value: T) -> Self {
        Self { json: json!(value), value }
    }
}

impl<T> Deref for Received<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Received<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(deserializer)?;
        Ok(Self { value: T::deserialize(&json).map_err(de::Error::custom)?, json })
    }
}

impl<T> Serialize for Received<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}

/// The `{code, message, data}` envelope of the Nacos routes.
#[derive(Default, Deserialize)]
pub(crate) struct DataEnvelope<T> {
    pub(crate) data: T,
}

/// A row of the namespace list.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NamespaceRow {
    #[serde(rename = "namespace", deserialize_with = "or_default")]
    pub(crate) id: String,
    #[serde(rename = "namespaceShowName", deserialize_with = "or_default")]
    pub(crate) display_name: String,
    #[serde(rename = "namespaceDesc", deserialize_with = "or_default")]
    pub(crate) description: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) config_count: Option<u64>,
}

/// The fields in which Quorate, Nacos and Spring report an error.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ErrorDetails {
    #[serde(deserialize_with = "or_default")]
    data: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) message: Option<String>,
    #[serde(deserialize_with = "or_default")]
    error: Option<String>,
    /// The request path, which only Spring's error page has.
    #[serde(deserialize_with = "or_default")]
    pub(crate) path: Option<String>,
    /// The position of the change that Quorate rejected, starting at 1.
    #[serde(deserialize_with = "or_default")]
    pub(crate) change: Option<usize>,
}

impl ErrorDetails {
    /// Reads a response body, which need not be JSON.
    pub(crate) fn parse(body: &[u8]) -> Self {
        from_object(&serde_json::from_slice(body).unwrap_or_default())
    }

    /// Returns the most specific text. Nacos routes put the details in `data` and a generic reason
    /// in `message`.
    pub(crate) fn into_message(self) -> Option<String> {
        self.data.or(self.message).or(self.error)
    }
}

/// Returns the JSON body of a successful response.
pub(crate) fn parse_response<T: DeserializeOwned>(
    response: &ApiResponse,
) -> Result<T, ResponseError> {
    let status = response.status;
    let body: Value = match serde_json::from_slice(&response.body) {
        Ok(body) => body,
        Err(_) => match std::str::from_utf8(&response.body) {
            // Nacos's parameter checks and a node that is not ready respond with one line of plain
            // text. Use it as the error message.
            Ok(text) if matches!(status, 400 | 429 | 503) && text.trim().lines().count() == 1 => {
                json!(text.trim())
            }
            _ => return Err(ResponseError::NotJson { status }),
        },
    };
    if status == 200 {
        return serde_json::from_value(body).map_err(ResponseError::Malformed);
    }
    let fields = from_object::<ErrorDetails>(&body);
    let change = fields.change;
    let detail = fields.into_message();
    let message = detail.as_deref().or(body.as_str()).unwrap_or_default();
    let code = response.error_code.clone().unwrap_or_default();
    let message = if code == "starting" {
        let cause = message.trim_start_matches("caused: ").trim_end_matches(';');
        format!("{cause}; if this lasts, run `quorate doctor`")
    } else {
        with_valid_characters(message.trim().to_owned())
    };
    let details = response.error_details.clone().unwrap_or_default();
    Err(ResponseError::Status(ServerError { status, message, code, details, change }))
}

/// Checks that a response is successful, and discards its body.
pub(crate) fn check_response(response: &ApiResponse) -> Result<(), ResponseError> {
    parse_response::<IgnoredAny>(response).map(drop)
}

impl ApiResponse {
    /// Like [`is_not_found`].
    pub(crate) fn is_not_found(&self) -> bool {
        self.status == 404 && self.error_code.as_deref() == Some(NOT_FOUND)
    }

    /// Returns whether a policy or a rollout blocked the write. The server's message then names the
    /// next step.
    pub(crate) fn is_blocked(&self) -> bool {
        matches!(
            self.error_code.as_deref(),
            Some(
                "approval_required"
                    | "rollout_required"
                    | "frozen"
                    | "policy_invalid"
                    | "in_rollout"
            )
        )
    }
}

impl ApiClient {
    /// Sends a GET request and parses the response.
    pub(crate) async fn get_json<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        Ok(parse_response(&self.get(path).await?)?)
    }

    /// Sends `body` as JSON with POST and parses the response.
    pub(crate) async fn post_json<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<T> {
        Ok(parse_response(&self.post(path, body).await?)?)
    }
}

#[cfg(test)]
mod tests {
    use quorate::api::native_types::config::ChangesResult;

    use super::*;

    fn response(status: u16, body: &'static str) -> ApiResponse {
        ApiResponse {
            status,
            revision: None,
            error_code: None,
            error_details: None,
            denied: None,
            retry_after: None,
            body: body.into(),
        }
    }

    #[test]
    fn error_response_yields_most_specific_message() {
        for (status, body, expected) in [
            (409, r#"{"message":"no"}"#, "no (409)"),
            (400, r#"{"message":"error","data":"detail"}"#, "detail (400)"),
            (400, r#"{"message":"no","data":{}}"#, "no (400)"),
            (503, "starting\n", "starting (503)"),
            (200, "<html>", "no JSON body"),
        ] {
            let error = check_response(&response(status, body)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn starting_node_points_to_doctor() {
        let mut starting = response(503, "caused: no data yet;");
        starting.error_code = Some("starting".into());
        let error = check_response(&starting).unwrap_err().to_string();
        assert_eq!(error, "no data yet; if this lasts, run `quorate doctor` (503)");
    }

    #[test]
    fn received_keeps_order_and_unknown_and_missing_fields() {
        let body = r#"{"new":[1],"revision":7}"#;
        let result: Received<ChangesResult> = parse_response(&response(200, body)).unwrap();
        assert_eq!(result.revision, Some(7));
        assert_eq!(serde_json::to_string(&result).unwrap(), body);
    }
}
