//! Loads the CA certificates (`issuer_ca_file`) and client secrets (`issuer_secret_file`) for OIDC
//! providers. Both files are reloaded when they change, so that a rotation needs no restart.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use parking_lot::Mutex;
use quorate_raft::blocking::spawn_blocking;
use rustls::pki_types::CertificateDer;
use tokio::sync::{Notify, OnceCell};
use tokio::time::sleep;

use crate::codec::text_encoding::{self, TextFileError};
use crate::platform::blocking;
use crate::platform::http_client::{HttpClient, HttpClientOptions, HttpError, ProxySettings};
use crate::platform::tls::expiry::ExpiryMonitor;
use crate::platform::tls::files::{authorities, client_config};

const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CA_SETTING: &str = "issuer_ca_file";
const SECRET_SETTING: &str = "issuer_secret_file";

/// OAuth client secrets by issuer URL and client ID.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct ClientSecrets(BTreeMap<(String, String), String>);

/// The reason `issuer_secret_file` is unusable. Messages never quote the file's content.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientSecretsError {
    #[error("{0}: {1}")]
    Read(PathBuf, io::Error),
    #[error(transparent)]
    Encoding(#[from] TextFileError),
    #[error("{0}, line {1}: expected the issuer URL, client ID and secret, separated by spaces")]
    Line(PathBuf, usize),
}

impl ClientSecrets {
    /// Reads a file with one `URL CLIENT_ID SECRET` per line. Blocking.
    ///
    /// # Errors
    /// The file is unreadable or malformed.
    pub(crate) fn read(path: &Path) -> Result<Self, ClientSecretsError> {
        let bytes =
            std::fs::read(path).map_err(|error| ClientSecretsError::Read(path.into(), error))?;
        let text = text_encoding::text(path, &bytes)?;
        let lines = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
        let secrets =
            lines.map(|(line, number)| match line.split_whitespace().collect::<Vec<_>>()[..] {
                [url, client, secret] => {
                    Ok(((url.to_owned(), client.to_owned()), secret.to_owned()))
                }
                _ => Err(ClientSecretsError::Line(path.into(), number)),
            });
        secrets.collect::<Result<_, _>>().map(Self)
    }
}

/// The CA certificates from one load of `issuer_ca_file`, and the HTTP client that trusts them.
#[derive(Default)]
struct ProviderTrust {
    authorities: Vec<CertificateDer<'static>>,
    /// Created on first use, because most nodes never contact a provider.
    client: OnceCell<HttpClient>,
}

/// The current content of `issuer_ca_file` and `issuer_secret_file`.
#[derive(Default)]
pub(crate) struct IssuerFiles {
    ca_file: Option<PathBuf>,
    secret_file: Option<PathBuf>,
    trust: Mutex<Arc<ProviderTrust>>,
    trust_changed: Notify,
    secrets: Mutex<ClientSecrets>,
}

impl fmt::Debug for IssuerFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuerFiles")
            .field("ca_file", &self.ca_file)
            .field("secret_file", &self.secret_file)
            .finish_non_exhaustive()
    }
}

