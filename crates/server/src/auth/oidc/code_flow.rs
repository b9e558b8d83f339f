//! Browser login with the OIDC authorization code flow (OpenID Connect Core 1.0, section 3.1) and
//! PKCE (RFC 7636). The code is exchanged for an ID token, and the ID token for a Quorate login
//! token.
//!
//! The console page holds the state of a login, so any node can complete it. Every provider
//! response is validated. To prevent mix-up attacks (RFC 9700, section 4.4), each authorization
//! response must either identify its issuer or arrive at a redirect URI that is specific to that
//! issuer.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use subtle::ConstantTimeEq;
use tokio::time::{Instant, timeout};

use super::authorization_params::{extra_parameters, scope, wants_refresh_token};
use super::discovery::Discovery;
use super::http_client::{self, ProviderError, ProviderRequest, ProviderUrl};
use super::{IssuerClaims, KEY_NOT_FOUND, OidcKeyCache};
use crate::auth::credentials::tokens::{Claims, random_string};
use crate::auth::login::LoggedIn;
use crate::auth::login::limit::LoginAttempt;
use crate::auth::records::{self, Issuer};
use crate::auth::{Auth, AuthUnavailable};
use crate::codec::excerpt::excerpt;
use crate::codec::{base64, form};
use crate::platform::clock;

/// Maximum number of concurrent authorization code exchanges, which unauthenticated clients can
/// trigger.
pub(super) const MAX_CODE_EXCHANGES: usize = 16;
/// Timeout for the requests to the OIDC provider during a login. It is longer than `FETCH_TIMEOUT`,
/// the timeout for fetching the provider's metadata and keys.
pub(super) const PROVIDER_TIMEOUT: Duration = Duration::from_secs(12);
/// Timeout for a UserInfo request that is needed only for the display name.
const DISPLAY_NAME_TIMEOUT: Duration = Duration::from_secs(3);
/// Path of the redirect URI. An issuer-specific redirect URI appends the issuer's name.
const REDIRECT_PATH: &str = "/console/login";
/// Length of a login's random `state`, `nonce` and PKCE verifier. Each character has nearly six
/// bits of entropy.
const RANDOM_CHARS: usize = 43;

/// The authorization URL, and the state that the console keeps during the login.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LoginRedirect {
    /// URL to send the browser to.
    address: String,
    kept: LoginTicket,
}

/// State of a pending login. Keep it private, and send it unchanged to /quorate/v1/login/end.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LoginTicket {
    /// Name of the role mapping.
    issuer: String,
    state: String,
    nonce: String,
    verifier: String,
}

/// The provider's authorization response, together with the ticket that the console kept when it
/// started the login.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AuthorizationResponse {
    kept: LoginTicket,
    code: String,
    state: String,
    /// The issuer URL, from the response's `iss` parameter (RFC 9207). Some providers omit it.
    iss: Option<String>,
}

impl AuthorizationResponse {
    /// Returns the role mapping's name as reported by the console. It is not verified.
    pub(crate) fn issuer(&self) -> &str {
        &self.kept.issuer
    }
}

/// The reason a browser login failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OidcLoginError {
    /// The provider is unreachable or its response is invalid.
    Provider(String),
    /// The login was denied.
    Denied(String),
    Busy,
}

impl From<AuthUnavailable> for OidcLoginError {
    fn from(AuthUnavailable: AuthUnavailable) -> Self {
        Self::Busy
    }
}

/// The parameters of a token request with an authorization code.
struct CodeGrant<'a> {
    code: &'a str,
    redirect_uri: &'a str,
    verifier: &'a str,
}

/// The response of the provider's token endpoint. A token that it omits is an empty string.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct IssuedTokens {
    pub(super) id_token: String,
    pub(super) access_token: String,
    pub(super) refresh_token: String,
}

/// A user whom the provider has authenticated and a role mapping admits.
pub(crate) struct OidcLogin {
    /// The user name in Quorate, built from the role mapping's name, the display name and the
    /// subject.
    pub(super) name: String,
    pub(super) claims: IssuerClaims,
    /// Empty if the provider returned no refresh token.
    pub(super) refresh_token: String,
}

impl Auth {
    /// Returns the names of the role mappings that allow browser login, one per issuer and client
    /// ID.
    pub(crate) fn login_issuers(&self) -> Vec<String> {
        let mut names: BTreeMap<(String, String), String> = BTreeMap::new();
        for (name, it) in self.role_mappings().into_iter().filter(|(_, it)| it.is_for_login) {
            names.entry((it.url, it.audience)).or_insert(name);
        }
        let mut names: Vec<_> = names.into_values().collect();
        names.sort_unstable();
        names
    }

