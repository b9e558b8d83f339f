//! The CLI's API client: authenticates requests and fails over between the nodes of a cluster.
//!
//! Long file: credential renewal, failover and context path detection share one retry path.

pub(super) mod args;
pub(super) mod denial;
pub(crate) mod endpoints;
mod mount;
pub(super) mod profile;
pub(super) mod saved_logins;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use parking_lot::Mutex;
use rustls::ClientConfig;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use self::denial::{CredentialKind, Denial};
use self::endpoints::{ServerEndpoint, ServerEndpoints};
use self::mount::{DEFAULT_CONTEXT, MountError};
use super::config::text_file;
use super::prompt::prompt_without_echo;
use crate::auth::{PLACEHOLDER_TOKEN, request_signing};
use crate::codec::form::encoded;
use crate::daemon::data_dir::OPERATOR_KEY;
use crate::platform::http_client::{
    HttpClient, HttpClientOptions, HttpError, HttpRequest, ProxySettings, Url,
};
use crate::platform::tls::files::{authorities, client_config, with_client_certificate};
use crate::settings::ClusterSecret;

/// Timeouts with a single node. The request timeout exceeds the node's own deadline for a write, so
/// that the node's error response arrives.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeouts per node when there are other nodes to fail over to.
const FAILOVER_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const FAILOVER_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

const JSON: &str = "application/json";
pub(super) const FORM: &str = "application/x-www-form-urlencoded";

/// A request to the server.
pub(super) struct OutgoingRequest<'a> {
    pub(super) method: Method,
    pub(super) path: &'a str,
    /// The media type of the body.
    pub(super) form: &'a str,
    pub(super) body: Bytes,
    /// Headers in addition to `Content-Type` and `Authorization`.
    pub(super) headers: &'a [(&'static str, &'a str)],
}

/// A complete response.
#[derive(Debug)]
pub(super) struct ApiResponse {
    pub(super) status: u16,
    /// The `quorate-revision` header: the revision of the state that was read.
    pub(super) revision: Option<u64>,
    /// For a 403 response from Quorate, a JSON object whose `message` explains the denial.
    pub(super) body: Bytes,
}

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
}

impl ConnectOptions {
    /// Returns the TLS configuration for `https://` endpoints.
    ///
    /// # Errors
    /// A certificate or key file cannot be used.
    pub(crate) fn tls(&self, endpoints: &ServerEndpoints) -> Result<Option<ClientConfig>, String> {
        match (server_trust(endpoints, self.ca_file.as_deref())?, self.certificate_file.clone()) {
            (Some(tls), Some(certificate)) => {
                with_client_certificate(&tls, certificate, self.key_file.clone()).map(Some)
            }
            (tls, _) => Ok(tls),
        }
    }
}

/// Loads the CA certificates if the endpoints use TLS.
fn server_trust(
    endpoints: &ServerEndpoints,
    ca_file: Option<&Path>,
) -> Result<Option<ClientConfig>, String> {
    if !endpoints.is_tls() {
        return Ok(None);
    }
    let additional = ca_file.map(authorities).transpose().map_err(|fault| fault.reason)?;
    client_config(&additional.unwrap_or_default()).map(Some)
}

/// Returns the connect timeout and the request timeout.
const fn timeouts(endpoints: &ServerEndpoints) -> (Duration, Duration) {
    if endpoints.nodes.len() > 1 {
        (FAILOVER_CONNECT_TIMEOUT, FAILOVER_REQUEST_TIMEOUT)
    } else {
        (CONNECT_TIMEOUT, REQUEST_TIMEOUT)
    }
}

