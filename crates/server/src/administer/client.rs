//! The CLI's API client: authenticates requests and fails over between the nodes of a cluster.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Uri};
use parking_lot::Mutex;
use rustls::ClientConfig;
use serde_json::Value;
use tokio::sync::OnceCell;

use super::access::ask;
use super::data::saved;
use crate::access::{NO_TOKEN, signature};
use crate::config::ClusterSecret;
use crate::data_dir::OPERATOR_KEY;
use crate::health::addresses;
use crate::http_client::{
    HttpClient, HttpClientOptions, HttpError, HttpRequest, ProxySettings, Url,
};
use crate::text::pairs::encoded;
use crate::tls::files::{authorities, showing, trust};

/// Timeouts with a single node. The request timeout exceeds the node's own deadline for a write, so
/// that the node's error response arrives.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeouts per node when there are other nodes to fail over to.
const FAILOVER_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const FAILOVER_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

const JSON: &str = "application/json";
pub(super) const FORM: &str = "application/x-www-form-urlencoded";

/// What is sent.
pub(super) struct OutgoingRequest<'a> {
    pub(super) method: Method,
    pub(super) path: &'a str,
    /// The media type of the body.
    pub(super) form: &'a str,
    pub(super) body: Bytes,
    /// Beside those that each request has.
    pub(super) headers: &'a [(&'static str, &'a str)],
}

/// A complete response.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    /// The `quorate-revision` header: the revision of the state that was read.
    pub(super) revision: Option<u64>,
    pub(super) body: Bytes,
}

/// Which node to ask, and what proves who asks.
#[derive(Debug, Clone)]
pub(crate) struct Reach {
    /// `http://HOST:PORT`, or `https://`; several with commas.
    pub(crate) server: String,
    /// PEM file with who vouches for the server's certificate, beside those whom browsers trust.
    pub(crate) ca_file: Option<PathBuf>,
    /// PEM file with the certificate that is shown to a node that asks for one.
    pub(crate) certificate_file: Option<PathBuf>,
    /// PEM file with its key; `None`: that is in the same file.
    pub(crate) key_file: Option<PathBuf>,
    /// File with the cluster's secret, for a node of another machine.
    pub(crate) secret_file: Option<String>,
    /// File with a token of a user.
    pub(crate) token_file: Option<String>,
    /// The token itself.
    pub(crate) token: Option<String>,
    /// Who logs in with a password, which is asked for.
    pub(crate) username: Option<String>,
    /// Of the node, where it is on this machine.
    pub(crate) data_dir: PathBuf,
}

/// What proves who asks.
#[derive(Debug, Clone)]
enum Proof {
    /// A user's token, or the key of this node's operator.
    Token(String),
    /// The cluster's secret signs each request, and stays here.
    Secret(String),
}

/// The parsed value of `--server` or `--from`.
#[derive(Debug, Clone)]
struct Endpoints {
    /// `HOST:PORT` of each node.
    addresses: Vec<String>,
    is_tls: bool,
}

impl Endpoints {
    /// Parses a comma-separated list of URLs or addresses. The scheme of the first applies to all.
    fn parse(server: &str) -> Option<Self> {
        let first = server.split(',').next()?.trim();
        let scheme = first.split_once("://").map_or("http", |(scheme, _)| scheme);
        let address = |one: &str| {
            let url =
                if one.contains("://") { one.to_owned() } else { format!("{scheme}://{one}") };
            let uri = url.parse::<Uri>().ok().filter(|uri| uri.scheme_str() == Some(scheme))?;
            Some(format!("{}:{}", uri.host()?, uri.port_u16().unwrap_or(8848)))
        };
        let addresses = server.split(',').map(str::trim).map(address).collect::<Option<_>>()?;
        matches!(scheme, "http" | "https").then_some(Self { addresses, is_tls: scheme == "https" })
    }

    fn are_loopback(&self) -> bool {
        self.addresses.iter().all(|address| {
            let host = address.rsplit_once(':').map_or("", |(host, _)| host);
            let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
            host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
        })
    }

    /// Returns true if these are the addresses of the node that uses `data_dir`, which may listen on
    /// a non-loopback address only.
    fn belong_to(&self, data_dir: &Path) -> bool {
        let named = addresses(data_dir).unwrap_or_default();
        let is_named = |address: &String| named.iter().any(|it| it.to_string() == *address);
        self.addresses.iter().all(is_named)
    }