    pub(super) fn role_mappings(&self) -> Vec<(String, Issuer)> {
        self.node.store().with_state(|state| {
            records::issuers(state).map(|(name, issuer, _)| (name.to_owned(), issuer)).collect()
        })
    }

    /// Returns the named role mapping, and all mappings with the same issuer and audience.
    fn login_issuer(&self, name: &str) -> Result<(Issuer, Vec<Issuer>), OidcLoginError> {
        let all = self.role_mappings();
        let found = all.iter().find(|(known, it)| known == name && it.is_for_login);
        let Some((_, issuer)) = found.cloned() else {
            return Err(OidcLoginError::Denied(format!(
                "issuer {name:?} does not exist or does not allow browser login",
                name = excerpt(&name)
            )));
        };
        let same = |it: &Issuer| it.url == issuer.url && it.audience == issuer.audience;
        let same = all.into_iter().map(|(_, it)| it).filter(same).collect();
        Ok((issuer, same))
    }

    /// Returns whether browser login is enabled for more than one provider.
    fn has_several_issuers(&self) -> bool {
        let all = self.role_mappings();
        let mut urls = all.iter().filter(|(_, it)| it.is_for_login).map(|(_, it)| &it.url);
        urls.next().is_some_and(|first| urls.any(|url| url != first))
    }

    /// Returns the redirect URI for the role mapping `name`, below the console's base URL
    /// `console`. The shared URI is used if a mix-up attack is impossible: either this provider
    /// sends `iss` in its responses, or it is the only provider. Otherwise, the URI ends with
    /// `name`.
    fn redirect_uri(&self, console: &str, name: &str, discovery: &Discovery) -> String {
        if discovery.authorization_response_iss_parameter_supported || !self.has_several_issuers() {
            format!("{console}{REDIRECT_PATH}")
        } else {
            format!("{console}{REDIRECT_PATH}/{}", form::encoded(name))
        }
    }

    /// If `path` is an issuer-specific redirect URI, returns the shared redirect URI with the same
    /// query and with `iss` set to that issuer. Returns `None` for any other path. The result is
    /// relative, because a proxy may have removed a prefix from `path`.
    pub(crate) fn shared_redirect_uri(&self, path: &str, query: &str) -> Option<String> {
        let name = path.strip_prefix(REDIRECT_PATH)?.strip_prefix('/')?;
        if name.contains('/') {
            return None;
        }
        let name = form::decode(name.as_bytes()).ok()?;
        let Ok((issuer, _)) = self.login_issuer(&name) else {
            return Some(format!("../login?{query}"));
        };
        let iss_param = format!("iss={}", form::encoded(&issuer.url));
        let others = query.split('&').filter(|pair| !pair.starts_with("iss="));
        let pairs: Vec<&str> = others.chain([&*iss_param]).collect();
        Some(format!("../login?{}", pairs.join("&")))
    }

    /// Starts a login for the console at the base URL `console`.
    ///
    /// # Errors
    /// [`OidcLoginError`].
    pub(crate) async fn begin_login(
        &self,
        name: &str,
        console: &str,
    ) -> Result<LoginRedirect, OidcLoginError> {
        let (issuer, role_mappings) = self.login_issuer(name)?;
        let discovery = self.oidc_keys.discovery(&issuer.url).await?;
        let redirect_uri = self.redirect_uri(console, name, &discovery);
        let endpoint = &discovery.authorization_endpoint;
        ProviderUrl::parse(endpoint).map_err(|reason| {
            OidcLoginError::Provider(format!("{name}: authorization endpoint: {reason}"))
        })?;
        let random = || {
            random_string(RANDOM_CHARS).map_err(|error| OidcLoginError::Provider(error.to_string()))
        };
        let state = random()?;
        let nonce = random()?;
        let verifier = random()?;
        let challenge = base64::encode_url_safe(digest(&SHA256, verifier.as_bytes()).as_ref());
        let mut address = format!("{endpoint}{}", if endpoint.contains('?') { '&' } else { '?' });
        address.push_str(&form(&[
            ("response_type", "code"),
            ("client_id", &issuer.audience),
            ("redirect_uri", &redirect_uri),
            ("scope", &scope(&discovery, &role_mappings)),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]));
        for parameter in extra_parameters(&issuer, &role_mappings) {
            address.push('&');
            address.push_str(&form(&[parameter]));
        }
        let ticket = LoginTicket { issuer: name.to_owned(), state, nonce, verifier };
        Ok(LoginRedirect { address, kept: ticket })
    }

