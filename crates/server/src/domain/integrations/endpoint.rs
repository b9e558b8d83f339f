//! Named endpoints: the only URLs that gates and webhooks can call.

use std::collections::BTreeMap;

use hyper::header::HeaderValue;
use quorate_core::model::kv::KvOp;
use quorate_core::store::State;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Integrations;
use super::error::{IntegrationError, OutboundError};
use super::headers::parse_headers;
use super::masked_url::{MASK, mask_url};
use super::namespace_scope::check_matchable;
use super::records::{self, IntegrationRecord, NamedRecord};
use crate::codec::glob;
use crate::domain::events::filter::check_pattern;
use crate::platform::http_client::Url;

const MAX_URL_BYTES: usize = 2048;
const MAX_AUTHORIZATION_BYTES: usize = 8192;

/// The stored definition of an endpoint.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct OutboundEndpoint {
    pub(super) url: String,
    /// The pattern of the namespaces whose rollouts and events may use the endpoint.
    pub(super) namespaces: String,
    /// The encrypted value of the `Authorization` header.
    authorization: Option<String>,
    /// The encrypted values of the extra headers, by lowercase name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<String, String>,
}

impl IntegrationRecord for OutboundEndpoint {
    const KIND: &'static str = "endpoint";
    const LIMIT: usize = 50;
}

impl OutboundEndpoint {
    /// Returns the encryption context. It includes the URL, so the header is never sent to another.
    fn secret_context(&self, name: &str) -> String {
        format!("endpoint\u{2}{name}\u{2}{}", self.url)
    }
}

/// Returns the encryption context of an extra header, given that of its endpoint.
fn header_context(context: &str, header: &str) -> String {
    format!("{context}\u{2}{header}")
}

/// The body of `PUT /quorate/v1/endpoints/{name}`.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "EndpointDefinition"))]
pub struct EndpointRequest {
    /// http:// or https:// URL without credentials. The endpoint's masked URL keeps the stored one.
    /// Any other URL with *** is rejected.
    #[cfg_attr(test, schemars(length(max = 2048)))]
    pub url: String,
    /// Pattern for the namespaces that may use the endpoint.
    pub namespaces: String,
    /// Value of the Authorization header. It is stored encrypted and never returned.
    #[cfg_attr(test, schemars(length(max = 8192)))]
    pub authorization: Option<String>,
    /// Keep the stored header. The URL must be unchanged.
    #[serde(default)]
    pub keep_authorization: bool,
    /// Extra request headers, such as X-Scope-OrgID. The values are stored encrypted and never
    /// returned.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(test, schemars(extend("additionalProperties" = {
        "type": "string", "maxLength": 2048,
    })))]
    #[cfg_attr(test, schemars(extend("maxProperties" = 16)))]
    pub headers: BTreeMap<String, String>,
    /// Keep the stored extra headers. The URL must be unchanged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_headers: bool,
}

/// An endpoint without its secrets.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Endpoint"))]
pub struct EndpointSummary {
    pub name: String,
    /// The URL, with *** in place of query values and the secret path segments of Slack and Feishu.
    pub url: String,
    pub namespaces: String,
    pub has_authorization: bool,
    /// Lowercase names of the extra headers.
    pub header_names: Vec<String>,
    /// Whether the secret was encrypted with a cluster secret that this node does not have.
    pub is_secret_unreadable: bool,
}

/// Returns the endpoint with this name if a namespace may use it.
///
/// # Errors
/// [`OutboundError::NotFound`] or [`OutboundError::Namespace`].
pub(crate) fn find_for_namespace(
    state: &State,
    name: &str,
    namespace: &str,
) -> Result<OutboundEndpoint, OutboundError> {
    let endpoint = find(state, name)?;
    if glob::matches(&endpoint.namespaces, namespace) {
        return Ok(endpoint);
    }
    Err(OutboundError::Namespace { name: name.to_owned(), namespace: namespace.to_owned() })
}

pub(super) fn find(state: &State, name: &str) -> Result<OutboundEndpoint, OutboundError> {
    let found = records::find::<OutboundEndpoint>(state, name);
    found.map(|it| it.record).ok_or_else(|| OutboundError::NotFound(name.to_owned()))
}

