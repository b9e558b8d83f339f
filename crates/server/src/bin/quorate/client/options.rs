//! The connection options, and the TLS configuration that they select.

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use quorate::platform::tls::files::{authorities, client_config, with_client_certificate};
use rustls::ClientConfig;

use super::endpoints::ServerEndpoints;

/// The connection options: the server, TLS files and credentials.
#[derive(Debug, Clone)]
pub(crate) struct ConnectOptions {
    /// One server URL, or several separated by commas.
    pub(crate) server: String,
    /// Additional CA certificates (PEM) used to verify the server.
    pub(crate) ca_file: Option<PathBuf>,
    /// The client certificate (PEM) for mTLS.
    pub(crate) certificate_file: Option<PathBuf>,
    /// The client certificate's private key. `None` if it is in `certificate_file`.
    pub(crate) key_file: Option<PathBuf>,
    /// The file that contains the cluster secret.
    pub(crate) secret_file: Option<String>,
    /// The file that contains a token. Takes precedence over `token`.
    pub(crate) token_file: Option<String>,
    pub(crate) token: Option<String>,
    /// The user to log in as, with a password from the terminal or standard input.
    pub(crate) username: Option<String>,
    /// The data directory of a node on this host, which contains the operator key.
    pub(crate) data_dir: PathBuf,
    /// The file in which `quorate login` saves tokens. `None` if there is no home directory.
    pub(crate) logins_file: Option<PathBuf>,
    /// False if a flag selects the operator key or the cluster secret instead of a saved login.
    pub(crate) allows_saved_login: bool,
    /// False if a profile names a server, and `data_dir` is only the default and has another node.
    pub(crate) allows_operator_key: bool,
    /// True if the user selected the server by naming `data_dir`, so that no other node may respond.
    pub(crate) requires_own_node: bool,
}

impl ConnectOptions {
    /// Returns the TLS configuration for `https://` endpoints.
    ///
    /// # Errors
    /// A certificate or key file cannot be used.
    pub(crate) fn tls(&self, endpoints: &ServerEndpoints) -> Result<Option<ClientConfig>> {
        match (server_trust(endpoints, self.ca_file.as_deref())?, self.certificate_file.clone()) {
            (Some(tls), Some(certificate)) => {
                Ok(Some(with_client_certificate(&tls, certificate, self.key_file.clone())?))
            }
            (tls, _) => Ok(tls),
        }
    }
}

/// Loads the CA certificates if the endpoints use TLS.
pub(super) fn server_trust(
    endpoints: &ServerEndpoints,
    ca_file: Option<&Path>,
) -> Result<Option<ClientConfig>> {
    if !endpoints.is_tls() {
        return Ok(None);
    }
    let additional = ca_file.map(authorities).transpose().map_err(|error| anyhow!(error.reason))?;
    Ok(Some(client_config(&additional.unwrap_or_default())?))
}
