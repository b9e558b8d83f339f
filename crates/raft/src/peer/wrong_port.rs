//! Detects that a peer address is really an HTTP or client gRPC port.
//!
//! The client gRPC port is not detected when it has TLS enabled and the nodes share a secret. It
//! then fails the handshake in the same way as a peer that requires a node certificate.

use std::io;
use std::time::Duration;

use rustls::{AlertDescription, Error};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::{Code, Status};

use crate::resolver::PEERS;

/// The message of the gRPC error that marks a call to a wrong port. It is created locally, and
/// never sent to another node.
const MESSAGE: &str = "not a peer port";

/// The remedy that every report of a wrong port includes.
pub(crate) const REMEDY: &str =
    "use the node's peer port (default 7848), not its HTTP or client gRPC port";

/// Returns the gRPC error for a call to an address that is not a peer port. Its code is not
/// `Unimplemented`, which callers treat as a peer's response to an unknown query.
pub(crate) fn status() -> Status {
    Status::unavailable(MESSAGE)
}

/// Returns whether a call failed because its address is not a peer port.
pub(crate) fn is_cause_of(status: &Status) -> bool {
    status.code() == Code::Unavailable && status.message() == MESSAGE
}

/// Returns whether a TLS handshake failed because the server replied in plaintext, or does not
/// offer HTTP/2. A secret or certificate mismatch causes neither.
pub(super) fn failed_handshake(error: &io::Error) -> bool {
    matches!(
        error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()),
        Some(
            Error::InvalidMessage(_)
                | Error::AlertReceived(AlertDescription::NoApplicationProtocol)
        )
    )
}

/// Returns whether an HTTP/1 server listens at `address`.
///
/// An HTTP port closes a plaintext HTTP/2 connection without a response, and so does a peer that
/// requires the cluster secret. Only an HTTP/1 request distinguishes them.
pub(crate) async fn serves_http(address: &str, timeout: Duration) -> bool {
    let probe = async {
        let mut stream = PEERS.connect(address, timeout).await?;
        stream.write_all(b"HEAD / HTTP/1.0\r\n\r\n").await?;
        let mut prefix = [0; 5];
        stream.read_exact(&mut prefix).await?;
        io::Result::Ok(&prefix == b"HTTP/")
    };
    matches!(tokio::time::timeout(timeout, probe).await, Ok(Ok(true)))
}
