//! Fetches an OIDC provider's metadata (OpenID Connect Discovery 1.0, section 4) and signing keys
//! (RFC 7517).

use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;

use super::ca_and_secret_files::IssuerFiles;
use super::http_client::{self, ACCEPT_JWKS, ProviderError, ProviderRequest, ProviderUrl};

const MAX_KEYS: usize = 100;

/// A public key and the one algorithm that it may be used with.
#[derive(Debug)]
pub(super) struct PublicKey {
    /// The key ID: the optional `kid` field of a JSON Web Key (RFC 7517, section 4.5).
    pub(super) id: Option<String>,
    pub(super) algorithm: Algorithm,
    pub(super) key: DecodingKey,
}

pub(super) type Keys = Vec<Arc<PublicKey>>;

/// The reason a JWK Set is unusable.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeySetError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("the key set has more than {MAX_KEYS} keys")]
    TooManyKeys,
    #[error("the key set has no RS256 or ES256 signing key")]
    NoUsableKey,
}

/// An OIDC provider's discovery document. Missing fields are empty: a provider that only issues
/// tokens to workloads, such as CI jobs, has no login endpoints.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default)]
pub(super) struct Discovery {
    issuer: String,
    jwks_uri: String,
    pub(super) authorization_endpoint: String,
    pub(super) token_endpoint: String,
    /// Empty if the provider has no UserInfo endpoint.
    pub(super) userinfo_endpoint: String,
    pub(super) scopes_supported: Vec<String>,
    /// The ways in which the token endpoint accepts a client secret. If empty, the default
    /// `client_secret_basic` applies.
    pub(super) token_endpoint_auth_methods_supported: Vec<String>,
    /// Whether every authorization response includes the `iss` parameter (RFC 9207, section 3).
    pub(super) authorization_response_iss_parameter_supported: bool,
}

impl Discovery {
    /// Returns whether every endpoint uses TLS. Always true if `issuer` itself is a plain HTTP URL,
    /// which is allowed only on loopback.
    pub(super) fn uses_tls_if_required(&self, issuer: &str) -> bool {
        let is_secure =
            |url: &str| ProviderUrl::parse(url).is_ok_and(|address| address.is_secure());
        let named = [
            &self.jwks_uri,
            &self.authorization_endpoint,
            &self.token_endpoint,
            &self.userinfo_endpoint,
        ];
        !is_secure(issuer) || named.into_iter().all(|url| url.is_empty() || is_secure(url))
    }
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

/// Fetches the signing keys and the metadata of `issuer`. `limit` is the timeout for both requests
/// together.
pub(super) async fn fetch_keys_and_metadata(
    issuer: &str,
    files: &IssuerFiles,
    limit: Duration,
) -> Result<(Keys, Discovery), ProviderError> {
    let both = async {
        let client = files.client().await?;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let body = ProviderUrl::parse(&url)?.send(&client, ProviderRequest::default()).await?;
        let discovery: Discovery = http_client::parse_json(&body)
            .map_err(|error| ProviderError::invalid_response(&url, &error))?;
        if discovery.issuer.is_empty() {
            return Err(ProviderError::invalid_response(&url, &"the issuer field is missing"));
        }
        if discovery.issuer != issuer {
            let configured = issuer.to_owned();
            return Err(ProviderError::IssuerMismatch { configured, declared: discovery.issuer });
        }
        if !discovery.uses_tls_if_required(issuer) {
            return Err(ProviderError::invalid_response(&url, &"an endpoint does not use TLS"));
        }
        let request = ProviderRequest { accept: Some(ACCEPT_JWKS), ..ProviderRequest::default() };
        let body = ProviderUrl::parse(&discovery.jwks_uri)?.send(&client, request).await?;
        let keys = read_keys(&body)
            .map_err(|error| ProviderError::invalid_response(&discovery.jwks_uri, &error))?;
        Ok((keys, discovery))
    };
    timeout(limit, both).await.unwrap_or(Err(ProviderError::Timeout(limit)))
}

/// Parses a JWK Set and returns its RS256 and ES256 signing keys.
pub(super) fn read_keys(text: &[u8]) -> Result<Keys, KeySetError> {
    let KeySet { keys } = serde_json::from_slice(text)?;
    if keys.len() > MAX_KEYS {
        return Err(KeySetError::TooManyKeys);
    }
    // Ignore keys of an unsupported type, as RFC 7517, section 5, recommends.
    let keys = keys.into_iter().filter_map(|key| serde_json::from_value::<Jwk>(key).ok());
    let keys: Keys = keys.filter_map(signing_key).collect();
    if keys.is_empty() { Err(KeySetError::NoUsableKey) } else { Ok(keys) }
}

fn signing_key(key: Jwk) -> Option<Arc<PublicKey>> {
    let algorithm = if matches!(key.algorithm, AlgorithmParameters::RSA(_)) {
        Algorithm::RS256
    } else if let AlgorithmParameters::EllipticCurve(params) = &key.algorithm
        && params.curve == EllipticCurve::P256
    {
        Algorithm::ES256
    } else {
        return None;
    };
    let common = &key.common;
    let is_signing_key = common.key_algorithm.is_none_or(|it| it == algorithm.into())
        && common.public_key_use.as_ref().is_none_or(|it| *it == PublicKeyUse::Signature);
    let read = DecodingKey::from_jwk(&key).ok().filter(|_| is_signing_key)?;
    Some(Arc::new(PublicKey { id: key.common.key_id, algorithm, key: read }))
}
