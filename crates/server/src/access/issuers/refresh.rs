//! Revalidation of OIDC logins with the refresh token (OpenID Connect Core 1.0 §12). A user who is
//! deleted, logs out or leaves a group at the provider loses access to Quorate too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::timeout;

use super::IssuerClaims;
use super::browser::{IssuedTokens, IssuerLogin, NoLogin, PATIENCE};
use super::fetch::Discovery;
use super::groups::GROUP_OVERAGE;
use super::place::ProviderError;
use crate::access::records::{Issuer, Login, RefreshToken};
use crate::access::tokens::random_id;
use crate::access::{Access, seal};

/// Number of consecutive timeouts after which a provider is skipped.
const MOST_SILENCES: usize = 3;

/// The result of revalidating a login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Later {
    /// The login is still valid. Contains the new refresh token if the provider rotated it.
    Same(Option<RefreshToken>),
    /// The login is revoked, for the given reason.
    Over(String),
    /// The check failed for the given reason. The login stays valid.
    Silent(String),
}

/// Consecutive timeouts by issuer URL. An unresponsive provider is skipped for the rest of the
/// round, so that it does not delay the users of other providers.
#[derive(Debug, Default)]
pub(crate) struct Silences(Mutex<BTreeMap<String, usize>>);

impl Silences {
    fn note(&self, issuer: &str, is_silent: bool) {
        let mut all = self.0.lock();
        if is_silent {
            *all.entry(issuer.to_owned()).or_default() += 1;
        } else {
            all.remove(issuer);
        }
    }

    fn are_enough(&self, issuer: &str) -> bool {
        self.0.lock().get(issuer).is_some_and(|count| *count >= MOST_SILENCES)
    }
}

impl IssuerLogin {
    /// Returns the user's stable ID.
    pub(crate) fn person(&self) -> String {
        self.said.person()
    }
}

impl Access {
    /// Builds the records for a new login, reusing the ID of the user's previous one. Returns
    /// `None` if the login cannot be revalidated.
    pub(crate) fn login_of(
        &self,
        arrived: &IssuerLogin,
        before: Option<Login>,
    ) -> Option<(Login, RefreshToken)> {
        let IssuerLogin { name, said, refresh_token } = arrived;
        let secret = self.settings.secrets.first().filter(|_| !refresh_token.is_empty())?;
        let sealed = seal::seal(secret, &said.person(), refresh_token)?;
        let id = before.map_or_else(random_id, |before| Ok(before.id)).ok()?;
        let login = Login { id, name: name.clone(), said: said.credential() };
        Some((login, RefreshToken { sealed }))
    }

    /// Returns the interval between revalidations.
    pub(crate) const fn issuer_ask_every(&self) -> Duration {
        self.settings.issuer_ask_every
    }

    /// Revalidates a login, unless its provider has timed out repeatedly.
    pub(crate) async fn ask_again(
        &self,
        login: &Login,
        kept: &RefreshToken,
        silences: &Silences,
    ) -> Later {
        let silent = |why: &str| Later::Silent(why.to_owned());
        let Some(said) = IssuerClaims::of_credential(&login.said) else {
            return silent("the stored login record is malformed");
        };
        let same = |it: &Issuer| it.url == said.text("iss") && it.audience == said.text("aud");
        let Some((_, issuer)) = self.entries().into_iter().find(|(_, it)| same(it)) else {
            // Without a role mapping the login grants nothing anyway.
            return Later::Same(None);
        };
        if silences.are_enough(&issuer.url) {
            return silent("skipped after repeated timeouts of the OIDC provider");
        }
        let (person, secrets) = (said.person(), &self.settings.secrets);
        let Some(refresh_token) = seal::open(secrets, &person, &kept.sealed) else {
            return silent("cannot decrypt the refresh token with the configured cluster secrets");
        };
        let Ok(asked) = timeout(PATIENCE, self.renew(&issuer, &refresh_token)).await else {
            silences.note(&issuer.url, true);
            return silent("the token refresh request timed out");
        };
        let (about, tokens) = match asked {
            Ok(renewed) => renewed,
            Err(error) if error.is_invalid_grant() => return Later::Over(error.to_string()),
            Err(error) => return Later::Silent(error.to_string()),
        };
        let still =
            timeout(PATIENCE, self.revocation_reason(&about, &issuer, &said, &tokens)).await;
        silences.note(&issuer.url, still.is_err());
        match still.unwrap_or(Err(ProviderError::Timeout(PATIENCE))) {
            Ok(Some(reason)) => return Later::Over(reason.to_owned()),
            Ok(None) => {}
            // The refresh succeeded, so continue: a rotated refresh token must not be lost.
            Err(why) => {
                tracing::debug!(error = %why, "cannot fetch the user's current OIDC claims")
            }
        }
        let next = Some(&tokens.refresh_token);
        let next = next.filter(|next| !next.is_empty() && **next != refresh_token);
        let sealed = next.zip(secrets.first()).and_then(|(it, by)| seal::seal(by, &person, it));
        Later::Same(sealed.map(|sealed| RefreshToken { sealed }))
    }

    async fn renew(
        &self,
        issuer: &Issuer,
        refresh_token: &str,
    ) -> Result<(Arc<Discovery>, IssuedTokens), ProviderError> {
        let about = self.issuers.about(&issuer.url).await.map_err(|why| match why {
            NoLogin::Issuer(why) | NoLogin::Refused(why) => ProviderError::Unavailable(why),
            NoLogin::Busy => ProviderError::Unavailable("discovery is rate limited".to_owned()),
        })?;
        let sent = vec![("grant_type", "refresh_token"), ("refresh_token", refresh_token)];
        let tokens = self.issuers.tokens(&about, issuer, sent).await?;
        Ok((about, tokens))
    }

    /// Compares a user's current claims with those from the login. Returns the reason to end the login,
    /// if there is one.
    async fn revocation_reason(
        &self,
        about: &Discovery,
        issuer: &Issuer,
        said: &IssuerClaims,
        tokens: &IssuedTokens,
    ) -> Result<Option<&'static str>, ProviderError> {
        const CHANGED: &str = "the user's claims have changed since the login";
        // Some providers return no ID token on refresh.
        let mut now = if tokens.id_token.is_empty() {
            IssuerClaims(json!({"sub": said.subject()}))
        } else {
            self.read_id_token(&tokens.id_token, issuer)
                .await
                .map_err(ProviderError::InvalidToken)?
        };
        if now.subject() != said.subject() {
            return Ok(Some(CHANGED));
        }
        if !said.is_answered_by(&now) {
            if !about.userinfo_endpoint.is_empty() {
                let more = self.issuers.ask_about(about, &tokens.access_token).await?;
                now.learn(more).map_err(ProviderError::InvalidToken)?;
            } else if tokens.id_token.is_empty() {
                return Ok(None);
            }
        }
        let reason = if now.has_group_overage() { GROUP_OVERAGE } else { CHANGED };
        Ok((!said.still_holds(&now)).then_some(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_that_is_silent_again_and_again_is_left_alone() {
        let silences = Silences::default();
        let after = |issuer, is_silent| {
            silences.note(issuer, is_silent);
            ["a", "b"].map(|issuer| silences.are_enough(issuer))
        };
        for (issuer, is_silent, want) in [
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
            assert_eq!(after(issuer, is_silent), want, "{issuer} {is_silent}");
        }
    }
}
