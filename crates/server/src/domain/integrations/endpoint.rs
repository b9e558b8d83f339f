//! Named endpoints: the only URLs that gates and webhooks can call.

use hyper::header::HeaderValue;
use quorate_core::model::kv::KvOp;
use quorate_core::store::State;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Integrations;
use super::error::{IntegrationError, OutboundError};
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
    pub(super) authorization: Option<String>,
}

impl IntegrationRecord for OutboundEndpoint {
    const KIND: &'static str = "endpoint";
    const LIMIT: usize = 50;
}

impl OutboundEndpoint {
    /// Returns the encryption context. It includes the URL, so the header is never sent to another.
    pub(super) fn secret_context(&self, name: &str) -> String {
        format!("endpoint\u{2}{name}\u{2}{}", self.url)
    }
}

/// The body of `PUT /quorate/v1/endpoints/{name}`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct EndpointRequest {
    pub(crate) url: String,
    pub(crate) namespaces: String,
    pub(crate) authorization: Option<String>,
    /// Whether to keep the stored `Authorization` header instead of replacing or removing it.
    #[serde(default)]
    pub(crate) keep_authorization: bool,
}

/// An endpoint without its secret.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct EndpointSummary {
    pub(crate) name: String,
    pub(crate) url: String,
    pub(crate) namespaces: String,
    pub(crate) has_authorization: bool,
    /// Whether the header was encrypted with a cluster secret that this node does not have.
    pub(crate) is_secret_unreadable: bool,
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

fn check_authorization(header: &str) -> Result<(), IntegrationError> {
    let is_valid = !header.trim().is_empty()
        && header.len() <= MAX_AUTHORIZATION_BYTES
        && HeaderValue::from_str(header).is_ok();
    let reason = "expected one line of 1 to 8192 bytes, such as \"Bearer TOKEN\"";
    if is_valid {
        Ok(())
    } else {
        Err(IntegrationError::Invalid { field: "authorization", reason })
    }
}

impl Integrations {
    fn summarize_endpoint(&self, name: &str, endpoint: &OutboundEndpoint) -> EndpointSummary {
        let context = endpoint.secret_context(name);
        let authorization = endpoint.authorization.as_deref();
        EndpointSummary {
            name: name.to_owned(),
            url: endpoint.url.clone(),
            namespaces: endpoint.namespaces.clone(),
            has_authorization: authorization.is_some(),
            is_secret_unreadable: authorization
                .is_some_and(|it| self.cipher.decrypt(&context, it).is_none()),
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
        request.authorization.as_deref().map(check_authorization).transpose()?;
        let decide = |state: &State| -> Result<_, IntegrationError> {
            let namespaces = request.namespaces.clone();
            let mut endpoint =
                OutboundEndpoint { url: url.clone(), namespaces, authorization: None };
            if request.keep_authorization {
                let stored = records::require::<OutboundEndpoint>(state, name)?.record;
                if stored.url != url || request.authorization.is_some() {
                    let reason = "it requires an unchanged url and no authorization field";
                    return Err(IntegrationError::Invalid { field: "keepAuthorization", reason });
                }
                endpoint.authorization = stored.authorization;
            } else if let Some(header) = &request.authorization {
                endpoint.authorization =
                    Some(self.encrypt(&endpoint.secret_context(name), header)?);
            }
            Ok((records::upsert(state, name, &endpoint)?, self.summarize_endpoint(name, &endpoint)))
        };
        self.administer(deadline, decide).await
    }

    /// Returns the writes that encrypt the authorization headers with the primary cluster secret.
    pub(super) fn reencrypt_endpoints(&self, state: &State) -> Vec<KvOp> {
        let refresh = |mut it: NamedRecord<OutboundEndpoint>| {
            let context = it.record.secret_context(&it.name);
            let is_changed = self.cipher.refresh(&context, it.record.authorization.as_mut()?);
            is_changed.then(|| it.write())
        };
        records::list::<OutboundEndpoint>(state).into_iter().filter_map(refresh).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
