//! The credentials of the API client: logs in, renews them and authenticates each request.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail};
use hyper::Method;
use quorate::auth::PLACEHOLDER_TOKEN;
use quorate::auth::credentials::request_signing;
use quorate::codec::form::encoded;
use quorate::platform::http_client::HttpError;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::denial::CredentialKind;
use super::{ApiClient, FORM, OutgoingRequest, parse_url};
use crate::terminal::text_file;

/// Maximum wait for a token file that is empty or missing when the server rejects its last token.
const MAX_REWRITE_TIME: Duration = Duration::from_secs(3);
const REWRITE_POLL_INTERVAL: Duration = Duration::from_millis(50);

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
    /// A file that another program may renew, and the last token that it held.
    TokenFile {
        path: PathBuf,
        token: String,
    },
    /// A token from `quorate login`, which is sent only to the servers that it was saved for.
    SavedLogin {
        user: String,
        token: String,
    },
    /// The cluster secret, which signs each request and is never sent.
    Secret(String),
}

impl ClientCredentials {
    /// Reads a token file. Standard input and pipes can be read only once.
    pub(super) fn from_token_file(path: &Path) -> Result<Self> {
        let token = text_file::read_unicode(path)?.trim().to_owned();
        if text_file::is_stdin(path) || !path.is_file() {
            return Ok(Self::Token(token));
        }
        Ok(Self::TokenFile { path: path.to_owned(), token })
    }

    /// Reads a token file again by its path, which may lead to another file by now. Keeps the last
    /// token, and returns false, while the file holds none.
    fn reload(&mut self) -> bool {
        let Self::TokenFile { path, token } = self else { return true };
        let text = path.is_file().then(|| text_file::read_unicode(path).unwrap_or_default());
        let new = text.as_deref().unwrap_or_default().trim();
        let is_token = !new.is_empty() && new.bytes().all(|byte| byte.is_ascii_graphic());
        if is_token {
            new.clone_into(token);
        }
        is_token
    }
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

    /// Returns the token that was last read from a token file.
    pub(super) fn file_token(&self) -> Option<String> {
        let credentials = self.credentials.lock();
        let Some(ClientCredentials::TokenFile { token, .. }) = &*credentials else { return None };
        Some(token.clone())
    }

    /// Rereads the token file. Returns false if there is one and it holds no token.
    fn reload_token_file(&self) -> bool {
        self.credentials.lock().as_mut().is_none_or(ClientCredentials::reload)
    }

    /// Renews the credential after a denial, and returns true if the request is worth repeating.
    /// `earlier` is [`Self::file_token`] from before the request, because a concurrent request may
    /// already have read the new token.
    pub(super) async fn renew_credential(&self, earlier: Option<&str>) -> Result<bool> {
        let deadline = Instant::now() + MAX_REWRITE_TIME;
        while !self.reload_token_file() && Instant::now() < deadline {
            sleep(REWRITE_POLL_INTERVAL).await;
        }
        let is_new = self.file_token().as_deref() != earlier || self.reload_operator_key();
        Ok(is_new || self.log_in().await?)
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
            Some(ClientCredentials::Token(_) | ClientCredentials::TokenFile { .. }) => {
                CredentialKind::Token
            }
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
        // Do not wait for a denial: in observe mode, an expired token is served as anonymous.
        self.reload_token_file();
        match (&self.operator_key(), &*self.credentials.lock()) {
            (Some(token), _)
            | (
                None,
                Some(
                    ClientCredentials::Token(token)
                    | ClientCredentials::TokenFile { token, .. }
                    | ClientCredentials::SavedLogin { token, .. },
                ),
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

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn client_with(path: &Path) -> ApiClient {
        let client = ApiClient::new("http://127.0.0.1:1", None).unwrap();
        *client.credentials.lock() = Some(ClientCredentials::from_token_file(path).unwrap());
        client
    }

    #[test]
    fn token_file_keeps_its_last_token_while_it_holds_none() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "old\n").unwrap();
        let client = client_with(file.path());
        for content in [&b""[..], b"\n", b"<h1>Bad Gateway</h1>", b"\xff"] {
            fs::write(&file, content).unwrap();
            assert!(!client.reload_token_file());
        }
        fs::remove_file(&file).unwrap();
        assert!(!client.reload_token_file());
        assert_eq!(client.file_token().unwrap(), "old");
        fs::write(&file, "new\r\n").unwrap();
        assert!(client.reload_token_file());
        assert_eq!(client.file_token().unwrap(), "new");
    }

    #[tokio::test]
    async fn denied_request_is_repeated_only_with_another_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "old").unwrap();
        let client = client_with(file.path());
        assert!(!client.renew_credential(Some("old")).await.unwrap());
        fs::write(&file, "").unwrap();
        let rewrite = async { fs::write(&file, "new").unwrap() };
        let (renewed, ()) = tokio::join!(client.renew_credential(Some("old")), rewrite);
        assert!(renewed.unwrap(), "the empty file is awaited");
        assert!(client.renew_credential(Some("old")).await.unwrap(), "a concurrent request");
    }
}
