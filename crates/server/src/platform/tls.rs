//! TLS on the client ports. The same ports accept plaintext: always from this host, and from other
//! hosts unless the `tls` setting requires TLS.

pub(crate) mod expiry;
pub mod files;
mod handshake_queue;
mod key_type;
pub(crate) mod peers;
mod pem;
mod rejection_reason;
mod verifier;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::net::TcpStream;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

pub(crate) use self::rejection_reason::explain_handshake_error;

use self::expiry::ExpiryMonitor;
use self::files::{TlsFileError, TlsFiles, TlsPaths};
use self::handshake_queue::HandshakeQueue;
use super::fd_limit::is_localhost;
use crate::platform::blocking;
use crate::telemetry::metrics::Metrics;

/// Timeout for the first byte, and separately for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Handshakes per worker thread that may be ready to run at once. Each takes up to a millisecond.
const HANDSHAKES_PER_WORKER: usize = 4;
/// The first byte of a TLS handshake. A plaintext request starts with a letter.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;
/// Interval at which the certificate files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The application protocol of a port.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Protocol {
    Http,
    Grpc,
}

/// An accepted connection, classified by its first byte.
pub(crate) enum AcceptedStream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    /// A plaintext connection where TLS is required.
    PlaintextRejected(TcpStream),
}

struct Acceptors {
    http: TlsAcceptor,
    grpc: TlsAcceptor,
}

impl Acceptors {
    fn new(content: &TlsFiles) -> Result<Self, TlsFileError> {
        let http = content.server_config(b"http/1.1")?;
        let mut grpc = content.server_config(b"h2")?;
        // A gRPC client reconnects to another node or process, which cannot resume its session.
        grpc.send_tls13_tickets = 0;
        Ok(Self { http: Arc::new(http).into(), grpc: Arc::new(grpc).into() })
    }
}

/// The TLS acceptors of the client ports.
pub(crate) struct Tls {
    files: TlsPaths,
    is_required: bool,
    acceptors: RwLock<Acceptors>,
    handshakes: HandshakeQueue,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls").field("files", &self.files).finish_non_exhaustive()
    }
}

impl Tls {
    /// Loads the certificate files. Blocking.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub(crate) fn new(files: TlsPaths, is_required: bool) -> Result<Self, TlsFileError> {
        let acceptors = RwLock::new(Acceptors::new(&files.read()?)?);
        let workers = std::thread::available_parallelism().map_or(1, usize::from);
        let handshakes = HandshakeQueue::new(workers * HANDSHAKES_PER_WORKER);
        Ok(Self { files, is_required, acceptors, handshakes })
    }

    /// Waits for a connection's first byte, and performs the handshake if it starts TLS. Calls
    /// `on_handshake` before the handshake.
    ///
    /// # Errors
    /// The client times out or disconnects, or the handshake fails.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
        peer: IpAddr,
        protocol: Protocol,
        metrics: &Metrics,
        on_handshake: impl FnOnce(),
    ) -> io::Result<AcceptedStream> {
        let mut first = [0];
        timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await??;
        if first != [TLS_HANDSHAKE_BYTE] {
            // A client whose address equals the connection's local address is also on this host.
            let is_local = is_localhost(peer) || stream.local_addr()?.ip() == peer;
            if !is_local {
                metrics.plain_connections.inc();
            }
            let is_allowed = !self.is_required || is_local;
            return Ok(if is_allowed {
                AcceptedStream::Plain(stream)
            } else {
                AcceptedStream::PlaintextRejected(stream)
            });
        }
        on_handshake();
        let acceptor = match protocol {
            Protocol::Http => self.acceptors.read().http.clone(),
            Protocol::Grpc => self.acceptors.read().grpc.clone(),
        };
        let handshake = self.handshakes.run(|| async move {
            // Skip the signature if the client has reset the connection while it waited.
            stream.take_error()?.map_or(Ok(()), Err)?;
            acceptor.accept(stream).await
        });
        // The box keeps the handshake's state out of the task, which lives as long as the connection.
        let accepted = timeout(HANDSHAKE_TIMEOUT, Box::pin(handshake)).await?;
        let stream =
            accepted.ok_or_else(|| io::Error::other("too many TLS handshakes are waiting"))??;
        metrics.tls_connections.inc();
        Ok(AcceptedStream::Tls(Box::new(stream)))
    }

    /// Reloads the certificates when their files change. Only new connections are affected.
    pub(crate) async fn reload_on_change(self: Arc<Self>, expiry: Arc<ExpiryMonitor>) {
        let install = |content: &TlsFiles| {
            *self.acceptors.write() = Acceptors::new(content)?;
            Ok(())
        };
        watch_files(self.files.clone(), expiry, install).await;
    }
}

/// Passes the files' content to `install` at the start and after each change. Invalid content is
/// logged, and the previous certificates stay in use.
async fn watch_files(
    files: TlsPaths,
    expiry: Arc<ExpiryMonitor>,
    install: impl Fn(&TlsFiles) -> Result<(), TlsFileError>,
) {
    let mut ticks = interval(RELOAD_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut seen = None;
    loop {
        ticks.tick().await;
        let files = files.clone();
        let found = blocking::run(move || files.read()).await;
        let is_first = seen.is_none();
        if seen.as_ref() == Some(&found) {
            continue;
        }
        let installed = found.as_ref().map_err(Clone::clone).and_then(|content| {
            install(content)?;
            content
                .certificates_by_setting()
                .iter()
                .for_each(|(setting, certificates)| expiry.record(setting, certificates));
            Ok(())
        });
        seen = Some(found);
        match installed {
            Ok(()) if is_first => {}
            Ok(()) => tracing::info!("TLS certificates reloaded"),
            Err(TlsFileError { setting, reason }) => {
                tracing::error!(
                    setting,
                    error = reason,
                    "cannot reload TLS certificates; keeping the previous ones"
                );
            }
        }
    }
}
