//! The CLI's API client: authenticates requests and fails over between the nodes of a cluster.
//!
//! [`options`] holds the connection options, [`credentials`] authenticates a request, and
//! [`failover`] selects the node for it. [`response`] and [`lenient_serde`] parse the result.
//! [`resource_name`], [`current_config`], [`config_metadata`] and [`change_request`] describe
//! configurations and changes to them, and [`identity`] describes the caller. [`server_release`]
//! rejects a server that is too old for a request, and [`rate_limit`] waits for one that limits the
//! request rate. [`stopped_node`] rejects a server that has taken over a local node's address.

pub(crate) mod change_request;
pub(crate) mod config_metadata;
mod credentials;
pub(crate) mod current_config;
pub(crate) mod denial;
pub(crate) mod endpoints;
pub(crate) mod failover;
pub(crate) mod identity;
pub(crate) mod lenient_serde;
mod options;
mod rate_limit;
pub(crate) mod resource_name;
pub(crate) mod resource_pattern;
pub(crate) mod response;
pub(crate) mod saved_logins;
pub(crate) mod server_release;
pub(crate) mod stopped_node;
mod stream;
mod url_prefix;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use hyper::Method;
use parking_lot::Mutex;
use quorate::auth::OPERATOR_KEY;
use quorate::platform::http_client::{
    HttpClient, HttpClientOptions, HttpError, HttpRequest, HttpResponse, ProxySettings, Url,
};
use quorate::settings::ClusterSecret;
use rustls::ClientConfig;
use serde::Serialize;
use serde_json::json;
use tokio::sync::OnceCell;

use self::credentials::ClientCredentials;
pub(crate) use self::credentials::UserPassword;
use self::denial::Denial;
use self::endpoints::{ServerEndpoint, ServerEndpoints};
use self::failover::NodeTimeouts;
pub(crate) use self::options::ConnectOptions;
use self::options::server_trust;
use self::server_release::NodeFacts;
use self::url_prefix::{DEFAULT_CONTEXT, MountError};
use crate::terminal::prompt::prompt_without_echo;

const JSON: &str = "application/json";
pub(crate) const FORM: &str = "application/x-www-form-urlencoded";

/// A request to the server.
pub(crate) struct OutgoingRequest<'a> {
    pub(crate) method: Method,
    pub(crate) path: &'a str,
    pub(crate) content_type: &'a str,
    pub(crate) body: Bytes,
    /// Headers in addition to `Content-Type` and `Authorization`.
    pub(crate) headers: &'a [(&'static str, &'a str)],
}

/// A complete response.
#[derive(Debug, Default)]
pub(crate) struct ApiResponse {
    pub(crate) status: u16,
    /// The `quorate-revision` header: the revision of the state that was read.
    pub(crate) revision: Option<u64>,
    /// The `quorate-error` header: the stable code of an error.
    pub(crate) error_code: Option<String>,
    /// The `quorate-error-details` header, a URL-encoded form.
    pub(crate) error_details: Option<String>,
    /// The `quorate-denied` header, percent-encoded.
    pub(crate) denied: Option<String>,
    /// The `Retry-After` header, if it is a number of seconds.
    pub(crate) retry_after: Option<Duration>,
    /// For a 403 response from Quorate, a JSON object whose `message` explains the denial.
    pub(crate) body: Bytes,
}

impl ApiResponse {
    async fn read(response: HttpResponse, max_bytes: usize) -> Result<Self, HttpError> {
        let header = |name| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
        Ok(Self {
            status: response.status().as_u16(),
            revision: header("quorate-revision").and_then(|it| it.parse().ok()),
            error_code: header("quorate-error"),
            error_details: header("quorate-error-details"),
            denied: header("quorate-denied"),
            retry_after: header("retry-after")
                .and_then(|it| it.parse().ok())
                .map(Duration::from_secs),
            body: response.body(max_bytes).await?,
        })
    }
}

/// A client for one node, or for several interchangeable nodes.
pub(crate) struct ApiClient {
    endpoints: ServerEndpoints,
    /// The facts about the release of each endpoint, in the same order.
    node_facts: Arc<[NodeFacts]>,
    /// Index of the node to try first.
    preferred: AtomicUsize,
    client: HttpClient,
    /// The name of the flag that supplied the server addresses, such as `--server`, for error
    /// messages.
    pub(crate) flag: &'static str,
    /// Quorate's context path, which replaces `/nacos` in request paths. `None` if the server may
    /// be Nacos rather than Quorate.
    context: Option<Mutex<String>>,
    /// The operator key of a node on this host.
    key: Mutex<Option<String>>,
    key_file: Option<PathBuf>,
    credentials: Mutex<Option<ClientCredentials>>,
    login: Option<UserPassword>,
    /// Makes concurrent requests wait for a single initial login.
    first_login: OnceCell<bool>,
}

