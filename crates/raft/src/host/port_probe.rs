//! Probes one of a peer's ports as a new client would use it.

use std::io::ErrorKind;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::resolver::PEERS;

/// Timeout for the connection, and again for the server's reaction.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The result of opening a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortState {
    /// The host refuses the connection, as after the process has stopped.
    Refused,
    /// No connection is established, as if the host had vanished.
    Unreachable,
    /// The kernel accepts the connection, but the process does not handle it.
    Hanging,
    /// A process handles the connection.
    Responding,
}

/// Connects, and ends the request at once. Every server then closes the connection, with or without
/// TLS, so the probe needs neither a protocol nor a credential.
pub(super) async fn probe(address: &str) -> PortState {
    let mut stream = match PEERS.connect(address, TIMEOUT).await {
        Ok(stream) => stream,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => return PortState::Refused,
        Err(_) => return PortState::Unreachable,
    };
    let reaction = async {
        stream.shutdown().await?;
        stream.read(&mut [0]).await
    };
    match timeout(TIMEOUT, reaction).await {
        // A reset is a reaction too.
        Ok(_) => PortState::Responding,
        Err(_) => PortState::Hanging,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn probe_tells_hanging_server_from_running_and_stopped_ones() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_to_end(&mut Vec::new()).await.unwrap();
        };
        assert_eq!(tokio::join!(probe(&address), serve).0, PortState::Responding);
        assert_eq!(probe(&address).await, PortState::Hanging);
        drop(listener);
        assert_eq!(probe(&address).await, PortState::Refused);
    }
}
