//! The transport of a peer call: a TCP connection, or the simulated network.

use std::error::Error as _;
use std::future::poll_fn;
use std::iter::successors;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, StdError, http};
use tonic::transport::{Channel, Endpoint, Error};

use super::tls::{PeerConnectError, PeerSecurity, Stream};
use super::{WRONG_RECIPIENT, WRONG_SECRET, wrong_port};
use crate::host::Simulation;
use crate::resolver::PEERS;

/// The destination of a client's calls.
#[derive(Debug, Clone)]
pub(crate) enum PeerTransport {
    /// A TCP connection.
    Connection(Arc<PeerChannel>),
    /// An address in the simulated network.
    Simulated(Arc<dyn Simulation>, Arc<str>),
}

/// A request extension that counts the bytes of the response as they arrive.
#[derive(Debug, Clone)]
pub(super) struct ReceivedBytes(pub(super) watch::Sender<u64>);

impl ReceivedBytes {
    fn count(self, body: Body) -> Body {
        Body::new(body.map_frame(move |frame| {
            if let Some(data) = frame.data_ref() {
                self.0.send_modify(|bytes| *bytes += data.len() as u64);
            }
            frame
        }))
    }
}

/// A gRPC connector for one address.
#[derive(Debug, Clone)]
pub(super) struct Dialer {
    pub(super) address: Arc<str>,
    pub(super) security: Option<PeerSecurity>,
    /// Timeout for the name lookup and the TCP connection.
    pub(super) timeout: Duration,
}

impl Service<http::Uri> for Dialer {
    type Response = TokioIo<Stream>;
    type Error = PeerConnectError;
    type Future = BoxFuture<Self::Response, PeerConnectError>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), PeerConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Uri) -> Self::Future {
        let Self { address, security, timeout } = self.clone();
        Box::pin(async move {
            Ok(TokioIo::new(match security {
                Some(security) => security.connect(&address, timeout).await?,
                None => Stream::Left(PEERS.connect(&address, timeout).await?),
            }))
        })
    }
}

/// A channel that connects on first use, and again after a failure.
#[derive(Debug)]
pub(crate) struct PeerChannel {
    endpoint: Endpoint,
    dialer: Dialer,
    channel: Mutex<Channel>,
}

impl PeerChannel {
    pub(super) fn new(endpoint: Endpoint, dialer: Dialer) -> Arc<Self> {
        let channel = Mutex::new(endpoint.connect_with_connector_lazy(dialer.clone()));
        Arc::new(Self { endpoint, dialer, channel })
    }

    async fn call(
        self: Arc<Self>,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, StdError> {
        let mut channel = self.channel.lock().clone();
        poll_fn(|context| channel.poll_ready(context)).await?;
        let response = channel.call(request).await.map_err(classify_error)?;
        // Another node has taken over the peer's old IP address. That connection never fails, so
        // replace it, which resolves the name again.
        let status = Status::from_header_map(response.headers());
        if status.is_some_and(|status| status.message() == WRONG_RECIPIENT) {
            *self.channel.lock() = self.endpoint.connect_with_connector_lazy(self.dialer.clone());
        }
        Ok(response)
    }
}

/// Converts a transport error caused by a secret mismatch or a wrong port into the matching status.
fn classify_error(error: Error) -> StdError {
    let mut causes = successors(error.source(), |&cause| std::error::Error::source(cause));
    match causes.find_map(|cause| cause.downcast_ref::<PeerConnectError>()) {
        Some(PeerConnectError::SecretMismatch) => Box::new(Status::unauthenticated(WRONG_SECRET)),
        Some(PeerConnectError::WrongPort) => Box::new(wrong_port::status()),
        Some(PeerConnectError::MissingCertificate | PeerConnectError::Io(_)) | None => {
            Box::new(error)
        }
    }
}

impl Service<http::Request<Body>> for PeerTransport {
    type Response = http::Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<http::Response<Body>, StdError>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let counter = request.extensions_mut().remove::<ReceivedBytes>();
        let response = match self {
            Self::Connection(channel) => Box::pin(Arc::clone(channel).call(request)),
            Self::Simulated(network, address) => network.call(address, request),
        };
        let Some(counter) = counter else { return response };
        Box::pin(async move { Ok(response.await?.map(|body| counter.count(body))) })
    }
}
