//! Browser login with the OIDC authorization code flow (OpenID Connect Core 1.0 §3.1) and PKCE (RFC
//! 7636). The code is exchanged for an ID token, and the ID token for a Quorate login token.
//!
//! The console page holds the state of a login, so any node can complete it. Every provider
//! response is validated. To prevent mix-up attacks (RFC 9700 §4.4), each authorization response
//! must either identify its issuer or arrive at a redirect URI that is specific to that issuer.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use subtle::ConstantTimeEq;
use tokio::time::{Instant, timeout};

use super::fetch::Discovery;
use super::parameters::{extra_parameters, scope, wants_refresh_token};
use super::place::{self, IssuerRequest, ProviderError, WebAddress};
use super::{IssuerClaims, Issuers, NO_KEY};
use crate::access::login::LoggedIn;
use crate::access::records::{self, Issuer};
use crate::access::tokens::{Claims, random_text};
use crate::access::{Access, Busy};
use crate::clock;
use crate::text::{base64, pairs};

/// Maximum number of concurrent code exchanges, which unauthenticated clients can trigger.
pub(super) const MOST_CHANGED: usize = 16;
/// Timeout for the provider's part of a login. It exceeds the timeout for discovery.
pub(super) const PATIENCE: Duration = Duration::from_secs(12);
/// Timeout for a UserInfo request that is needed only for the display name.
const PATIENCE_FOR_NAME: Duration = Duration::from_secs(3);
/// Path of the redirect URI. An issuer-specific redirect URI appends the issuer's name.
const RETURN: &str = "/console/login";
/// Length of the random values. Each character has nearly six bits of entropy.
const LETTERS: usize = 43;

/// The authorization URL, and the state that the console keeps during the login.
#[derive(Debug, Serialize)]
pub(crate) struct LoginRedirect {
    address: String,
    kept: LoginTicket,
}

/// The state that ties an authorization response to the browser that started the login.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LoginTicket {
    /// Name of the role mapping.
    issuer: String,
    state: String,
    nonce: String,
    verifier: String,
}

/// The provider's authorization response, with the ticket of its login.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Returned {
    kept: LoginTicket,
    code: String,
    state: String,
    /// The issuer identifier (RFC 9207). Some providers omit it.
    iss: Option<String>,
}

impl Returned {
    /// Returns the role mapping's name as reported by the console. It is not verified.
    pub(crate) fn issuer(&self) -> &str {
        &self.kept.issuer
    }
}

/// The reason a browser login failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NoLogin {
    /// The provider is unreachable or its response is invalid.
    Issuer(String),
    /// The login was denied.
    Refused(String),
    Busy,
}

impl From<Busy> for NoLogin {
    fn from(Busy: Busy) -> Self {
        Self::Busy
    }
}

/// A token endpoint response. A missing token is empty.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct IssuedTokens {
    pub(super) id_token: String,
    pub(super) access_token: String,
    pub(super) refresh_token: String,
}

/// A user whom the provider has authenticated and a role mapping admits.
pub(crate) struct IssuerLogin {
    /// The user name shown in lists.
    pub(super) name: String,
    pub(super) said: IssuerClaims,
    /// Empty if the provider returned no refresh token.
    pub(super) refresh_token: String,
}

impl Access {
    /// Returns the names of the role mappings that allow browser login, one per issuer and client
    /// ID.
    pub(crate) fn login_issuers(&self) -> Vec<String> {
        let mut names: BTreeMap<(String, String), String> = BTreeMap::new();
        for (name, it) in self.entries().into_iter().filter(|(_, it)| it.is_for_login) {
            names.entry((it.url, it.audience)).or_insert(name);
        }
        let mut names: Vec<_> = names.into_values().collect();
        names.sort_unstable();
        names
    }

    pub(super) fn entries(&self) -> Vec<(String, Issuer)> {
        self.node.store().look(|state| {
            records::issuers(state).map(|(name, issuer, _)| (name.to_owned(), issuer)).collect()
        })
    }

