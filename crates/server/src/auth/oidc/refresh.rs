//! Revalidation of OIDC logins with the refresh token (OpenID Connect Core 1.0, section 12). A user
//! who is deleted, logs out or leaves a group at the provider loses access to Quorate too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::timeout;

use super::IssuerClaims;
use super::code_flow::{IssuedTokens, OidcLogin, OidcLoginError, PROVIDER_TIMEOUT};
use super::discovery::Discovery;
use super::group_claim_diagnosis::GROUP_OVERAGE;
use super::http_client::ProviderError;
use crate::auth::Auth;
use crate::auth::credentials::tokens::random_id;
use crate::auth::records::encryption;
use crate::auth::records::{Issuer, Login, RefreshToken};

/// Number of consecutive timeouts after which a provider's logins are skipped for the rest of a
/// revalidation round.
const MAX_CONSECUTIVE_TIMEOUTS: usize = 3;

/// The result of revalidating a login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RefreshOutcome {
    /// The login is still valid. Contains the new refresh token if the provider rotated it.
    Valid(Option<RefreshToken>),
    /// The login is revoked, for the given reason.
    Revoked(String),
    /// The check failed for the given reason. The login stays valid.
    Failed(String),
}

/// The number of consecutive timeouts by issuer URL, in one round of revalidating all logins. An
/// unresponsive provider is skipped for the rest of the round, so that it does not delay the users
/// of other providers.
#[derive(Debug, Default)]
pub(crate) struct RefreshFailures(Mutex<BTreeMap<String, usize>>);

impl RefreshFailures {
    fn record(&self, issuer: &str, timed_out: bool) {
        let mut all = self.0.lock();
        if timed_out {
            *all.entry(issuer.to_owned()).or_default() += 1;
        } else {
            all.remove(issuer);
        }
    }

    fn should_skip(&self, issuer: &str) -> bool {
        self.0.lock().get(issuer).is_some_and(|count| *count >= MAX_CONSECUTIVE_TIMEOUTS)
    }
}

impl OidcLogin {
    /// Returns the user's stable ID.
    pub(crate) fn user_id(&self) -> String {
        self.claims.user_id()
    }
}

impl Auth {
    /// Builds the records to store for a new login. If the user has a previous login, `before`, its
    /// ID is reused, so that the tokens that carry the ID stay valid. Returns `None` if the login
    /// cannot be revalidated, for example because there is no refresh token.
    pub(crate) fn login_records(
        &self,
        oidc_login: &OidcLogin,
        before: Option<Login>,
    ) -> Option<(Login, RefreshToken)> {
        let OidcLogin { name, claims, refresh_token } = oidc_login;
        let secret = self.settings.secrets.first().filter(|_| !refresh_token.is_empty())?;
        let encrypted = encryption::encrypt(secret, &claims.user_id(), refresh_token)?;
        let id = before.map_or_else(random_id, |before| Ok(before.id)).ok()?;
        let login = Login { id, name: name.clone(), said: claims.credential() };
        Some((login, RefreshToken { sealed: encrypted }))
    }

    /// Returns the interval between revalidations.
    pub(crate) const fn oidc_revalidation_interval(&self) -> Duration {
        self.settings.oidc_revalidation_interval
    }