impl IssuerFiles {
    /// Creates the state from the path and initial content of each configured file.
    pub(crate) fn new(
        authorities: Option<(PathBuf, Vec<CertificateDer<'static>>)>,
        secrets: Option<(PathBuf, ClientSecrets)>,
    ) -> Self {
        let (ca_file, authorities) = authorities.unzip();
        let (secret_file, secrets) = secrets.unzip();
        let authorities = authorities.unwrap_or_default();
        Self {
            ca_file,
            secret_file,
            trust: Mutex::new(Arc::new(ProviderTrust { authorities, client: OnceCell::new() })),
            trust_changed: Notify::new(),
            secrets: Mutex::new(secrets.unwrap_or_default()),
        }
    }

    /// Returns an HTTP client that trusts the current CA certificates and honors the proxy
    /// environment variables.
    pub(super) async fn client(&self) -> Result<HttpClient, HttpError> {
        let current = Arc::clone(&self.trust.lock());
        let create = || async {
            let authorities = current.authorities.clone();
            let created = spawn_blocking(move || {
                let tls = client_config(&authorities);
                let tls = Some(tls.map_err(|error| HttpError::Setup(error.to_string()))?);
                let proxies = ProxySettings::from_env();
                HttpClient::new(HttpClientOptions {
                    tls,
                    proxies,
                    connect_timeout: CONNECT_TIMEOUT,
                })
            });
            created.await.map_err(|error| HttpError::Setup(error.to_string()))?
        };
        current.client.get_or_try_init(create).await.cloned()
    }

    /// Returns the current secret of an OAuth client, or `None` for a public client, which has
    /// none.
    pub(super) fn client_secret(&self, issuer: &str, client: &str) -> Option<String> {
        self.secrets.lock().0.get(&(issuer.to_owned(), client.to_owned())).cloned()
    }

    /// Waits until the CA certificates change. Supports one waiter.
    pub(super) async fn trust_changed(&self) {
        self.trust_changed.notified().await;
    }

    /// Reloads the files until it is cancelled. An invalid file is logged once, and its previous content
    /// stays in use.
    pub(crate) async fn reload_on_change(self: Arc<Self>, expiry: Arc<ExpiryMonitor>) {
        let mut logged = Vec::new();
        while self.ca_file.is_some() || self.secret_file.is_some() {
            sleep(RELOAD_INTERVAL).await;
            let files = Arc::clone(&self);
            let expiry = Arc::clone(&expiry);
            let errors = blocking::run(move || files.reload(&expiry)).await;
            for (setting, error) in errors.iter().filter(|error| !logged.contains(*error)) {
                tracing::error!(setting, error, "cannot reload file; keeping its previous content");
            }
            logged = errors;
        }
    }

    /// Reloads the CA file and the secret file, and returns the setting name and the error message
    /// for each that is invalid.
    fn reload(&self, expiry: &ExpiryMonitor) -> Vec<(&'static str, String)> {
        let mut errors = Vec::new();
        match self.ca_file.as_deref().map(authorities) {
            Some(Ok(authorities)) if authorities != self.trust.lock().authorities => {
                expiry.record(CA_SETTING, &authorities);
                *self.trust.lock() =
                    Arc::new(ProviderTrust { authorities, client: OnceCell::new() });
                self.trust_changed.notify_one();
                tracing::info!(setting = CA_SETTING, "file reloaded; LDAP uses it after a restart");
            }
            Some(Err(cause)) => errors.push((CA_SETTING, cause.reason)),
            Some(Ok(_)) | None => {}
        }
        match self.secret_file.as_deref().map(ClientSecrets::read) {
            Some(Ok(secrets)) if secrets != *self.secrets.lock() => {
                *self.secrets.lock() = secrets;
                tracing::info!(setting = SECRET_SETTING, "file reloaded");
            }
            Some(Err(error)) => errors.push((SECRET_SETTING, error.to_string())),
            Some(Ok(_)) | None => {}
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_file_errors_name_line_without_quoting_it() {
        let temp_dir = tempfile::tempdir().unwrap();
        let path = temp_dir.path().join("secrets");
        let read = |text: &str| {
            std::fs::write(&path, text).unwrap();
            ClientSecrets::read(&path).map(|secrets| secrets.0.len())
        };
        assert_eq!(read("https://a console a-secret\n\n https://b other b\r\n").unwrap(), 2);
        assert_eq!(read("").unwrap(), 0);
        for text in
            ["console", "console a-secret", "https://a console a secret", "https://a b c\nalone"]
        {
            let error = read(text).unwrap_err().to_string();
            assert!(error.contains(&format!("line {}", text.lines().count())), "{error}");
            assert!(!error.contains("console") && !error.contains("a-secret"), "{error}");
        }
    }
}
