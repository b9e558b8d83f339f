//! Where an issuer is reached: over TLS, or on this machine. Small answers of one status; no redirects.

use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::{CertificateDer, ServerName};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;

use crate::tls::files::trust;

const LONGEST_ANSWER: usize = 256 << 10;
/// Of the reason that is given for a refusal, in characters.
const LONGEST_REASON: usize = 200;

/// Where something is on the web: over TLS, or on this machine.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct WebAddress {
    is_secure: bool,
    host: String,
    port: u16,
    path: String,
}

/// What an issuer is asked beside the address.
#[derive(Debug, Default)]
pub(super) struct IssuerRequest {
    /// `Authorization`; empty: none.
    pub(super) authorization: String,
    /// Sent as a form; `None`: it is a `GET`.
    pub(super) form: Option<String>,
}

/// Why an issuer refuses (RFC 6749 §5.2).
#[derive(Deserialize)]
struct IssuerError {
    error: String,
    #[serde(default)]
    error_description: String,
}

impl WebAddress {
    /// Reads a URL.
    ///
    /// # Errors
    /// A text that says what is allowed.
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let refused =
            || format!("{url:?}: write https://HOST/PATH, or http:// for this machine alone");
        let uri: Uri = url.parse().map_err(|_| refused())?;
        let authority =
            uri.authority().filter(|it| !it.as_str().contains('@')).ok_or_else(refused)?;
        let host = authority.host().trim_matches(['[', ']']);
        let is_here = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let (is_secure, port) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") if is_here => (false, 80),
            _ => return Err(refused()),
        };
        let port = authority.port_u16().unwrap_or(port);
        let path = uri.path_and_query().map_or("/", |path| path.as_str()).to_owned();
        Ok(Self { is_secure, host: host.to_owned(), port, path })
    }

    /// Whether it is reached over TLS.
    pub(super) const fn is_secure(&self) -> bool {
        self.is_secure
    }

    /// Asks for what is there.
    ///
    /// # Errors
    /// What is wrong, for an operator.
    pub(super) async fn ask(
        &self,
        question: IssuerRequest,
        authorities: &[CertificateDer<'static>],
    ) -> Result<Bytes, String> {
        let Self { is_secure, host, port, .. } = self;
        let failed = |error: std::io::Error| format!("{host}:{port}: {error}");
        let found = lookup_host((&**host, *port)).await.map_err(failed)?;
        // Whatever this machine is called, nothing goes over a network in the clear.
        let found = found.filter(|at| *is_secure || at.ip().is_loopback());
        let found: Vec<SocketAddr> = found.collect();
        let stream = TcpStream::connect(&*found).await.map_err(failed)?;
        let answer = if *is_secure {
            let name = ServerName::try_from(host.clone()).map_err(|error| error.to_string())?;
            let connector = TlsConnector::from(Arc::new(trust(authorities)?));
            let stream = connector.connect(name, stream).await.map_err(failed)?;
            self.answer(question, stream).await
        } else {
            self.answer(question, stream).await
        };
        answer.map_err(|why| format!("{host}:{port}{}: {why}", self.path))
    }

    fn request(&self, question: IssuerRequest) -> Result<Request<Full<Bytes>>, String> {
        let IssuerRequest { authorization, form } = question;
        let host =
            if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        let mut request = Request::builder()
            .method(if form.is_some() { Method::POST } else { Method::GET })
            .uri(&*self.path)
            .header(HOST, format!("{host}:{}", self.port))
            .header(ACCEPT, "application/json")
            .header(CONNECTION, "close");
        if !authorization.is_empty() {
            request = request.header(AUTHORIZATION, authorization);
        }
        if form.is_some() {
            request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let body = form.unwrap_or_default().into();
        request.body(body).map_err(|error| error.to_string())
    }

    async fn answer(
        &self,
        question: IssuerRequest,
        stream: impl AsyncRead + AsyncWrite + Unpin,
    ) -> Result<Bytes, String> {
        let text = |error: hyper::Error| error.to_string();
        let shaken = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = shaken.map_err(text)?;
        let request = self.request(question)?;
        let answered = async {
            let response = sender.send_request(request).await.map_err(text)?;
            let status = response.status();
            let body = Limited::new(response.into_body(), LONGEST_ANSWER).collect().await;
            if status != StatusCode::OK {
                let body = body.map(http_body_util::Collected::to_bytes).unwrap_or_default();
                return Err(format!("it answers {status}{}", reason(&body)));
            }
            Ok(body.map_err(|error| error.to_string())?.to_bytes())
        };
        // The connection is driven until the answer is there; it may end before that is looked at.
        let mut answered = pin!(answered);
        tokio::select! {
            answer = &mut answered => answer,
            ended = connection => match ended {
                Ok(()) => answered.await,
                Err(error) => Err(text(error)),
            },
        }
    }
}

/// Reads what an issuer answers. Some write `null` for what they do not say.
pub(super) fn read<T: DeserializeOwned>(answer: &[u8]) -> serde_json::Result<T> {
    let mut answer: Value = serde_json::from_slice(answer)?;
    if let Value::Object(said) = &mut answer {
        said.retain(|_, value| !value.is_null());
    }
    serde_json::from_value(answer)
}

/// Why something was refused, behind a colon, if the answer says it.
fn reason(body: &[u8]) -> String {
    let Ok(IssuerError { error, error_description }) = read(body) else {
        return String::new();
    };
    let said = format!(": {error} {error_description}");
    let shown = said.chars().filter(|letter| !letter.is_control()).take(LONGEST_REASON);
    shown.collect::<String>().trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn issuers_are_reached_over_tls_or_here() {
        for (url, want) in [
            ("https://a.example", Some((true, "a.example", 443, "/"))),
            ("https://a.example:1/realms/x?y", Some((true, "a.example", 1, "/realms/x?y"))),
            ("http://127.0.0.1:5/x", Some((false, "127.0.0.1", 5, "/x"))),
            ("http://[::1]:5", Some((false, "::1", 5, "/"))),
            ("http://localhost", Some((false, "localhost", 80, "/"))),
            ("http://a.example", None),
            ("http://169.254.169.254/latest", None),
            ("http://127.0.0.1@a.example/", None),
            ("file:///etc/passwd", None),
            ("a.example", None),
            ("", None),
        ] {
            let read = WebAddress::parse(url).ok();
            let read = read.as_ref().map(|it| (it.is_secure, &*it.host, it.port, &*it.path));
            assert_eq!(read, want, "{url}");
        }
    }

    #[test]
    fn reasons_are_short_and_one_line() {
        let long = format!(r#"{{"error":"a\nb","error_description":"{}"}}"#, "x".repeat(999));
        for more in ["", r#","error_description":null"#] {
            let refused = format!(r#"{{"error":"invalid_grant"{more}}}"#);
            assert_eq!(reason(refused.as_bytes()), ": invalid_grant");
        }
        assert!(reason(long.as_bytes()).starts_with(": ab xxx") && reason(b"<html>").is_empty());
        assert_eq!(reason(long.as_bytes()).chars().count(), LONGEST_REASON);
    }
}
