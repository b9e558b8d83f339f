//! The credentials of the API client: logs in, renews them and authenticates each request.

use anyhow::{Result, bail};
use hyper::Method;
use quorate::auth::PLACEHOLDER_TOKEN;
use quorate::auth::credentials::request_signing;
use quorate::codec::form::encoded;
use quorate::platform::http_client::HttpError;
use serde::Deserialize;

use super::denial::CredentialKind;
use super::{ApiClient, FORM, OutgoingRequest, parse_url};

/// A user name and its password.
#[derive(Clone)]
pub(crate) struct UserPassword {
    pub(crate) user: String,
    pub(crate) password: String,
}

/// A credential other than the operator key.
#[derive(Debug, Clone)]
pub(super) enum ClientCredentials {
    Token(String),
    /// A token from `quorate login`, which is sent only to the servers that it was saved for.
    SavedLogin {
        user: String,
        token: String,
    },
    /// The cluster secret, which signs each request and is never sent.
    Secret(String),
}

/// The response to a successful login.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct IssuedToken {
    pub(crate) access_token: String,
    /// The token's lifetime in seconds.
    #[serde(default)]
    pub(crate) token_ttl: u64,
}

impl ApiClient {
    /// Rereads the operator key, which changes whenever the node starts. Returns true if it is new.
    pub(super) fn reload_operator_key(&self) -> bool {
        let Some(file) = &self.key_file else { return false };
        let read = std::fs::read_to_string(file).ok();
        let mut key = self.key.lock();
        let is_new = read.is_some() && *key != read;
        *key = read;
        is_new
    }

    /// Returns the kind of credential that requests carry.
    pub(crate) fn credential(&self) -> CredentialKind {
        if let Some(UserPassword { user, .. }) = &self.login {
            return CredentialKind::Password(user.clone());
        }
        if let Some(file) = self.key_file.as_ref().filter(|_| self.operator_key().is_some()) {
            return CredentialKind::OperatorKey(file.clone());
        }
        match &*self.credentials.lock() {
            Some(ClientCredentials::Token(_)) => CredentialKind::Token,
            Some(ClientCredentials::SavedLogin { user, .. }) => {
                CredentialKind::SavedLogin(user.clone())
            }
            Some(ClientCredentials::Secret(_)) => CredentialKind::ClusterSecret,
            None => CredentialKind::None,
        }
    }

    /// Returns the operator key, unless it would be sent to a reverse proxy.
    fn operator_key(&self) -> Option<String> {
        self.key.lock().clone().filter(|_| !self.is_mounted())
    }

    /// Authenticates all further requests with `token`.
    pub(crate) fn set_token(&self, token: &str) {
        *self.credentials.lock() = Some(ClientCredentials::Token(token.to_owned()));
    }

    /// Exchanges the password for a token. Returns `None` if this client has no password, or if the
    /// server issues only a placeholder token, as it does for unknown credentials while access
    /// control is not enforced.
    pub(crate) async fn request_token(&self) -> Result<Option<IssuedToken>> {
        let Some(UserPassword { user: name, password }) = &self.login else { return Ok(None) };
        let form = format!("username={}&password={}", encoded(name), encoded(password));
        let path = "/v3/auth/user/login";
        let body = form.into();
        let login =
            OutgoingRequest { method: Method::POST, path, content_type: FORM, body, headers: &[] };
        let response = self.send_with_failover(&login).await?;
        if let Ok(issued) = serde_json::from_slice::<IssuedToken>(&response.body) {
            return Ok((issued.access_token != PLACEHOLDER_TOKEN).then_some(issued));
        }
        let text = String::from_utf8_lossy(&response.body);
        // Nacos responds with this text to every failed login, so name all possible causes.
        let reason = if let Some(reason) = response.denied {
            reason
        } else if text.starts_with("User not found!") {
            "incorrect user name or password, or the user is disabled".to_owned()
        } else {
            format!("the server responded with status {}: {}", response.status, text.trim())
        };
        bail!("login failed for user {name:?}: {reason}")
    }

    /// Logs in if there is a password. Returns true if that produced a new token.
    pub(super) async fn log_in(&self) -> Result<bool> {
        let issued = self.request_token().await?;
        Ok(issued.inspect(|issued| self.set_token(&issued.access_token)).is_some())
    }

    /// Returns the value of the `Authorization` header, if there is a credential.
    pub(super) fn authorization(
        &self,
        path: &str,
        outgoing: &OutgoingRequest<'_>,
    ) -> Result<Option<String>, HttpError> {
        match (&self.operator_key(), &*self.credentials.lock()) {
            (Some(token), _)
            | (
                None,
                Some(ClientCredentials::Token(token) | ClientCredentials::SavedLogin { token, .. }),
            ) => Ok(Some(format!("Bearer {token}"))),
            (None, Some(ClientCredentials::Secret(secret))) => {
                // Sign the path that the node receives: without a proxy's mount point, and with the
                // additional percent-encoding that parsing a URL applies.
                let url = parse_url(&format!("http://localhost{path}"))?;
                let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
                let path = &format!("{}{query}", url.path());
                let OutgoingRequest { method, body, .. } = outgoing;
                let request =
                    request_signing::SignedRequest { method: method.as_str(), path, body };
                request_signing::sign(secret.as_bytes(), &request)
                    .map(Some)
                    .map_err(|error| HttpError::Setup(error.to_string()))
            }
            (None, None) => Ok(None),
        }
    }
}