impl ApiClient {
    /// Creates a client for Quorate with the first available credential: a password, a token, a saved
    /// login, the node's operator key, or the cluster secret.
    pub(crate) fn open(connect_options: &ConnectOptions) -> Result<Self> {
        let ConnectOptions { secret_file, token_file, token, username, data_dir, .. } =
            connect_options;
        if connect_options.requires_own_node {
            stopped_node::check_address(data_dir)?;
        }
        let endpoints = ServerEndpoints::parse(&connect_options.server)?;
        let tls = connect_options.tls(&endpoints)?;
        // The operator key is valid only from the node's own host and must not pass through a proxy.
        let is_local = endpoints.are_local(data_dir);
        let proxies = if is_local { ProxySettings::default() } else { ProxySettings::from_env() };
        let mut server = Self::connect(endpoints, tls, proxies)?;
        server.context = Some(Mutex::new(DEFAULT_CONTEXT.to_owned()));
        if let Some(name) = username {
            let password = prompt_without_echo(&format!("Password for {name}: "))?;
            let password = password.trim_end_matches(['\r', '\n']).to_owned();
            server.login = Some(UserPassword { user: name.clone(), password });
            return Ok(server);
        }
        let mut token = match token_file {
            Some(path) => Some(ClientCredentials::from_token_file(path.as_ref())?),
            None => token.as_ref().map(|token| ClientCredentials::Token(token.trim().to_owned())),
        };
        if token.is_none()
            && connect_options.allows_saved_login
            && let Some(file) = &connect_options.logins_file
        {
            let login = saved_logins::find(file, &server.endpoints.urls())?;
            token =
                login.map(|it| ClientCredentials::SavedLogin { user: it.user, token: it.token });
        }
        if token.is_none() && is_local && connect_options.allows_operator_key {
            server.key_file = Some(data_dir.join(OPERATOR_KEY));
            server.reload_operator_key();
        }
        let secret = secret_file.as_deref().map(ClusterSecret::read).transpose()?;
        let secret = secret.map(|secret| ClientCredentials::Secret(secret.header_text()));
        server.credentials = Mutex::new(token.or(secret));
        Ok(server)
    }

    /// Creates a client without credentials, for example for a Nacos server. The path of the URL is
    /// put before each request path that does not already start with it.
    pub(crate) fn new(server: &str, ca_file: Option<&Path>) -> Result<Self> {
        let endpoints = ServerEndpoints::parse(server)?;
        let tls = server_trust(&endpoints, ca_file)?;
        Self::connect(endpoints, tls, ProxySettings::from_env())
    }

    fn connect(
        endpoints: ServerEndpoints,
        tls: Option<ClientConfig>,
        proxies: ProxySettings,
    ) -> Result<Self> {
        let connect_timeout = NodeTimeouts::of(&endpoints).connect;
        let client = HttpClient::new(HttpClientOptions { tls, proxies, connect_timeout });
        Ok(Self::with_client(endpoints, client?))
    }