fn parse_url(text: &str) -> Result<Url, IntegrationError> {
    let invalid = |reason| IntegrationError::Invalid { field: "url", reason };
    // `Url` silently removes whitespace, so reject it before parsing.
    let is_plain = text.len() <= MAX_URL_BYTES && !text.contains(char::is_whitespace);
    let url = Url::parse(text).ok().filter(|url| {
        is_plain && matches!(url.scheme(), "http" | "https") && url.fragment().is_none()
    });
    let url = url.ok_or_else(|| {
        invalid("expected an http:// or https:// URL of at most 2048 bytes, without a fragment")
    })?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid("a URL is stored unencrypted; put credentials in authorization"));
    }
    Ok(url)
}

/// Returns the URL to store. A masked URL stands for the stored one, and is never stored itself.
fn unmask(url: &str, stored: Option<&OutboundEndpoint>) -> Result<String, IntegrationError> {
    match stored {
        Some(stored) if stored.url == url || mask_url(&stored.url) == url => Ok(stored.url.clone()),
        _ if url.contains(MASK) => {
            let reason = "*** stands for a hidden token; to change the URL, supply all of it";
            Err(IntegrationError::Invalid { field: "url", reason })
        }
        _ => Ok(url.to_owned()),
    }
}

/// Returns the value of an `Authorization` header that may have been copied with its name.
fn parse_authorization(header: &str) -> Result<&str, IntegrationError> {
    let named =
        header.split_once(':').filter(|it| it.0.trim().eq_ignore_ascii_case("authorization"));
    let header = named.map_or(header, |(_, value)| value.trim());
    let is_valid = !header.trim().is_empty()
        && header.len() <= MAX_AUTHORIZATION_BYTES
        && HeaderValue::from_bytes(header.as_bytes()).is_ok();
    let reason = "expected one line of 1 to 8192 bytes, such as \"Bearer TOKEN\"";
    if is_valid {
        Ok(header)
    } else {
        Err(IntegrationError::Invalid { field: "authorization", reason })
    }
}