    /// Returns the connect timeout and the request timeout.
    fn timeouts(&self) -> (Duration, Duration) {
        if self.addresses.len() > 1 {
            (FAILOVER_CONNECT_TIMEOUT, FAILOVER_REQUEST_TIMEOUT)
        } else {
            (CONNECT_TIMEOUT, REQUEST_TIMEOUT)
        }
    }
}

/// A client for one node, or for several interchangeable nodes.
pub(super) struct Remote {
    endpoints: Endpoints,
    /// Index of the node to try first.
    preferred: AtomicUsize,
    client: HttpClient,
    /// The flag that names the nodes, for error messages.
    pub(super) flag: &'static str,
    /// The key of its operator, where it is on this machine, and the file that has it.
    key: Mutex<Option<String>>,
    key_file: Option<PathBuf>,
    proof: Mutex<Option<Proof>>,
    /// Name and password of who logs in.
    login: Option<(String, String)>,
    /// Set once that is done: until then all requests wait for it.
    first_login: OnceCell<bool>,
}

impl Remote {
    /// Creates a client for Quorate with the first available credential: a password, a token, the
    /// node's operator key, or the cluster secret.
    pub(super) fn open(reach: &Reach) -> Result<Self, String> {
        let Reach { server, ca_file, secret_file, token_file, token, username, data_dir, .. } =
            reach;
        let (endpoints, mut tls) = Self::configure(server, ca_file.as_deref())?;
        if let Some((tls, certificate)) = tls.as_mut().zip(reach.certificate_file.clone()) {
            *tls = showing(tls, certificate, reach.key_file.clone())?;
        }
        // The operator key is valid only from the node's own host and must not pass through a proxy.
        let is_local = endpoints.are_loopback() || endpoints.belong_to(data_dir);
        let proxies = if is_local { ProxySettings::default() } else { ProxySettings::from_env() };
        let mut server =
            Self::connect(endpoints, tls, proxies).map_err(|error| error.to_string())?;
        if let Some(name) = username {
            let password = ask(&format!("Password of {name}: "))?;
            let password = password.trim_end_matches(['\r', '\n']).to_owned();
            server.login = Some((name.clone(), password));
            return Ok(server);
        }
        let read = |path: &String| {
            let text = saved::read(path.as_ref(), None)?;
            Ok::<_, String>(text.trim().to_owned())
        };
        let given = || token.as_ref().map(|token| token.trim().to_owned());
        let token = token_file.as_ref().map(read).transpose()?.or_else(given);
        if token.is_none() && is_local {
            server.key_file = Some(data_dir.join(OPERATOR_KEY));
            server.renew_key();
        }
        let secret = secret_file.as_deref().map(ClusterSecret::read).transpose()?;
        let secret = secret.map(|secret| Proof::Secret(secret.header_text()));
        server.proof = Mutex::new(token.map(Proof::Token).or(secret));
        Ok(server)
    }

    /// A node has another key after each start. Whether there is one that was not known.
    fn renew_key(&self) -> bool {
        let Some(file) = &self.key_file else { return false };
        let read = std::fs::read_to_string(file).ok();
        let mut key = self.key.lock();
        let is_new = read.is_some() && *key != read;
        *key = read;
        is_new
    }

    /// Creates a client without credentials, for example for a Nacos server.
    pub(super) fn new(server: &str, ca_file: Option<&Path>) -> Result<Self, String> {
        let (endpoints, tls) = Self::configure(server, ca_file)?;
        Self::connect(endpoints, tls, ProxySettings::from_env()).map_err(|error| error.to_string())
    }

    /// Parses the server addresses and, for `https://`, loads the CA certificates.
    fn configure(
        server: &str,
        ca_file: Option<&Path>,
    ) -> Result<(Endpoints, Option<ClientConfig>), String> {
        let endpoints = Endpoints::parse(server)
            .ok_or_else(|| format!("{server}: write http://HOST:PORT, or https://HOST:PORT"))?;
        if !endpoints.is_tls {
            return Ok((endpoints, None));
        }
        let known = ca_file.map(authorities).transpose().map_err(|fault| fault.reason)?;
        Ok((endpoints, Some(trust(&known.unwrap_or_default())?)))
    }