    /// Completes a login for the console at the base URL `console`, and returns the user.
    ///
    /// # Errors
    /// [`OidcLoginError`].
    pub(crate) async fn complete_login(
        &self,
        response: &AuthorizationResponse,
        console: &str,
        from: IpAddr,
    ) -> Result<OidcLogin, OidcLoginError> {
        let AuthorizationResponse { kept: ticket, code, state, iss } = response;
        let denied = |reason: &str| OidcLoginError::Denied(format!("{}: {reason}", ticket.issuer));
        if !bool::from(state.as_bytes().ct_eq(ticket.state.as_bytes())) {
            return Err(denied(
                "the authorization response does not match this login request (state)",
            ));
        }
        let (issuer, role_mappings) = self.login_issuer(&ticket.issuer)?;
        if iss.as_ref().is_some_and(|iss| *iss != issuer.url) {
            return Err(denied("the authorization response is from a different issuer (iss)"));
        }
        // Failed code exchanges share the limit on failed logins. Local user names cannot contain a
        // space, so this key never collides with one.
        let limit_key = format!("issuer {}", ticket.issuer);
        let attempt = LoginAttempt { name: &limit_key, from, hashes: &[] };
        if self.login_limit.is_blocked(attempt) {
            return Err(denied(
                "too many invalid authorization codes from this address; try again later",
            ));
        }
        let discovery = self.oidc_keys.discovery(&issuer.url).await?;
        let sends_iss = discovery.authorization_response_iss_parameter_supported;
        if iss.is_none() && (sends_iss || self.has_several_issuers()) {
            return Err(denied("the authorization response does not identify its issuer (iss)"));
        }
        let redirect_uri = &self.redirect_uri(console, &ticket.issuer, &discovery);
        let timed_out = || {
            OidcLoginError::Provider(format!(
                "{}: no response within {PROVIDER_TIMEOUT:?}",
                ticket.issuer
            ))
        };
        let claims = async {
            let _permit = self
                .oidc_keys
                .exchange_permits
                .acquire()
                .await
                .map_err(|_| OidcLoginError::Busy)?;
            let failed = |reason: ProviderError| {
                OidcLoginError::Provider(format!("{}: {reason}", ticket.issuer))
            };
            let tokens = self
                .oidc_keys
                .exchange_code(
                    &discovery,
                    &issuer,
                    CodeGrant { code, redirect_uri, verifier: &ticket.verifier },
                )
                .await;
            // Count a code only once it is rejected, because every login has a different one.
            if tokens.as_ref().is_err_and(ProviderError::is_invalid_grant)
                && let Some(admitted) = self.login_limit.admit(attempt, code)
            {
                admitted.finish(false);
            }
            let tokens = tokens.map_err(failed)?;
            let read = self.read_id_token(&tokens.id_token, &issuer).await;
            let mut claims =
                read.map_err(|reason| denied(&format!("invalid ID token: {reason}")))?;
            claims.validate_for_login(&issuer.audience, &ticket.nonce).map_err(denied)?;
            let has_mapped_claims = claims.has_mapped_claims(&role_mappings);
            let is_complete = has_mapped_claims && claims.display_name().is_some();
            if !discovery.userinfo_endpoint.is_empty() && !is_complete {
                let max_wait =
                    if has_mapped_claims { DISPLAY_NAME_TIMEOUT } else { PROVIDER_TIMEOUT };
                let user_info = self.oidc_keys.fetch_user_info(&discovery, &tokens.access_token);
                match timeout(max_wait, user_info).await {
                    Ok(Ok(user_info)) => claims.merge_user_info(user_info).map_err(denied)?,
                    // UserInfo was needed only for the display name, so its failure must not fail
                    // the login.
                    _ if has_mapped_claims => {}
                    Ok(Err(reason)) => return Err(failed(reason)),
                    Err(_) => return Err(timed_out()),
                }
            }
            Ok::<_, OidcLoginError>((claims, tokens.refresh_token))
        };
        let (claims, refresh_token) =
            timeout(PROVIDER_TIMEOUT, claims).await.unwrap_or_else(|_| Err(timed_out()))?;
        claims.check_groups(&role_mappings).map_err(denied)?;
        let claims = claims.minimized(&role_mappings, &issuer.audience);
        // Check the role mappings now, so that nothing is stored for a denied user.
        let session = claims.session(&self.node.store().snapshot(), u64::MAX).map_err(denied)?;
        if refresh_token.is_empty() && wants_refresh_token(&role_mappings) {
            tracing::warn!(
                issuer = ticket.issuer,
                user = &*session.user,
                "OIDC provider returned no refresh token; this login stays valid until token_ttl even \
                 if the user is removed at the provider"
            );
        }
        Ok(OidcLogin { name: session.user.into(), claims, refresh_token })
    }

