//! An issuer's keys and addresses, found as OpenID Connect Discovery 1.0 §4 says; keys are written as RFC 7517
//! does. All within a time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey};
use rustls::pki_types::CertificateDer;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;

use super::place::{self, IssuerRequest, WebAddress};

/// For both answers together.
const PATIENCE: Duration = Duration::from_secs(10);
const MOST_KEYS: usize = 100;

/// A public key, and the one algorithm that it is for.
#[derive(Debug)]
pub(super) struct PublicKey {
    pub(super) algorithm: Algorithm,
    pub(super) key: DecodingKey,
}

/// By their ids.
pub(super) type Keys = HashMap<String, Arc<PublicKey>>;

/// What an issuer says of itself. Those of jobs have nowhere to log in.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default)]
pub(super) struct Discovery {
    issuer: String,
    jwks_uri: String,
    /// Where browsers go.
    pub(super) authorization_endpoint: String,
    /// Where a code is changed for tokens.
    pub(super) token_endpoint: String,
    /// Where more is said of a user than in a token; empty: nowhere.
    pub(super) userinfo_endpoint: String,
    pub(super) scopes_supported: Vec<String>,
    /// How it wants to be shown a client's secret; none: as the standard has it.
    pub(super) token_endpoint_auth_methods_supported: Vec<String>,
    /// Whether each of its answers to browsers says of whom it is (RFC 9207 §3).
    pub(super) authorization_response_iss_parameter_supported: bool,
}

impl Discovery {
    /// Whether all that it names is reached over TLS, as the issuer is; one on this machine need not be.
    pub(super) fn is_as_safe_as(&self, issuer: &str) -> bool {
        let is_secure = |url: &str| WebAddress::parse(url).is_ok_and(|place| place.is_secure());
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

/// Fetches the keys of an issuer, and what it says of itself.
///
/// # Errors
/// What is wrong, for an operator.
pub(super) async fn all(
    issuer: &str,
    authorities: &[CertificateDer<'static>],
) -> Result<(Keys, Discovery), String> {
    let get =
        async |url: &str| WebAddress::parse(url)?.ask(IssuerRequest::default(), authorities).await;
    let both = async {
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let about: Discovery =
            place::read(&get(&url).await?).map_err(|error| format!("{url}: {error}"))?;
        if about.issuer != issuer {
            return Err(format!("{url} is of the issuer {:?}", about.issuer));
        }
        if !about.is_as_safe_as(issuer) {
            return Err(format!("{url} names addresses without TLS"));
        }
        let read = get(&about.jwks_uri).await?;
        let keys = read_keys(&read).map_err(|error| format!("{}: {error}", about.jwks_uri))?;
        Ok((keys, about))
    };
    timeout(PATIENCE, both).await.unwrap_or_else(|_| Err(format!("no answer within {PATIENCE:?}")))
}

/// Those that sign by an algorithm that is taken.
pub(super) fn read_keys(text: &[u8]) -> Result<Keys, String> {
    let KeySet { keys } = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    if keys.len() > MOST_KEYS {
        return Err(format!("more than {MOST_KEYS} keys"));
    }
    // One of a kind that is not known here does not spoil the others.
    let keys = keys.into_iter().filter_map(|key| serde_json::from_value::<Jwk>(key).ok());
    let keys: Keys = keys.filter_map(usable).collect();
    if keys.is_empty() { Err("no key for RS256 or ES256".to_owned()) } else { Ok(keys) }
}

fn usable(key: Jwk) -> Option<(String, Arc<PublicKey>)> {
    let algorithm = if matches!(key.algorithm, AlgorithmParameters::RSA(_)) {
        Algorithm::RS256
    } else if let AlgorithmParameters::EllipticCurve(of) = &key.algorithm
        && of.curve == EllipticCurve::P256
    {
        Algorithm::ES256
    } else {
        return None;
    };
    let common = &key.common;
    let is_for_it = common.key_algorithm.is_none_or(|it| it == algorithm.into())
        && common.public_key_use.as_ref().is_none_or(|it| *it == PublicKeyUse::Signature);
    let read = DecodingKey::from_jwk(&key).ok().filter(|_| is_for_it)?;
    Some((key.common.key_id?, Arc::new(PublicKey { algorithm, key: read })))
}