/// A credential other than the operator key.
#[derive(Debug, Clone)]
enum ClientCredentials {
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
pub(super) struct IssuedToken {
    pub(super) access_token: String,
    /// The token's lifetime in seconds.
    #[serde(default)]
    pub(super) token_ttl: u64,
}

/// A client for one node, or for several interchangeable nodes.
pub(super) struct ApiClient {
    endpoints: ServerEndpoints,
    /// Index of the node to try first.
    preferred: AtomicUsize,
    client: HttpClient,
    /// The flag that names the nodes, for error messages.
    pub(super) flag: &'static str,
    /// The context path that replaces `/nacos` in request paths. `None` if the server may be Nacos.
    context: Option<Mutex<String>>,
    /// The operator key of a node on this host.
    key: Mutex<Option<String>>,
    key_file: Option<PathBuf>,
    credentials: Mutex<Option<ClientCredentials>>,
    /// The user name and password.
    login: Option<(String, String)>,
    /// Makes concurrent requests wait for a single initial login.
    first_login: OnceCell<bool>,
}

impl ApiClient {
    /// Creates a client for Quorate with the first available credential: a password, a token, a saved
    /// login, the node's operator key, or the cluster secret.
    pub(super) fn open(connect_options: &ConnectOptions) -> Result<Self, String> {
        let ConnectOptions { secret_file, token_file, token, username, data_dir, .. } =
            connect_options;
        let endpoints =
            ServerEndpoints::parse(&connect_options.server).map_err(|error| error.to_string())?;
        let tls = connect_options.tls(&endpoints)?;
        // The operator key is valid only from the node's own host and must not pass through a proxy.
        let is_local = endpoints.are_local(data_dir);
        let proxies = if is_local { ProxySettings::default() } else { ProxySettings::from_env() };
        let mut server = Self::connect(endpoints, tls, proxies)?;
        server.context = Some(Mutex::new(DEFAULT_CONTEXT.to_owned()));
        if let Some(name) = username {
            let password = prompt_without_echo(&format!("Password for {name}: "))?;
            let password = password.trim_end_matches(['\r', '\n']).to_owned();
            server.login = Some((name.clone(), password));
            return Ok(server);
        }
        let token = match token_file {
            Some(path) => Some(text_file::read(path.as_ref(), None)?),
            None => token.clone(),
        };
        let mut token = token.map(|token| ClientCredentials::Token(token.trim().to_owned()));
        if token.is_none()
            && connect_options.allows_saved_login
            && let Some(file) = &connect_options.logins_file
        {
            let login = saved_logins::find(file, &server.endpoints.urls());
            let login = login.map_err(|error| format!("{error:#}"))?;
            token =
                login.map(|it| ClientCredentials::SavedLogin { user: it.user, token: it.token });
        }
        if token.is_none() && is_local {
            server.key_file = Some(data_dir.join(OPERATOR_KEY));
            server.reload_operator_key();
        }
        let secret = secret_file.as_deref().map(ClusterSecret::read).transpose()?;
        let secret = secret.map(|secret| ClientCredentials::Secret(secret.header_text()));
        server.credentials = Mutex::new(token.or(secret));
        Ok(server)
    }

    /// Rereads the operator key, which changes whenever the node starts. Returns true if it is new.
    fn reload_operator_key(&self) -> bool {
        let Some(file) = &self.key_file else { return false };
        let read = std::fs::read_to_string(file).ok();
        let mut key = self.key.lock();
        let is_new = read.is_some() && *key != read;
        *key = read;
        is_new
    }

    /// Creates a client without credentials, for example for a Nacos server. The path of the URL is
    /// put before each request path that does not already start with it.
    pub(super) fn new(server: &str, ca_file: Option<&Path>) -> Result<Self, String> {
        let endpoints = ServerEndpoints::parse(server).map_err(|error| error.to_string())?;
        let tls = server_trust(&endpoints, ca_file)?;
        Self::connect(endpoints, tls, ProxySettings::from_env())
    }

    fn connect(
        endpoints: ServerEndpoints,
        tls: Option<ClientConfig>,
        proxies: ProxySettings,
    ) -> Result<Self, String> {
        let (connect_timeout, _) = timeouts(&endpoints);
        let client = HttpClient::new(HttpClientOptions { tls, proxies, connect_timeout });
        Ok(Self::with_client(endpoints, client.map_err(|error| error.to_string())?))
    }

    fn with_client(endpoints: ServerEndpoints, client: HttpClient) -> Self {
        Self {
            endpoints,
            preferred: AtomicUsize::new(0),
            client,
            flag: "--server",
            context: None,
            key: Mutex::default(),
            key_file: None,
            credentials: Mutex::default(),
            login: None,
            first_login: OnceCell::new(),
        }
    }

    /// Returns a second client for the same nodes with the same credentials.
    pub(super) fn duplicate(&self) -> Self {
        Self {
            preferred: AtomicUsize::new(self.preferred.load(Ordering::Relaxed)),
            flag: self.flag,
            context: self.context.as_ref().map(|context| Mutex::new(context.lock().clone())),
            key: Mutex::new(self.key.lock().clone()),
            key_file: self.key_file.clone(),
            credentials: Mutex::new(self.credentials.lock().clone()),
            login: self.login.clone(),
            ..Self::with_client(self.endpoints.clone(), self.client.clone())
        }
    }

    /// Returns a client for another node, with the same TLS settings and token or secret.
    ///
    /// Returns `None` if the nodes are behind a reverse proxy, or if the credential is a saved login
    /// for other addresses.
    pub(super) fn for_node(&self, address: &str) -> Option<Self> {
        let scheme = if self.endpoints.is_tls() { "https" } else { "http" };
        let endpoints = ServerEndpoints::parse(&format!("{scheme}://{address}")).ok()?;
        let credentials = self.credentials.lock().clone();
        let is_named = endpoints.urls().iter().all(|url| self.endpoints.urls().contains(url));
        let is_bound =
            matches!(credentials, Some(ClientCredentials::SavedLogin { .. })) && !is_named;
        (!is_bound && !self.is_mounted()).then(|| Self {
            credentials: Mutex::new(credentials),
            ..Self::with_client(endpoints, self.client.clone())
        })
    }

