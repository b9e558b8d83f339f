//! HTTP requests to OIDC providers. Responses are limited in size, and redirects are not followed.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode, Uri};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::codec::excerpt::excerpt;
use crate::platform::http_client::{HttpClient, HttpError, HttpRequest, Url, is_loopback};

const MAX_RESPONSE_BYTES: usize = 256 << 10;
/// Maximum length of a provider's error description in a message, in characters.
const MAX_REASON_CHARS: usize = 200;
/// Timeout for one request to a provider. Callers set shorter deadlines for a sequence of requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// The `Accept` header for fetching a JWK Set. It includes `application/jwk-set+json`, without
/// which kube-apiserver responds with 406.
pub(super) const ACCEPT_JWKS: &str = "application/jwk-set+json, application/json";

/// The error code that Entra ID returns when a server redeems an authorization code for a client
/// that is registered as a single-page application.
const ENTRA_SPA_ERROR: &str = "AADSTS9002327";

/// The reason a request to an OIDC provider failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProviderError {
    #[error("invalid URL {value:?}: use https://HOST/PATH; http:// is allowed only for loopback hosts", value = excerpt(.0))]
    InvalidUrl(String),
    #[error("{url}: {error}")]
    Request { url: String, error: HttpError },
    /// The provider responded with a status other than 200. `code` is the OAuth error code (RFC
    /// 6749, section 5.2), or empty.
    #[error("{url} returned {status}{reason}")]
    Status { url: String, status: StatusCode, code: String, reason: String },
    #[error("{url}: {reason}")]
    InvalidResponse { url: String, reason: String },
    #[error("the discovery document of {configured:?} declares the issuer {declared:?}")]
    IssuerMismatch { configured: String, declared: String },
    #[error("no response within {0:?}")]
    Timeout(Duration),
    #[error(transparent)]
    Client(#[from] HttpError),
    /// The provider's discovery document is unavailable: the fetch failed or was rate limited.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    InvalidToken(&'static str),
}

impl ProviderError {
    pub(super) fn invalid_response(url: &str, reason: &impl ToString) -> Self {
        Self::InvalidResponse { url: url.to_owned(), reason: reason.to_string() }
    }

    /// Returns true if the provider rejected an authorization code or a refresh token.
    pub(super) fn is_invalid_grant(&self) -> bool {
        matches!(self, Self::Status { code, .. } if code == "invalid_grant")
    }
}

/// The URL of a provider's endpoint: `https://`, or `http://` on a loopback host.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProviderUrl(Url);

/// The optional headers and body of a request to a provider. The default is an unauthenticated
/// `GET` for JSON.
#[derive(Default)]
pub(super) struct ProviderRequest {
    pub(super) accept: Option<&'static str>,
    pub(super) authorization: Option<String>,
    /// Form body. If it is set, the request is a `POST`.
    pub(super) form: Option<String>,
}

/// The body of an OAuth error response (RFC 6749, section 5.2).
#[derive(Default, Deserialize)]
struct OAuthErrorResponse {
    error: String,
    #[serde(default)]
    error_description: String,
}

impl ProviderUrl {
    /// Parses a URL.
    ///
    /// # Errors
    /// [`ProviderError::InvalidUrl`] if it is malformed, contains credentials, or would send plain
    /// HTTP to another host.
    pub(crate) fn parse(text: &str) -> Result<Self, ProviderError> {
        // `Url` silently repairs whitespace and missing slashes, but an issuer URL must match `iss`
        // exactly. Require that the stricter `Uri` parser also accepts the text.
        let is_strict = text.parse::<Uri>().is_ok_and(|uri| {
            uri.scheme().is_some() && uri.authority().is_some_and(|it| !it.as_str().contains('@'))
        });
        let is_safe =
            |url: &Url| url.scheme() == "https" || url.scheme() == "http" && is_loopback(url);
        let url = Url::parse(text).ok().filter(|url| is_strict && is_safe(url));
        url.map(Self).ok_or_else(|| ProviderError::InvalidUrl(text.to_owned()))
    }

    /// Returns true if the endpoint uses TLS.
    pub(super) fn is_secure(&self) -> bool {
        self.0.scheme() == "https"
    }