    /// Returns the named role mapping, and all mappings with the same issuer and audience.
    fn login_issuer(&self, name: &str) -> Result<(Issuer, Vec<Issuer>), NoLogin> {
        let all = self.entries();
        let found = all.iter().find(|(known, it)| known == name && it.is_for_login);
        let Some((_, issuer)) = found.cloned() else {
            return Err(NoLogin::Refused(format!(
                "issuer {name:?} does not exist or does not allow browser login"
            )));
        };
        let same = |it: &Issuer| it.url == issuer.url && it.audience == issuer.audience;
        let same = all.into_iter().map(|(_, it)| it).filter(same).collect();
        Ok((issuer, same))
    }

    /// Returns whether browser login is enabled for more than one provider.
    fn has_several_issuers(&self) -> bool {
        let all = self.entries();
        let mut urls = all.iter().filter(|(_, it)| it.is_for_login).map(|(_, it)| &it.url);
        urls.next().is_some_and(|first| urls.any(|url| url != first))
    }

    /// Returns the redirect URI: the shared one if a mix-up is impossible, otherwise an
    /// issuer-specific one.
    fn return_address(&self, console: &str, name: &str, about: &Discovery) -> String {
        if about.authorization_response_iss_parameter_supported || !self.has_several_issuers() {
            format!("{console}{RETURN}")
        } else {
            format!("{console}{RETURN}/{}", pairs::encoded(name))
        }
    }

    /// Maps a request to an issuer-specific redirect URI to the shared one, with `iss` set to that
    /// issuer. Returns `None` for any other path.
    pub(crate) fn next_address(&self, path: &str, query: &str) -> Option<String> {
        let name = path.strip_prefix(RETURN)?.strip_prefix('/')?;
        let name = pairs::decode(name.as_bytes()).ok()?;
        let Ok((issuer, _)) = self.login_issuer(&name) else {
            return Some(format!("{RETURN}?{query}"));
        };
        let said = format!("iss={}", pairs::encoded(&issuer.url));
        let others = query.split('&').filter(|pair| !pair.starts_with("iss="));
        let pairs: Vec<&str> = others.chain([&*said]).collect();
        Some(format!("{RETURN}?{}", pairs.join("&")))
    }

    /// Starts a login for the console at the base URL `console`.
    ///
    /// # Errors
    /// [`NoLogin`].
    pub(crate) async fn begin_login(
        &self,
        name: &str,
        console: &str,
    ) -> Result<LoginRedirect, NoLogin> {
        let (issuer, entries) = self.login_issuer(name)?;
        let about = self.issuers.about(&issuer.url).await?;
        let page = self.return_address(console, name, &about);
        let endpoint = &about.authorization_endpoint;
        WebAddress::parse(endpoint)
            .map_err(|why| NoLogin::Issuer(format!("{name}: authorization endpoint: {why}")))?;
        let random = || random_text(LETTERS).map_err(NoLogin::Issuer);
        let (state, nonce, verifier) = (random()?, random()?, random()?);
        let challenge = base64::url_encoded(digest(&SHA256, verifier.as_bytes()).as_ref());
        let mut address = format!("{endpoint}{}", if endpoint.contains('?') { '&' } else { '?' });
        address.push_str(&form(&[
            ("response_type", "code"),
            ("client_id", &issuer.audience),
            ("redirect_uri", &page),
            ("scope", &scope(&about, &entries)),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]));
        for parameter in extra_parameters(&issuer, &entries) {
            address.push('&');
            address.push_str(&form(&[parameter]));
        }
        let kept = LoginTicket { issuer: name.to_owned(), state, nonce, verifier };
        Ok(LoginRedirect { address, kept })
    }