impl Integrations {
    /// Returns an endpoint's `Authorization` and extra headers, or `None` if one is unreadable.
    pub(super) fn decrypt_headers<'a>(
        &self,
        name: &str,
        endpoint: &'a OutboundEndpoint,
    ) -> Option<Vec<(&'a str, String)>> {
        let context = endpoint.secret_context(name);
        let mut headers = Vec::new();
        if let Some(ciphertext) = &endpoint.authorization {
            headers.push(("authorization", self.cipher.decrypt(&context, ciphertext)?));
        }
        for (header, ciphertext) in &endpoint.headers {
            let value = self.cipher.decrypt(&header_context(&context, header), ciphertext)?;
            headers.push((header.as_str(), value));
        }
        Some(headers)
    }

    fn summarize_endpoint(&self, name: &str, endpoint: &OutboundEndpoint) -> EndpointSummary {
        EndpointSummary {
            name: name.to_owned(),
            url: mask_url(&endpoint.url),
            namespaces: endpoint.namespaces.clone(),
            has_authorization: endpoint.authorization.is_some(),
            header_names: endpoint.headers.keys().cloned().collect(),
            is_secret_unreadable: self.decrypt_headers(name, endpoint).is_none(),
        }
    }

    /// Returns all endpoints, sorted by name.
    pub(crate) fn endpoints(&self) -> Vec<EndpointSummary> {
        let all = records::list::<OutboundEndpoint>(&self.node.store().snapshot());
        all.iter().map(|it| self.summarize_endpoint(&it.name, &it.record)).collect()
    }

    /// Returns one endpoint.
    ///
    /// # Errors
    /// [`IntegrationError::NotFound`].
    pub(crate) fn endpoint(&self, name: &str) -> Result<EndpointSummary, IntegrationError> {
        let found = records::require::<OutboundEndpoint>(&self.node.store().snapshot(), name)?;
        Ok(self.summarize_endpoint(name, &found.record))
    }

    /// Creates or replaces an endpoint.
    ///
    /// # Errors
    /// The request is invalid, the limit is reached, or the write failed.
    pub(crate) async fn set_endpoint(
        &self,
        name: &str,
        request: &EndpointRequest,
        deadline: Instant,
    ) -> Result<EndpointSummary, IntegrationError> {
        let url = String::from(parse_url(&request.url)?);
        check_pattern("namespaces", &request.namespaces)?;
        let authorization =
            request.authorization.as_deref().map(parse_authorization).transpose()?;
        let headers = parse_headers(&request.headers)?;
        let decide = |state: &State| -> Result<_, IntegrationError> {
            let stored = records::find::<OutboundEndpoint>(state, name).map(|it| it.record);
            if stored.as_ref().is_none_or(|it| it.namespaces != request.namespaces) {
                check_matchable("namespaces", &request.namespaces)?;
            }
            let mut endpoint = OutboundEndpoint {
                url: unmask(&url, stored.as_ref())?,
                namespaces: request.namespaces.clone(),
                ..OutboundEndpoint::default()
            };
            let context = endpoint.secret_context(name);
            if request.keep_authorization {
                let stored = records::require::<OutboundEndpoint>(state, name)?.record;
                if stored.url != endpoint.url || request.authorization.is_some() {
                    let reason = "it requires an unchanged url and no authorization field";
                    return Err(IntegrationError::Invalid { field: "keepAuthorization", reason });
                }
                endpoint.authorization = stored.authorization;
            } else if let Some(header) = authorization {
                endpoint.authorization = Some(self.encrypt(&context, header)?);
            }
            if request.keep_headers {
                let stored = records::require::<OutboundEndpoint>(state, name)?.record;
                if stored.url != endpoint.url || !headers.is_empty() {
                    let reason = "it requires an unchanged url and no headers field";
                    return Err(IntegrationError::Invalid { field: "keepHeaders", reason });
                }
                endpoint.headers = stored.headers;
            }
            for (header, value) in &headers {
                let ciphertext = self.encrypt(&header_context(&context, header), value)?;
                endpoint.headers.insert(header.clone(), ciphertext);
            }
            Ok((records::upsert(state, name, &endpoint)?, self.summarize_endpoint(name, &endpoint)))
        };
        self.administer(deadline, decide).await
    }

    /// Returns the writes that encrypt the headers with the primary cluster secret.
    pub(super) fn reencrypt_endpoints(&self, state: &State) -> Vec<KvOp> {
        let refresh = |mut it: NamedRecord<OutboundEndpoint>| {
            let context = it.record.secret_context(&it.name);
            let authorization = it.record.authorization.as_mut();
            let mut is_changed = authorization.is_some_and(|it| self.cipher.refresh(&context, it));
            for (header, ciphertext) in &mut it.record.headers {
                is_changed |= self.cipher.refresh(&header_context(&context, header), ciphertext);
            }
            is_changed.then(|| it.write())
        };
        records::list::<OutboundEndpoint>(state).into_iter().filter_map(refresh).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_without_headers_keeps_released_json() {
        let released = r#"{"url":"http://a.example/","namespaces":"*","authorization":"c"}"#;
        let endpoint: OutboundEndpoint = serde_json::from_str(released).unwrap();
        assert_eq!(serde_json::to_string(&endpoint).unwrap(), released);
    }

    #[test]
    fn masked_url_stands_only_for_the_stored_one() {
        let url = "http://a.example/?key=secret";
        let stored = OutboundEndpoint { url: url.to_owned(), ..OutboundEndpoint::default() };
        assert_eq!(unmask("http://a.example/?key=***", Some(&stored)).unwrap(), url);
        let other = "http://a.example/?key=other";
        assert_eq!(unmask(other, Some(&stored)).unwrap(), other);
        assert!(unmask("http://b.example/?key=***", Some(&stored)).is_err());
        assert!(unmask("http://a.example/?key=***", None).is_err());
    }

    #[test]
    fn url_must_be_http_without_credentials() {
        for text in ["http://a.example", "https://a.example:9090/api?x=1", "http://[::1]:1/"] {
            assert!(parse_url(text).is_ok(), "{text}");
        }
        for text in [
            "",
            "a.example",
            "ftp://a.example",
            "http://u:p@a.example",
            "http://a.example/#x",
            "http://a.exa\nmple",
        ] {
            assert!(parse_url(text).is_err(), "{text}");
        }
    }

    #[test]
    fn authorization_loses_only_its_header_name() {
        for header in ["Key a:b", "Authorization: Key a:b", "authorization:Key a:b"] {
            assert_eq!(parse_authorization(header).unwrap(), "Key a:b");
        }
        parse_authorization("Authorization: ").unwrap_err();
    }
}