    /// Sends a request and returns the body of a 200 response.
    pub(super) async fn send(
        &self,
        client: &HttpClient,
        request: ProviderRequest,
    ) -> Result<Bytes, ProviderError> {
        let ProviderRequest { accept, authorization, form } = request;
        // Close the connection after each request. Requests are minutes apart, and a token request
        // that fails on a stale connection cannot be retried.
        let mut headers =
            vec![("accept", accept.unwrap_or("application/json")), ("connection", "close")];
        headers.extend(authorization.as_deref().map(|value| ("authorization", value)));
        let method = if form.is_some() {
            headers.push(("content-type", "application/x-www-form-urlencoded"));
            Method::POST
        } else {
            Method::GET
        };
        let url = self.0.clone();
        let body = form.unwrap_or_default().into();
        let request = HttpRequest { method, url, headers, body, timeout: REQUEST_TIMEOUT };
        let failed = |error| ProviderError::Request { url: self.0.to_string(), error };
        let response = client.send(request).await.map_err(failed)?;
        let status = response.status();
        let body = response.body(MAX_RESPONSE_BYTES).await;
        if status == StatusCode::OK {
            return body.map_err(failed);
        }
        let error: OAuthErrorResponse = parse_json(&body.unwrap_or_default()).unwrap_or_default();
        let url = self.0.to_string();
        let reason = error.reason();
        Err(ProviderError::Status { url, status, code: error.error, reason })
    }
}

impl OAuthErrorResponse {
    /// Formats the error as one short line that starts with a colon, or as nothing if it is empty.
    fn reason(&self) -> String {
        let Self { error, error_description } = self;
        if error.is_empty() {
            return String::new();
        }
        let full = format!(": {error} {error_description}");
        let short: String =
            full.chars().filter(|c| !c.is_control()).take(MAX_REASON_CHARS).collect();
        let hint = if error_description.contains(ENTRA_SPA_ERROR) {
            " (in Entra ID, register the redirect URIs under the Web platform instead of \
             Single-page application, and add a client secret to issuer_secret_file)"
        } else {
            ""
        };
        format!("{}{hint}", short.trim_end())
    }
}

/// Parses a JSON response, and treats top-level `null` fields as missing. Some providers send
/// `null` instead of omitting a field.
pub(super) fn parse_json<T: DeserializeOwned>(body: &[u8]) -> serde_json::Result<T> {
    let mut body: Value = serde_json::from_slice(body)?;
    if let Value::Object(fields) = &mut body {
        fields.retain(|_, value| !value.is_null());
    }
    serde_json::from_value(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_requires_tls_except_on_loopback() {
        for (url, expected) in [
            ("https://a.example", Some((true, "https://a.example/"))),
            ("https://a.example:443/x", Some((true, "https://a.example/x"))),
            ("https://a.example:1/realms/x?y", Some((true, "https://a.example:1/realms/x?y"))),
            ("http://127.0.0.1:5/x", Some((false, "http://127.0.0.1:5/x"))),
            ("http://[::1]:5", Some((false, "http://[::1]:5/"))),
            ("http://localhost", Some((false, "http://localhost/"))),
            ("https:a.example", None),
            (" https://a.example", None),
            ("https://user:password@a.example", None),
            ("http://a.example", None),
            ("http://169.254.169.254/latest", None),
            ("http://127.0.0.1@a.example/", None),
            ("file:///etc/passwd", None),
            ("a.example", None),
            ("", None),
        ] {
            let parsed = ProviderUrl::parse(url).ok();
            let parsed = parsed.as_ref().map(|it| (it.is_secure(), it.0.as_str()));
            assert_eq!(parsed, expected, "{url}");
        }
    }

    #[test]
    fn reason_is_one_short_line() {
        let reason =
            |body: &[u8]| parse_json::<OAuthErrorResponse>(body).unwrap_or_default().reason();
        let long = format!(r#"{{"error":"a\nb","error_description":"{}"}}"#, "x".repeat(999));
        for more in ["", r#","error_description":null"#] {
            let rejection = format!(r#"{{"error":"invalid_grant"{more}}}"#);
            assert_eq!(reason(rejection.as_bytes()), ": invalid_grant");
        }
        assert!(reason(long.as_bytes()).starts_with(": ab xxx") && reason(b"<html>").is_empty());
        assert_eq!(reason(long.as_bytes()).chars().count(), MAX_REASON_CHARS);
    }
}
