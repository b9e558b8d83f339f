//! Requests to a node, or to the next one of several.

mod line;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, Uri};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;

pub(super) use self::line::Answer;

use self::line::Line;
use super::access::ask;
use super::data::saved;
use crate::access::{NO_TOKEN, signature};
use crate::config::ClusterSecret;
use crate::data_dir::OPERATOR_KEY;
use crate::health::addresses;
use crate::text::pairs::encoded;
use crate::tls::files::{authorities, showing, trust};

/// Past the node's own deadline for a change, so that its answer arrives.
const PATIENCE: Duration = Duration::from_secs(60);

/// How long one of several nodes may take to let somebody in, and to answer, before the next one is asked.
const CONNECT_PATIENCE: Duration = Duration::from_secs(5);
const NODE_PATIENCE: Duration = Duration::from_secs(10);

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

/// A node to ask, or several that stand for each other.
pub(super) struct Remote {
    /// Each `HOST:PORT`.
    addresses: Vec<String>,
    /// Which of them answered last.
    last: AtomicUsize,
    /// Connections that nobody uses: no more than there were requests at one time.
    idle: Mutex<Vec<Line>>,
    /// The flag that names it.
    pub(super) flag: &'static str,
    /// Who vouches for servers; `None`: connections are plain.
    trust: Option<TlsConnector>,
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
    /// A node, and the first proof that there is: a token, the operator's key, the cluster's secret.
    pub(super) fn open(reach: &Reach) -> Result<Self, String> {
        let Reach { server, ca_file, secret_file, token_file, token, username, data_dir, .. } =
            reach;
        let mut server = Self::new(server, ca_file.as_deref())?;
        if let Some((trust, certificate)) =
            server.trust.as_mut().zip(reach.certificate_file.clone())
        {
            let key = reach.key_file.clone();
            *trust = Arc::new(showing(trust.config(), certificate, key)?).into();
        }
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
        if token.is_none() && (server.is_here() || server.is_of(data_dir)) {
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

    fn is_here(&self) -> bool {
        self.addresses.iter().all(|address| {
            let host = address.rsplit_once(':').map_or("", |(host, _)| host);
            let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
            host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
        })
    }

    /// Whether the node of a data directory answers there: it may listen at one address of this machine alone.
    fn is_of(&self, data_dir: &Path) -> bool {
        let named = addresses(data_dir).unwrap_or_default();
        let is_named = |address: &String| named.iter().any(|it| it.to_string() == *address);
        self.addresses.iter().all(is_named)
    }

    /// A server of another kind, without a proof.
    pub(super) fn new(server: &str, ca_file: Option<&Path>) -> Result<Self, String> {
        let refused = || format!("{server}: write http://HOST:PORT, or https://HOST:PORT");
        // What the first says of how it is spoken to goes for all.
        let first = server.split(',').next().unwrap_or_default().trim();
        let scheme = first.split_once("://").map_or("http", |(scheme, _)| scheme);
        let mut addresses = Vec::new();
        for one in server.split(',').map(str::trim) {
            let text =
                if one.contains("://") { one.to_owned() } else { format!("{scheme}://{one}") };
            let uri: Uri = text.parse().map_err(|_| refused())?;
            let authority = uri.authority().ok_or_else(refused)?;
            if uri.scheme_str() != Some(scheme) {
                return Err(refused());
            }
            let port = authority.port_u16().unwrap_or(8848);
            addresses.push(format!("{}:{port}", authority.host()));
        }
        let trust = match scheme {
            "http" => None,
            "https" => {
                let known = ca_file.map(authorities).transpose().map_err(|fault| fault.reason)?;
                Some(Arc::new(trust(&known.unwrap_or_default())?).into())
            }
            _ => return Err(refused()),
        };
        Ok(Self {
            addresses,
            last: AtomicUsize::new(0),
            idle: Mutex::default(),
            flag: "--server",
            trust,
            key: Mutex::default(),
            key_file: None,
            proof: Mutex::default(),
            login: None,
            first_login: OnceCell::new(),
        })
    }

    /// The same nodes over other connections, asked with the same rights.
    pub(super) fn again(&self) -> Self {
        let (key, proof) = (self.key.lock().clone(), self.proof.lock().clone());
        Self {
            addresses: self.addresses.clone(),
            last: AtomicUsize::new(self.last.load(Ordering::Relaxed)),
            idle: Mutex::default(),
            flag: self.flag,
            trust: self.trust.clone(),
            key: Mutex::new(key),
            key_file: self.key_file.clone(),
            proof: Mutex::new(proof),
            login: self.login.clone(),
            first_login: OnceCell::new(),
        }
    }

    /// Another node, asked in the same way and with the same rights.
    pub(super) fn at(&self, address: &str) -> Result<Self, String> {
        let (trust, proof) = (self.trust.clone(), Mutex::new(self.proof.lock().clone()));
        Ok(Self { trust, proof, ..Self::new(address, None)? })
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

    /// Asks the node that answered last. When it is not well the next one is asked, unless this one may have
    /// changed something.
    async fn send_to_one(&self, message: &OutgoingRequest<'_>) -> Result<Answer, String> {
        let patience = if self.addresses.len() > 1 { NODE_PATIENCE } else { PATIENCE };
        let mut tries = self.addresses.len();
        loop {
            tries -= 1;
            let at = self.last.load(Ordering::Relaxed);
            let asked = tokio::time::timeout(patience, self.exchange(message)).await;
            let asked = asked.unwrap_or_else(|_| {
                let (all, flag) = (self.addresses.join(", "), self.flag);
                Err(format!("{all}: no answer within {patience:?}: name another node with {flag}"))
            });
            let is_well =
                matches!(&asked, Ok(Answer { status, .. }) if !(502..=504).contains(status));
            if is_well || self.addresses.len() == 1 {
                return asked;
            }
            // Others may have seen it before.
            let next = (at + 1) % self.addresses.len();
            if self.last.compare_exchange(at, next, Ordering::Relaxed, Ordering::Relaxed).is_ok() {
                self.idle.lock().clear();
            }
            if tries == 0 || message.method != Method::GET {
                return asked;
            }
        }
    }

    async fn exchange(&self, message: &OutgoingRequest<'_>) -> Result<Answer, String> {
        loop {
            let (line, is_kept) = match self.kept().await {
                Some(line) => (line, true),
                None => (self.connect().await?, false),
            };
            let address = line.address.clone();
            let request = self.request(&address, message)?;
            match line.ask(request).await {
                Ok((answer, line)) => {
                    self.idle.lock().extend(line);
                    return Ok(answer);
                }
                // The other side had ended the connection before anything was sent, or nothing is changed by
                // asking again.
                Err(error) if is_kept && (error.is_canceled() || message.method == Method::GET) => {
                }
                Err(error) => {
                    // Over TLS 1.3 a node refuses a certificate only after the client's handshake has ended.
                    let or = self.trust.as_ref().map_or("", |_| {
                        " If it wants a certificate of its clients, show one that it trusts with --certificate-file"
                    });
                    return Err(format!("{address}: {error}: is this Quorate's HTTP port?{or}"));
                }
            }
        }
    }

    /// A connection that is still open.
    async fn kept(&self) -> Option<Line> {
        loop {
            let mut line = self.idle.lock().pop()?;
            if line.is_open().await {
                return Some(line);
            }
        }
    }

    /// A connection to the node that answered last, or to the next one that does.
    async fn connect(&self) -> Result<Line, String> {
        let (count, last) = (self.addresses.len(), self.last.load(Ordering::Relaxed));
        let mut why = String::new();
        for at in (0..count).map(|step| (last + step) % count) {
            let Some(address) = self.addresses.get(at) else { break };
            let connected = if count == 1 {
                self.connect_to(address).await
            } else {
                let waited = tokio::time::timeout(CONNECT_PATIENCE, self.connect_to(address)).await;
                waited.unwrap_or_else(|_| Err(format!("no answer within {CONNECT_PATIENCE:?}")))
            };
            match connected {
                Ok(line) => {
                    self.last.store(at, Ordering::Relaxed);
                    return Ok(line);
                }
                Err(error) => {
                    let before = if why.is_empty() { "" } else { "; " };
                    why.push_str(&format!("{before}{address}: {error}"));
                }
            }
        }
        Err(why)
    }

    async fn connect_to(&self, address: &str) -> Result<Line, String> {
        let stream = TcpStream::connect(address).await;
        let stream = stream.map_err(|error| {
            let flag = self.flag;
            format!("no node answers there ({error}): name one with {flag} http://HOST:PORT")
        })?;
        let line = match &self.trust {
            None => Line::new(address.to_owned(), stream).await,
            Some(trust) => {
                let (host, _) = address.rsplit_once(':').unwrap_or_default();
                let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
                let name = name.map_err(|error| error.to_string())?;
                let stream = trust.connect(name, stream).await.map_err(|error| {
                    crate::tls::explain_handshake_error(&error).unwrap_or_else(|| {
                        format!("{error}: if the server does not use TLS, use http://")
                    })
                })?;
                Line::new(address.to_owned(), stream).await
            }
        };
        line.map_err(|error| error.to_string())
    }

    fn request(
        &self,
        address: &str,
        message: &OutgoingRequest<'_>,
    ) -> Result<Request<Full<Bytes>>, String> {
        let OutgoingRequest { method, path, form, body, headers } = message;
        let authorization = match (&*self.key.lock(), &*self.proof.lock()) {
            (Some(token), _) | (None, Some(Proof::Token(token))) => Some(format!("Bearer {token}")),
            (None, Some(Proof::Secret(secret))) => {
                let request = signature::SignedRequest { method: method.as_str(), path, body };
                Some(signature::sign(secret.as_bytes(), &request)?)
            }
            (None, None) => None,
        };
        let mut request = Request::builder()
            .method(method)
            .uri(*path)
            .header(HOST, address)
            .header(CONTENT_TYPE, *form);
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        for (name, value) in *headers {
            request = request.header(*name, *value);
        }
        request.body(Full::new(body.clone())).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_a_url_or_an_address() {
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
            let is_secure = made.as_ref().is_some_and(|made| made.trust.is_some());
            assert_eq!(is_secure, server.starts_with("https"), "{server}");
            let made = made.map(|made| made.addresses.join(" "));
            assert_eq!(made.as_deref(), want, "{server}");
        }
    }
}