    /// Completes a login for the console at the base URL `console`, and returns the user.
    ///
    /// # Errors
    /// [`NoLogin`].
    pub(crate) async fn end_login(
        &self,
        returned: &Returned,
        console: &str,
        from: IpAddr,
    ) -> Result<IssuerLogin, NoLogin> {
        let Returned { kept, code, state, iss } = returned;
        let refused = |why: &str| NoLogin::Refused(format!("{}: {why}", kept.issuer));
        if !bool::from(state.as_bytes().ct_eq(kept.state.as_bytes())) {
            return Err(refused(
                "the authorization response does not match this login request (state)",
            ));
        }
        let (issuer, entries) = self.login_issuer(&kept.issuer)?;
        if iss.as_ref().is_some_and(|iss| *iss != issuer.url) {
            return Err(refused("the authorization response is from a different issuer (iss)"));
        }
        // The space keeps this rate limit key distinct from all local user names.
        let guessed = format!("issuer {}", kept.issuer);
        if self.passwords.guesses_too_much(&guessed, from) {
            return Err(refused(
                "too many invalid authorization codes from this address; try again later",
            ));
        }
        let about = self.issuers.about(&issuer.url).await?;
        let says_who = about.authorization_response_iss_parameter_supported;
        if iss.is_none() && (says_who || self.has_several_issuers()) {
            return Err(refused("the authorization response does not identify its issuer (iss)"));
        }
        let page = &self.return_address(console, &kept.issuer, &about);
        let late = || NoLogin::Issuer(format!("{}: no response within {PATIENCE:?}", kept.issuer));
        let said = async {
            let _turn = self.issuers.changed.acquire().await.map_err(|_| NoLogin::Busy)?;
            let failed = |why: ProviderError| NoLogin::Issuer(format!("{}: {why}", kept.issuer));
            let tokens = self.issuers.change(&about, &issuer, (code, page, &kept.verifier)).await;
            if tokens.as_ref().is_err_and(ProviderError::is_invalid_grant) {
                let tag = self.passwords.tag(&guessed, code, "");
                self.passwords.note_guess(&guessed, from, tag);
            }
            let tokens = tokens.map_err(failed)?;
            let read = self.read_id_token(&tokens.id_token, &issuer).await;
            let mut said = read.map_err(|why| refused(&format!("invalid ID token: {why}")))?;
            said.belongs(&issuer.audience, &kept.nonce).map_err(refused)?;
            let is_enough = said.has_all(&entries);
            let is_whole = is_enough && said.called().is_some();
            if !about.userinfo_endpoint.is_empty() && !is_whole {
                let patience = if is_enough { PATIENCE_FOR_NAME } else { PATIENCE };
                let more = self.issuers.ask_about(&about, &tokens.access_token);
                match timeout(patience, more).await {
                    Ok(Ok(more)) => said.learn(more).map_err(refused)?,
                    // A missing display name must not fail the login.
                    _ if is_enough => {}
                    Ok(Err(why)) => return Err(failed(why)),
                    Err(_) => return Err(late()),
                }
            }
            Ok::<_, NoLogin>((said, tokens.refresh_token))
        };
        let (said, refresh_token) =
            timeout(PATIENCE, said).await.unwrap_or_else(|_| Err(late()))?;
        said.check_groups(&entries).map_err(refused)?;
        let said = said.in_brief(&entries, &issuer.audience);
        // Check the role mappings now, so that nothing is stored for a denied user.
        let session = said.session(&self.node.store().freeze(), u64::MAX).map_err(refused)?;
        if refresh_token.is_empty() && wants_refresh_token(&entries) {
            tracing::warn!(
                issuer = kept.issuer,
                user = &*session.user,
                "OIDC provider returned no refresh token; this login stays valid until token_ttl even \
                 if the user is removed at the provider"
            );
        }
        Ok(IssuerLogin { name: session.user.into(), said, refresh_token })
    }