    fn with_client(endpoints: ServerEndpoints, client: HttpClient) -> Self {
        Self {
            node_facts: endpoints.nodes.iter().map(|_| NodeFacts::default()).collect(),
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
    pub(crate) fn duplicate(&self) -> Self {
        Self {
            preferred: AtomicUsize::new(self.preferred.load(Ordering::Relaxed)),
            node_facts: Arc::clone(&self.node_facts),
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
    /// Returns `None` if the nodes are behind a reverse proxy, or if the credential is not valid at
    /// `address`: a saved login for other addresses, or the operator key.
    pub(crate) fn for_node(&self, address: &str) -> Option<Self> {
        let scheme = if self.endpoints.is_tls() { "https" } else { "http" };
        let endpoints = ServerEndpoints::parse(&format!("{scheme}://{address}")).ok()?;
        let credentials = self.credentials.lock().clone();
        let is_named = endpoints.urls().iter().all(|url| self.endpoints.urls().contains(url));
        let is_bound = match credentials {
            Some(ClientCredentials::SavedLogin { .. }) => !is_named,
            Some(
                ClientCredentials::Token(_)
                | ClientCredentials::TokenFile { .. }
                | ClientCredentials::Secret(_),
            ) => false,
            None => self.key.lock().is_some(),
        };
        (!is_bound && !self.is_mounted()).then(|| Self {
            credentials: Mutex::new(credentials),
            ..Self::with_client(endpoints, self.client.clone())
        })
    }

    /// Returns true if a node is known to be behind a reverse proxy that serves it under a path
    /// prefix (its mount point).
    fn is_mounted(&self) -> bool {
        self.endpoints.nodes.iter().any(|node| node.mount.get().is_some_and(|it| !it.is_empty()))
    }

    pub(crate) async fn get(&self, path: &str) -> Result<ApiResponse> {
        self.send_request(Method::GET, path, JSON, Bytes::new()).await
    }

    pub(crate) async fn post(&self, path: &str, body: &impl Serialize) -> Result<ApiResponse> {
        self.send_request(Method::POST, path, JSON, serde_json::to_vec(body)?.into()).await
    }

    /// Sends a URL-encoded form with POST.
    pub(crate) async fn post_form(&self, path: &str, form: String) -> Result<ApiResponse> {
        self.send_request(Method::POST, path, FORM, form.into()).await
    }

    /// Sends a URL-encoded form with PUT.
    pub(crate) async fn put_form(&self, path: &str, form: String) -> Result<ApiResponse> {
        self.send_request(Method::PUT, path, FORM, form.into()).await
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<ApiResponse> {
        self.send_request(Method::DELETE, path, JSON, Bytes::new()).await
    }

    async fn send_request(
        &self,
        method: Method,
        path: &str,
        content_type: &str,
        body: Bytes,
    ) -> Result<ApiResponse> {
        self.send(&OutgoingRequest { method, path, content_type, body, headers: &[] }).await
    }

    /// Sends a request. Repeats it once in two cases: it was denied and the operator key or token
    /// could be renewed, or the server reported a different context path. Also waits for a rate limit.
    pub(crate) async fn send(&self, outgoing: &OutgoingRequest<'_>) -> Result<ApiResponse> {
        self.first_login.get_or_try_init(|| self.log_in()).await?;
        let token = self.file_token();
        let mut response = self.send_within_rate_limit(outgoing).await?;
        if response.status == 404
            && let Some(context) = &self.context
            && let Some(reported) = url_prefix::reported_context(&response.body)
        {
            *context.lock() = reported;
            response = self.send_within_rate_limit(outgoing).await?;
        }
        if matches!(response.status, 401 | 403) && self.renew_credential(token.as_deref()).await? {
            return self.send_within_rate_limit(outgoing).await;
        }
        Ok(response)
    }

    /// Returns the part of the request URL that precedes `path`.
    async fn base_url(&self, node: &ServerEndpoint, path: &str) -> Result<String, MountError> {
        if self.context.is_some() || is_below(path, "/quorate/v1") {
            let timeout = NodeTimeouts::of(&self.endpoints).request;
            let mount =
                node.mount.get_or_try_init(|| url_prefix::find(&self.client, node, timeout));
            return Ok(node.origin() + mount.await?);
        }
        Ok(if is_below(path, &node.prefix) { node.origin() } else { node.url() })
    }

    /// Sends one authenticated request and reads the response.
    async fn exchange(
        &self,
        base: &str,
        outgoing: &OutgoingRequest<'_>,
    ) -> Result<ApiResponse, HttpError> {
        let OutgoingRequest { method, path, content_type, body, headers } = outgoing;
        let path = match &self.context {
            Some(context) if is_below(path, DEFAULT_CONTEXT) => {
                path.replacen(DEFAULT_CONTEXT, &context.lock(), 1)
            }
            Some(_) | None => (*path).to_owned(),
        };
        let url = parse_url(&format!("{base}{path}"))?;
        // A restarted node in observe mode does not reject the old key, but records a denial.
        self.reload_operator_key();
        let authorization = self.authorization(&path, outgoing)?;
        let mut headers = headers.to_vec();
        headers.push(("content-type", content_type));
        headers.extend(authorization.as_deref().map(|value| ("authorization", value)));
        let timeout = NodeTimeouts::of(&self.endpoints).for_request(outgoing);
        let request =
            HttpRequest { method: method.clone(), url, headers, body: body.clone(), timeout };
        let response = self.client.send(request).await?;
        // No size limit, because backups and exports are as large as the cluster's data.
        let mut response = ApiResponse::read(response, usize::MAX).await?;
        let ApiResponse { status, error_code, denied, body, .. } = &response;
        // The server's own message says how to allow a host name.
        let is_denial = *status == 403 && error_code.as_deref() != Some("host_not_allowed");
        let denial = (is_denial && self.context.is_some()).then(|| Denial {
            credential: self.credential(),
            request: format!("{method} {}", path.split('?').next().unwrap_or_default()),
            header: denied.as_ref().map(|value| value.as_bytes()),
            body,
        });
        if let Some(message) = denial.and_then(|denial| denial.explain()) {
            response.body = json!({"message": message}).to_string().into();
        }
        Ok(response)
    }
}

fn is_below(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.starts_with('/'))
}

fn parse_url(text: &str) -> Result<Url, HttpError> {
    Url::parse(text).map_err(|error| HttpError::Setup(error.to_string()))
}