    pub(super) async fn read_id_token(
        &self,
        token: &str,
        issuer: &Issuer,
    ) -> Result<IssuerClaims, &'static str> {
        if !OidcKeyCache::is_provider_token(token) {
            return Err("the token is not signed with RS256 or ES256");
        }
        let read = || self.oidc_keys.verify(token, std::slice::from_ref(issuer), Instant::now());
        match read() {
            Err(KEY_NOT_FOUND) => {}
            read => return read,
        }
        // The signing key is not cached. The provider may have rotated its keys, so fetch them and
        // verify again.
        self.oidc_keys
            .fetch_keys(&issuer.url, PROVIDER_TIMEOUT)
            .await
            .map_err(|AuthUnavailable| KEY_NOT_FOUND)?;
        read()
    }

    /// Issues a login token and returns it with the user name. `login` is the ID of the stored
    /// login record, or `None` if the login will not be revalidated with the provider.
    ///
    /// # Errors
    /// [`OidcLoginError`].
    pub(crate) fn issue_login_token(
        &self,
        oidc_login: &OidcLogin,
        login: Option<&str>,
    ) -> Result<(String, LoggedIn), OidcLoginError> {
        let denied = |reason: &str| OidcLoginError::Denied(reason.to_owned());
        let snapshot = self.snapshot();
        let id_claims = &oidc_login.claims;
        let id_claims =
            login.map_or_else(|| id_claims.clone(), |login| id_claims.with_login(login));
        let session = id_claims.session(&snapshot.state, u64::MAX).map_err(denied)?;
        let ttl = self.token_ttl().as_secs();
        let sub = session.user.to_string();
        let exp = clock::unix_ms() / 1000 + ttl;
        let claims = Claims { sub, exp, cid: id_claims.credential() };
        let key = self.signing_keys(&snapshot.state).into_iter().next();
        let token = key
            .and_then(|key| key.sign(&claims))
            .ok_or_else(|| denied("cannot sign the login token"))?;
        Ok((claims.sub, LoggedIn { token, ttl, is_admin: session.permissions.is_admin() }))
    }
}

fn form(pairs: &[(&str, &str)]) -> String {
    let pair = |(name, value): &(&str, &str)| format!("{name}={}", form::encoded(value));
    pairs.iter().map(pair).collect::<Vec<_>>().join("&")
}

impl OidcKeyCache {
    /// Exchanges an authorization code for tokens.
    async fn exchange_code(
        &self,
        discovery: &Discovery,
        issuer: &Issuer,
        CodeGrant { code, redirect_uri, verifier }: CodeGrant<'_>,
    ) -> Result<IssuedTokens, ProviderError> {
        let params = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", verifier),
        ];
        self.request_tokens(discovery, issuer, params).await
    }

    /// Sends a token request, authenticated with the client secret if one is configured.
    pub(super) async fn request_tokens(
        &self,
        discovery: &Discovery,
        issuer: &Issuer,
        grant: Vec<(&str, &str)>,
    ) -> Result<IssuedTokens, ProviderError> {
        let client = &*issuer.audience;
        let secret = self.files.client_secret(&issuer.url, client);
        let mut params = grant;
        let mut authorization = None;
        let auth_methods = &discovery.token_endpoint_auth_methods_supported;
        match secret.as_deref() {
            None => params.push(("client_id", client)),
            Some(secret)
                if auth_methods.is_empty()
                    || auth_methods.iter().any(|it| it == "client_secret_basic") =>
            {
                let both = format!("{}:{}", form::encoded(client), form::encoded(secret));
                authorization = Some(format!("Basic {}", base64::encode(both.as_bytes())));
            }
            Some(secret) => params.extend([("client_id", client), ("client_secret", secret)]),
        }
        let request = ProviderRequest { authorization, form: Some(form(&params)), accept: None };
        let url = &discovery.token_endpoint;
        let body = ProviderUrl::parse(url)?.send(&self.files.client().await?, request).await?;
        http_client::parse_json(&body).map_err(|error| ProviderError::invalid_response(url, &error))
    }

    /// Fetches the claims of the user with this access token from the UserInfo endpoint.
    pub(super) async fn fetch_user_info(
        &self,
        discovery: &Discovery,
        token: &str,
    ) -> Result<Value, ProviderError> {
        let authorization = Some(format!("Bearer {token}"));
        let request = ProviderRequest { authorization, ..ProviderRequest::default() };
        let url = &discovery.userinfo_endpoint;
        let body = ProviderUrl::parse(url)?.send(&self.files.client().await?, request).await?;
        serde_json::from_slice(&body).map_err(|error| ProviderError::invalid_response(url, &error))
    }
}