    pub(super) async fn read_id_token(
        &self,
        token: &str,
        issuer: &Issuer,
    ) -> Result<IssuerClaims, &'static str> {
        if !Issuers::is_theirs(token) {
            return Err("the token is not signed with RS256 or ES256");
        }
        let read = || self.issuers.read(token, std::slice::from_ref(issuer), Instant::now());
        match read() {
            Err(NO_KEY) => {}
            read => return read,
        }
        // The provider may have rotated its keys since the last fetch.
        self.issuers.learn_of(&issuer.url, PATIENCE).await.map_err(|Busy| NO_KEY)?;
        read()
    }

    /// Issues a login token and returns it with the user name. `login` is the ID of the stored
    /// login if it is revalidated.
    ///
    /// # Errors
    /// [`NoLogin`].
    pub(crate) fn welcome(
        &self,
        arrived: &IssuerLogin,
        login: Option<&str>,
    ) -> Result<(String, LoggedIn), NoLogin> {
        let refused = |why: &str| NoLogin::Refused(why.to_owned());
        let view = self.view();
        let said = &arrived.said;
        let said = login.map_or_else(|| said.clone(), |login| said.with_login(login));
        let session = said.session(&view.state, u64::MAX).map_err(refused)?;
        let ttl = self.token_ttl().as_secs();
        let (sub, exp) = (session.user.to_string(), clock::unix_ms() / 1000 + ttl);
        let claims = Claims { sub, exp, cid: said.credential() };
        let key = self.keys(&view.state).into_iter().next();
        let token = key
            .and_then(|key| key.sign(&claims))
            .ok_or_else(|| refused("cannot sign the login token"))?;
        Ok((claims.sub, LoggedIn { token, ttl, is_admin: session.rights.is_admin() }))
    }
}

fn form(pairs: &[(&str, &str)]) -> String {
    let pair = |(name, value): &(&str, &str)| format!("{name}={}", pairs::encoded(value));
    pairs.iter().map(pair).collect::<Vec<_>>().join("&")
}

impl Issuers {
    /// Exchanges an authorization code for tokens.
    async fn change(
        &self,
        about: &Discovery,
        issuer: &Issuer,
        (code, page, verifier): (&str, &str, &str),
    ) -> Result<IssuedTokens, ProviderError> {
        let sent = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", page),
            ("code_verifier", verifier),
        ];
        self.tokens(about, issuer, sent).await
    }

    /// Sends a token request, authenticated with the client secret if one is configured.
    pub(super) async fn tokens(
        &self,
        about: &Discovery,
        issuer: &Issuer,
        grant: Vec<(&str, &str)>,
    ) -> Result<IssuedTokens, ProviderError> {
        let client = &*issuer.audience;
        let secret = self.files.client_secret(&issuer.url, client);
        let (mut sent, mut authorization) = (grant, None);
        let ways = &about.token_endpoint_auth_methods_supported;
        match secret.as_deref() {
            None => sent.push(("client_id", client)),
            Some(secret)
                if ways.is_empty() || ways.iter().any(|it| it == "client_secret_basic") =>
            {
                let both = format!("{}:{}", pairs::encoded(client), pairs::encoded(secret));
                authorization = Some(format!("Basic {}", base64::encoded(both.as_bytes())));
            }
            Some(secret) => sent.extend([("client_id", client), ("client_secret", secret)]),
        }
        let request = IssuerRequest { authorization, form: Some(form(&sent)), accept: None };
        let url = &about.token_endpoint;
        let body = WebAddress::parse(url)?.send(&self.files.client().await?, request).await?;
        place::read(&body).map_err(|error| ProviderError::invalid_response(url, &error))
    }

    /// Fetches the claims of the user with this access token from the UserInfo endpoint.
    pub(super) async fn ask_about(
        &self,
        about: &Discovery,
        token: &str,
    ) -> Result<Value, ProviderError> {
        let authorization = Some(format!("Bearer {token}"));
        let request = IssuerRequest { authorization, ..IssuerRequest::default() };
        let url = &about.userinfo_endpoint;
        let body = WebAddress::parse(url)?.send(&self.files.client().await?, request).await?;
        serde_json::from_slice(&body).map_err(|error| ProviderError::invalid_response(url, &error))
    }
}
