//! The transport of a peer call: a TCP connection, or the simulated network.

use std::error::Error as _;
use std::iter::successors;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::TryFutureExt;
use futures_util::future::{Either, MapErr};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, StdError, http};
use tonic::transport::channel::ResponseFuture;
use tonic::transport::{Channel, Error};

use super::tls::PeerConnectError;
use super::{WRONG_SECRET, wrong_port};
use crate::host::Simulation;

/// The destination of a client's calls.
#[derive(Debug, Clone)]
pub(crate) enum PeerTransport {
    /// A TCP connection.
    Connection(Channel),
    /// An address in the simulated network.
    Simulated(Arc<dyn Simulation>, Arc<str>),
}

type Mapped = MapErr<ResponseFuture, fn(Error) -> StdError>;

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
    type Future = Either<Mapped, BoxFuture<http::Response<Body>, StdError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        match self {
            Self::Connection(channel) => channel.poll_ready(context).map_err(Into::into),
            Self::Simulated(..) => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self {
            Self::Connection(channel) => {
                Either::Left(channel.call(request).map_err(classify_error as fn(Error) -> StdError))
            }
            Self::Simulated(network, address) => Either::Right(network.call(address, request)),
        }
    }
}