    /// Revalidates a login, unless its provider has timed out repeatedly.
    pub(crate) async fn revalidate(
        &self,
        login: &Login,
        stored: &RefreshToken,
        failures: &RefreshFailures,
    ) -> RefreshOutcome {
        let failed = |cause: &str| RefreshOutcome::Failed(cause.to_owned());
        let Some(claims) = IssuerClaims::from_credential(&login.said) else {
            return failed("the stored login record is malformed");
        };
        let same = |it: &Issuer| {
            it.url == claims.string_claim("iss") && it.audience == claims.string_claim("aud")
        };
        let Some((_, issuer)) = self.role_mappings().into_iter().find(|(_, it)| same(it)) else {
            // Without a role mapping the login grants nothing, so there is no need to revoke it.
            return RefreshOutcome::Valid(None);
        };
        if failures.should_skip(&issuer.url) {
            return failed("skipped after repeated timeouts of the OIDC provider");
        }
        let user_id = claims.user_id();
        let secrets = &self.settings.secrets;
        let Some(refresh_token) = encryption::decrypt(secrets, &user_id, &stored.sealed) else {
            return failed("cannot decrypt the refresh token with the configured cluster secrets");
        };
        let Ok(refreshed) =
            timeout(PROVIDER_TIMEOUT, self.refresh_tokens(&issuer, &refresh_token)).await
        else {
            failures.record(&issuer.url, true);
            return failed("the token refresh request timed out");
        };
        let (discovery, tokens) = match refreshed {
            Ok(renewed) => renewed,
            Err(error) if error.is_invalid_grant() => {
                return RefreshOutcome::Revoked(error.to_string());
            }
            Err(error) => return RefreshOutcome::Failed(error.to_string()),
        };
        let check = timeout(
            PROVIDER_TIMEOUT,
            self.revocation_reason(&discovery, &issuer, &claims, &tokens),
        )
        .await;
        failures.record(&issuer.url, check.is_err());
        match check.unwrap_or(Err(ProviderError::Timeout(PROVIDER_TIMEOUT))) {
            Ok(Some(reason)) => return RefreshOutcome::Revoked(reason.to_owned()),
            Ok(None) => {}
            // The claims could not be checked, but the token refresh succeeded. Continue, because
            // the provider may have rotated the refresh token, and the new one must be stored.
            Err(cause) => {
                tracing::debug!(error = %cause, "cannot fetch the user's current OIDC claims")
            }
        }
        let next = Some(&tokens.refresh_token);
        let next = next.filter(|next| !next.is_empty() && **next != refresh_token);
        let encrypted =
            next.zip(secrets.first()).and_then(|(it, by)| encryption::encrypt(by, &user_id, it));
        RefreshOutcome::Valid(encrypted.map(|encrypted| RefreshToken { sealed: encrypted }))
    }

    async fn refresh_tokens(
        &self,
        issuer: &Issuer,
        refresh_token: &str,
    ) -> Result<(Arc<Discovery>, IssuedTokens), ProviderError> {
        let discovery =
            self.oidc_keys.discovery(&issuer.url).await.map_err(|reason| match reason {
                OidcLoginError::Provider(reason) | OidcLoginError::Denied(reason) => {
                    ProviderError::Unavailable(reason)
                }
                OidcLoginError::Busy => {
                    ProviderError::Unavailable("discovery is rate limited".to_owned())
                }
            })?;
        let params = vec![("grant_type", "refresh_token"), ("refresh_token", refresh_token)];
        let tokens = self.oidc_keys.request_tokens(&discovery, issuer, params).await?;
        Ok((discovery, tokens))
    }

    /// Compares a user's current claims with those from the login. Returns the reason to end the login,
    /// if there is one.
    async fn revocation_reason(
        &self,
        discovery: &Discovery,
        issuer: &Issuer,
        claims: &IssuerClaims,
        tokens: &IssuedTokens,
    ) -> Result<Option<&'static str>, ProviderError> {
        const CHANGED: &str = "the user's claims have changed since the login";
        // Some providers return no ID token on refresh. Start with only the subject, and get the
        // other claims from the UserInfo endpoint below.
        let mut current = if tokens.id_token.is_empty() {
            IssuerClaims(json!({"sub": claims.subject()}))
        } else {
            self.read_id_token(&tokens.id_token, issuer)
                .await
                .map_err(ProviderError::InvalidToken)?
        };
        if current.subject() != claims.subject() {
            return Ok(Some(CHANGED));
        }
        if !claims.has_claims_in(&current) {
            if !discovery.userinfo_endpoint.is_empty() {
                let user_info =
                    self.oidc_keys.fetch_user_info(discovery, &tokens.access_token).await?;
                current.merge_user_info(user_info).map_err(ProviderError::InvalidToken)?;
            } else if tokens.id_token.is_empty() {
                return Ok(None);
            }
        }
        let reason = if current.has_group_overage() { GROUP_OVERAGE } else { CHANGED };
        Ok((!claims.has_values_in(&current)).then_some(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn provider_is_skipped_after_repeated_timeouts() {
        let failures = RefreshFailures::default();
        let after = |issuer, timed_out| {
            failures.record(issuer, timed_out);
            ["a", "b"].map(|issuer| failures.should_skip(issuer))
        };
        for (issuer, timed_out, expected) in [
            ("a", true, [false, false]),
            ("a", true, [false, false]),
            ("b", true, [false, false]),
            // A response resets the count, so occasional timeouts are tolerated.
            ("a", false, [false, false]),
            ("a", true, [false, false]),
            ("a", true, [false, false]),
            ("a", true, [true, false]),
            ("b", true, [true, false]),
            ("a", false, [false, false]),
        ] {
            assert_eq!(after(issuer, timed_out), expected, "{issuer} {timed_out}");
        }
    }
}