    fn connect(
        endpoints: Endpoints,
        tls: Option<ClientConfig>,
        proxies: ProxySettings,
    ) -> Result<Self, HttpError> {
        let (connect_timeout, _) = endpoints.timeouts();
        let client = HttpClient::new(HttpClientOptions { tls, proxies, connect_timeout })?;
        Ok(Self::with_client(endpoints, client))
    }

    fn with_client(endpoints: Endpoints, client: HttpClient) -> Self {
        Self {
            endpoints,
            preferred: AtomicUsize::new(0),
            client,
            flag: "--server",
            key: Mutex::default(),
            key_file: None,
            proof: Mutex::default(),
            login: None,
            first_login: OnceCell::new(),
        }
    }

    /// Returns a second client for the same nodes with the same credentials.
    pub(super) fn again(&self) -> Self {
        Self {
            preferred: AtomicUsize::new(self.preferred.load(Ordering::Relaxed)),
            flag: self.flag,
            key: Mutex::new(self.key.lock().clone()),
            key_file: self.key_file.clone(),
            proof: Mutex::new(self.proof.lock().clone()),
            login: self.login.clone(),
            ..Self::with_client(self.endpoints.clone(), self.client.clone())
        }
    }

    /// Returns a client for another node, with the same TLS settings and token or secret.
    pub(super) fn at(&self, address: &str) -> Result<Self, String> {
        let (endpoints, _) = Self::configure(address, None)?;
        let endpoints = Endpoints { is_tls: self.endpoints.is_tls, ..endpoints };
        let proof = Mutex::new(self.proof.lock().clone());
        Ok(Self { proof, ..Self::with_client(endpoints, self.client.clone()) })
    }

    /// Shows this token from now on.
    pub(super) fn show(&self, token: &str) {
        *self.proof.lock() = Some(Proof::Token(token.to_owned()));
    }

