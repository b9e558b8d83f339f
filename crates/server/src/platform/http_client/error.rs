//! Errors of outgoing HTTP requests, classified by whether the request may have reached the server.

use std::error::Error;
use std::io;
use std::time::Duration;

use reqwest::Url;

use crate::platform::tls::explain_handshake_error;

/// The reason an HTTP request failed. Messages contain neither the URL nor any credentials.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HttpError {
    /// The client or the request could not be built.
    #[error("cannot create the request: {0}")]
    Setup(String),
    /// The named environment variable applies to the request but is not a usable proxy URL.
    #[error("{0} is not a valid proxy URL; use http://HOST:PORT or https://HOST:PORT")]
    InvalidProxy(&'static str),
    #[error("cannot connect: {0}")]
    Connect(String),
    #[error(
        "cannot connect through proxy {proxy}: {reason}; list the host in NO_PROXY to bypass it"
    )]
    Proxy { proxy: String, reason: String },
    /// The server closed the connection during the handshake or responded with another protocol.
    #[error("TLS handshake failed: the server did not respond with TLS")]
    NotTls,
    #[error("TLS handshake failed: {0}")]
    Handshake(String),
    #[error("no response within {0:?}")]
    Timeout(Duration),
    /// The connection failed, or the response was malformed, after the request was sent.
    #[error("no valid HTTP response: {0}")]
    Interrupted(String),
    #[error("the response exceeds the length limit of {0} bytes")]
    TooLarge(usize),
}

impl HttpError {
    /// Returns true if the server cannot have received the request. Otherwise the outcome is unknown.
    pub const fn is_unsent(&self) -> bool {
        !matches!(self, Self::Timeout(_) | Self::Interrupted(_) | Self::TooLarge(_))
    }

    pub(super) fn setup(error: &reqwest::Error) -> Self {
        Self::Setup(root_cause(error))
    }

    /// Converts the error of a request that was sent with `timeout`, through `proxy` if it is set.
    pub(super) fn classify(error: &reqwest::Error, proxy: Option<&Url>, timeout: Duration) -> Self {
        if error.is_builder() {
            return Self::setup(error);
        }
        let tls = causes(error).find_map(|cause| cause.downcast_ref::<rustls::Error>());
        let reason =
            tls.and_then(|tls| explain_handshake_error(tls)).unwrap_or_else(|| root_cause(error));
        if !error.is_connect() {
            return if error.is_timeout() {
                Self::Timeout(timeout)
            } else {
                Self::Interrupted(reason)
            };
        }
        let is_closed = causes(error)
            .filter_map(|cause| cause.downcast_ref::<io::Error>())
            .any(|cause| cause.kind() == io::ErrorKind::UnexpectedEof);
        let reason = if error.is_timeout() { "timed out".to_owned() } else { reason };
        match (tls, proxy) {
            (Some(rustls::Error::InvalidMessage(_)), _) => Self::NotTls,
            (Some(_), _) => Self::Handshake(reason),
            // Report only the origin of the proxy URL, which excludes its user name and password.
            (None, Some(proxy)) => {
                Self::Proxy { proxy: proxy.origin().ascii_serialization(), reason }
            }
            (None, None) if is_closed => Self::NotTls,
            (None, None) => Self::Connect(reason),
        }
    }
}

/// Returns an error and all its causes, including those that `io::Error::source` skips.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| {
        match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(wrapped) => Some(wrapped as &(dyn Error + 'static)),
            None => error.source(),
        }
    })
}

/// Returns the message of the innermost cause. The outermost message is left out because it quotes
/// the URL.
fn root_cause(error: &reqwest::Error) -> String {
    causes(error).skip(1).last().map_or_else(|| "request failed".to_owned(), ToString::to_string)
}