    /// Returns true if a node was found to be behind a reverse proxy's mount point.
    fn is_mounted(&self) -> bool {
        self.endpoints.nodes.iter().any(|node| node.mount.get().is_some_and(|it| !it.is_empty()))
    }

    /// Returns the kind of credential that requests carry.
    pub(super) fn credential(&self) -> CredentialKind {
        if let Some((user, _)) = &self.login {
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
    pub(super) fn show(&self, token: &str) {
        *self.credentials.lock() = Some(ClientCredentials::Token(token.to_owned()));
    }

    pub(super) async fn get(&self, path: &str) -> Result<ApiResponse, String> {
        self.send_request(Method::GET, path, (JSON, Bytes::new())).await
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<ApiResponse, String> {
        self.send_request(Method::POST, path, (JSON, body.to_string().into())).await
    }

    /// Sends a URL-encoded form with POST.
    pub(super) async fn post_form(&self, path: &str, form: String) -> Result<ApiResponse, String> {
        self.send_request(Method::POST, path, (FORM, form.into())).await
    }

    /// Sends a URL-encoded form with PUT.
    pub(super) async fn put_form(&self, path: &str, form: String) -> Result<ApiResponse, String> {
        self.send_request(Method::PUT, path, (FORM, form.into())).await
    }

    pub(super) async fn delete(&self, path: &str) -> Result<ApiResponse, String> {
        self.send_request(Method::DELETE, path, (JSON, Bytes::new())).await
    }

    async fn send_request(
        &self,
        method: Method,
        path: &str,
        (form, body): (&str, Bytes),
    ) -> Result<ApiResponse, String> {
        self.send(&OutgoingRequest { method, path, form, body, headers: &[] }).await
    }

    /// Exchanges the password for a token. Returns `None` if there is no password, or if the server
    /// does not recognize it and does not enforce access control.
    pub(super) async fn request_token(&self) -> Result<Option<IssuedToken>, String> {
        let Some((name, password)) = &self.login else { return Ok(None) };
        let form = format!("username={}&password={}", encoded(name), encoded(password));
        let (path, body) = ("/v3/auth/user/login", form.into());
        let login = OutgoingRequest { method: Method::POST, path, form: FORM, body, headers: &[] };
        let response = self.send_with_failover(&login).await?;
        if let Ok(issued) = serde_json::from_slice::<IssuedToken>(&response.body) {
            return Ok((issued.access_token != PLACEHOLDER_TOKEN).then_some(issued));
        }
        let text = String::from_utf8_lossy(&response.body);
        // Nacos's text for every rejected password.
        let reason = if text.starts_with("User not found!") {
            "incorrect user name or password, or the user is disabled".to_owned()
        } else {
            format!("the server responded with status {}: {}", response.status, text.trim())
        };
        Err(format!("login failed for user {name:?}: {reason}"))
    }

    /// Logs in if there is a password. Returns true if that produced a new token.
    async fn log_in(&self) -> Result<bool, String> {
        let issued = self.request_token().await?;
        Ok(issued.inspect(|issued| self.show(&issued.access_token)).is_some())
    }

    /// Sends a request. Repeats it once if it is rejected and the operator key or token can be renewed,
    /// or if the server reports another context path.
    pub(super) async fn send(&self, message: &OutgoingRequest<'_>) -> Result<ApiResponse, String> {
        self.first_login.get_or_try_init(|| self.log_in()).await?;
        let mut response = self.send_with_failover(message).await?;
        if response.status == 404
            && let Some(context) = &self.context
            && let Some(reported) = mount::reported_context(&response.body)
        {
            *context.lock() = reported;
            response = self.send_with_failover(message).await?;
        }
        if matches!(response.status, 401 | 403)
            && (self.reload_operator_key() || self.log_in().await?)
        {
            return self.send_with_failover(message).await;
        }
        Ok(response)
    }

    /// Sends a request to the preferred node. If that fails, tries the other nodes in turn, unless the
    /// request is a write that may have been applied.
    async fn send_with_failover(
        &self,
        message: &OutgoingRequest<'_>,
    ) -> Result<ApiResponse, String> {
        let nodes = &self.endpoints.nodes;
        let is_read = message.method == Method::GET;
        let first = self.preferred.load(Ordering::Relaxed);
        let (mut errors, mut unavailable) = (Vec::new(), None);
        for (for_node, node) in nodes.iter().enumerate().cycle().skip(first).take(nodes.len()) {
            let address = &node.address;
            let base = match self.base_url(node, message.path).await {
                Ok(base) => base,
                Err(error) => {
                    let advice =
                        if let MountError::Http(it) = &error { self.advice(it) } else { "".into() };
                    errors.push(format!("{address}: {error}{advice}"));
                    continue;
                }
            };
            let mut result = self.exchange(&base, message).await;
            // The server may have closed an idle connection just as it was reused.
            if is_read && matches!(result, Err(HttpError::Interrupted(_))) {
                result = self.exchange(&base, message).await;
            }
            let may_be_applied = match result {
                Ok(response) if !(502..=504).contains(&response.status) => {
                    self.preferred.store(for_node, Ordering::Relaxed);
                    return Ok(response);
                }
                Ok(response) => {
                    unavailable = Some(response);
                    !is_read
                }
                Err(error) => {
                    errors.push(format!("{address}: {error}{}", self.advice(&error)));
                    !is_read && !error.is_unsent()
                }
            };
            self.preferred.store((for_node + 1) % nodes.len(), Ordering::Relaxed);
            if may_be_applied {
                errors.push("the outcome is unknown: the request may have been applied".to_owned());
                break;
            }
        }
        unavailable.ok_or_else(|| errors.join("; "))
    }

    /// Returns a hint to append to the message of `error`.
    fn advice(&self, error: &HttpError) -> String {
        let hint = match error {
            HttpError::Connect(_) | HttpError::Timeout(_) => {
                return format!(" (check the address, or set another with {})", self.flag);
            }
            HttpError::NotTls => "use http:// if the server does not have TLS enabled",
            // In TLS 1.3 the server rejects a client certificate only after the client's handshake ends.
            HttpError::Interrupted(_) if self.endpoints.is_tls() => {
                "check that this is the HTTP port; if the server requires a client certificate, set \
                 --certificate-file"
            }
            HttpError::Interrupted(_) => "check that this is the HTTP port",
            HttpError::Setup(_)
            | HttpError::InvalidProxy(_)
            | HttpError::Proxy { .. }
            | HttpError::Handshake(_)
            | HttpError::TooLarge(_) => return String::new(),
        };
        format!(" ({hint})")
    }

    /// Returns the part of the request URL that precedes `path`.
    async fn base_url(&self, node: &ServerEndpoint, path: &str) -> Result<String, MountError> {
        if self.context.is_some() || is_below(path, "/quorate/v1") {
            let (_, timeout) = timeouts(&self.endpoints);
            let mount = node.mount.get_or_try_init(|| mount::find(&self.client, node, timeout));
            return Ok(node.origin() + mount.await?);
        }
        Ok(if is_below(path, &node.prefix) { node.origin() } else { node.url() })
    }

    /// Sends one authenticated request and reads the response.
    async fn exchange(
        &self,
        base: &str,
        message: &OutgoingRequest<'_>,
    ) -> Result<ApiResponse, HttpError> {
        let OutgoingRequest { method, path, form, body, headers } = message;
        let path = match &self.context {
            Some(context) if is_below(path, DEFAULT_CONTEXT) => {
                path.replacen(DEFAULT_CONTEXT, &context.lock(), 1)
            }
            Some(_) | None => (*path).to_owned(),
        };
        let url = parse_url(&format!("{base}{path}"))?;
        let authorization = self.authorization(&path, message)?;
        let mut headers = headers.to_vec();
        headers.push(("content-type", form));
        headers.extend(authorization.as_deref().map(|value| ("authorization", value)));
        let (_, timeout) = timeouts(&self.endpoints);
        let request =
            HttpRequest { method: method.clone(), url, headers, body: body.clone(), timeout };
        let response = self.client.send(request).await?;
        let status = response.status().as_u16();
        let revision = response.headers().get("quorate-revision");
        let revision = revision.and_then(|it| it.to_str().ok()?.parse().ok());
        let denied = response.headers().get("quorate-denied").cloned();
        // Backups and exports are as large as the cluster's data.
        let body = response.body(usize::MAX).await?;
        let denial = (status == 403 && self.context.is_some()).then(|| Denial {
            credential: self.credential(),
            request: format!("{method} {}", path.split('?').next().unwrap_or_default()),
            header: denied.as_ref().map(|value| value.as_bytes()),
            body: &body,
        });
        let message = denial.and_then(|denial| denial.explain());
        let body = message.map_or(body, |message| json!({"message": message}).to_string().into());
        Ok(ApiResponse { status, revision, body })
    }

    /// Returns the value of the `Authorization` header, if there is a credential.
    fn authorization(
        &self,
        path: &str,
        message: &OutgoingRequest<'_>,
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
                let OutgoingRequest { method, body, .. } = message;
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

fn is_below(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.starts_with('/'))
}

fn parse_url(text: &str) -> Result<Url, HttpError> {
    Url::parse(text).map_err(|error| HttpError::Setup(error.to_string()))
}