    pub(super) async fn get(&self, path: &str) -> Result<Answer, String> {
        self.ask(Method::GET, path, (JSON, Bytes::new())).await
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<Answer, String> {
        self.ask(Method::POST, path, (JSON, body.to_string().into())).await
    }

    /// Sends a form, as `name=value&…`.
    pub(super) async fn post_form(&self, path: &str, form: String) -> Result<Answer, String> {
        self.ask(Method::POST, path, (FORM, form.into())).await
    }

    /// The same in the place of what is there.
    pub(super) async fn put_form(&self, path: &str, form: String) -> Result<Answer, String> {
        self.ask(Method::PUT, path, (FORM, form.into())).await
    }

    pub(super) async fn delete(&self, path: &str) -> Result<Answer, String> {
        self.ask(Method::DELETE, path, (JSON, Bytes::new())).await
    }

    async fn ask(
        &self,
        method: Method,
        path: &str,
        (form, body): (&str, Bytes),
    ) -> Result<Answer, String> {
        self.send(&OutgoingRequest { method, path, form, body, headers: &[] }).await
    }

    /// Logs in who has a password. Whether there is a new token.
    async fn log_in(&self) -> Result<bool, String> {
        let Some((name, password)) = &self.login else { return Ok(false) };
        let form = format!("username={}&password={}", encoded(name), encoded(password));
        let (path, body) = ("/v3/auth/user/login", form.into());
        let login = OutgoingRequest { method: Method::POST, path, form: FORM, body, headers: &[] };
        let answer = self.send_to_one(&login).await?;
        let told: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        match told["accessToken"].as_str() {
            Some(token) if token != NO_TOKEN => {
                self.show(token);
                Ok(true)
            }
            // Nobody there has to say who it is.
            Some(_) => Ok(false),
            None => {
                let said = String::from_utf8_lossy(&answer.body);
                Err(format!("{name} is not let in: {}", said.trim()))
            }
        }
    }

    /// Sends anything, and once more where the key or the token had ended.
    pub(super) async fn send(&self, message: &OutgoingRequest<'_>) -> Result<Answer, String> {
        self.first_login.get_or_try_init(|| self.log_in()).await?;
        let answer = self.send_to_one(message).await?;
        if matches!(answer.status, 401 | 403) && (self.renew_key() || self.log_in().await?) {
            return self.send_to_one(message).await;
        }
        Ok(answer)
    }

    /// Sends a request to the preferred node. If that fails, tries the other nodes in turn, unless the
    /// request is a write that may have been applied.
    async fn send_to_one(&self, message: &OutgoingRequest<'_>) -> Result<Answer, String> {
        let addresses = &self.endpoints.addresses;
        let is_read = message.method == Method::GET;
        let first = self.preferred.load(Ordering::Relaxed);
        let (mut errors, mut unavailable) = (Vec::new(), None);
        for (at, address) in addresses.iter().enumerate().cycle().skip(first).take(addresses.len())
        {
            let mut result = self.exchange(address, message).await;
            // The server may have closed an idle connection just as it was reused.
            if is_read && matches!(result, Err(HttpError::Interrupted(_))) {
                result = self.exchange(address, message).await;
            }
            let may_be_applied = match result {
                Ok(answer) if !(502..=504).contains(&answer.status) => {
                    self.preferred.store(at, Ordering::Relaxed);
                    return Ok(answer);
                }
                Ok(answer) => {
                    unavailable = Some(answer);
                    !is_read
                }
                Err(error) => {
                    errors.push(format!("{address}: {error}{}", self.advice(&error)));
                    !is_read && !error.is_unsent()
                }
            };
            self.preferred.store((at + 1) % addresses.len(), Ordering::Relaxed);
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
            HttpError::Interrupted(_) if self.endpoints.is_tls => {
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

    /// Sends one authenticated request to `address` and reads the response.
    async fn exchange(
        &self,
        address: &str,
        message: &OutgoingRequest<'_>,
    ) -> Result<Answer, HttpError> {
        let OutgoingRequest { method, path, form, body, headers } = message;
        let scheme = if self.endpoints.is_tls { "https" } else { "http" };
        let url = Url::parse(&format!("{scheme}://{address}{path}"))
            .map_err(|error| HttpError::Setup(error.to_string()))?;
        let authorization = self.authorization(&url, message)?;
        let mut headers = headers.to_vec();
        headers.push(("content-type", form));
        headers.extend(authorization.as_deref().map(|value| ("authorization", value)));
        let (_, timeout) = self.endpoints.timeouts();
        let request =
            HttpRequest { method: method.clone(), url, headers, body: body.clone(), timeout };
        let response = self.client.send(request).await?;
        let status = response.status().as_u16();
        let revision = response.headers().get("quorate-revision");
        let revision = revision.and_then(|it| it.to_str().ok()?.parse().ok());
        // Backups and exports are as large as the cluster's data.
        Ok(Answer { status, revision, body: response.body(usize::MAX).await? })
    }

    /// Returns the value of the `Authorization` header, if there is a credential.
    fn authorization(
        &self,
        url: &Url,
        message: &OutgoingRequest<'_>,
    ) -> Result<Option<String>, HttpError> {
        match (&*self.key.lock(), &*self.proof.lock()) {
            (Some(token), _) | (None, Some(Proof::Token(token))) => {
                Ok(Some(format!("Bearer {token}")))
            }
            (None, Some(Proof::Secret(secret))) => {
                // Sign the path as it is sent: parsing a URL may percent-encode more characters.
                let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
                let path = &format!("{}{query}", url.path());
                let OutgoingRequest { method, body, .. } = message;
                let request = signature::SignedRequest { method: method.as_str(), path, body };
                signature::sign(secret.as_bytes(), &request).map(Some).map_err(HttpError::Setup)
            }
            (None, None) => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_accepts_urls_and_addresses() {
        for (server, want) in [
            ("http://127.0.0.1:8848", Some("127.0.0.1:8848")),
            ("http://node-1", Some("node-1:8848")),
            ("node-1:18848", Some("node-1:18848")),
            ("http://[::1]:1/", Some("[::1]:1")),
            ("https://node-1", Some("node-1:8848")),
            ("http://a:1, b,http://c:3/nacos", Some("a:1 b:8848 c:3")),
            ("http://a:1,https://b:1", None),
            ("ftp://node-1", None),
            ("", None),
        ] {
            let made = Remote::new(server, None).ok();
            let is_secure = made.as_ref().is_some_and(|made| made.endpoints.is_tls);
            assert_eq!(is_secure, server.starts_with("https"), "{server}");
            let made = made.map(|made| made.endpoints.addresses.join(" "));
            assert_eq!(made.as_deref(), want, "{server}");
        }
    }
}
