//! TLS on the client ports. The same ports accept plaintext: always from this host, and from other
//! hosts unless the `tls` setting requires TLS.

pub(crate) mod expiry;
pub(crate) mod files;
mod key_type;
pub(crate) mod peers;
mod pem;
mod rejection;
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

pub(crate) use self::rejection::explain_handshake_error;

use self::expiry::Expiry;
use self::files::{Content, Fault, Files};
use crate::metrics::Metrics;
use crate::sockets::is_this_machine;

/// Timeout for the first byte, and separately for the handshake.
const PATIENCE: Duration = Duration::from_secs(10);
/// The first byte of a TLS handshake. A plaintext request starts with a letter.
const HANDSHAKE: u8 = 0x16;
/// Interval at which the certificate files are checked for changes.
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// The application protocol of a port.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Protocol {
    Http,
    Grpc,
}

/// An accepted connection, classified by its first byte.
pub(crate) enum Arrival {
    Plain(TcpStream),
    Secure(Box<TlsStream<TcpStream>>),
    /// A plaintext connection where TLS is required.
    Unwanted(TcpStream),
}

struct Acceptors {
    http: TlsAcceptor,
    grpc: TlsAcceptor,
}

impl Acceptors {
    fn of(content: &Content) -> Result<Self, Fault> {
        let acceptor = |protocol| content.config(protocol).map(|config| Arc::new(config).into());
        Ok(Self { http: acceptor(b"http/1.1")?, grpc: acceptor(b"h2")? })
    }
}

/// The TLS acceptors of the client ports.
pub(crate) struct Tls {
    files: Files,
    is_required: bool,
    acceptors: RwLock<Acceptors>,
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
    pub(crate) fn new(files: Files, is_required: bool) -> Result<Self, Fault> {
        let acceptors = RwLock::new(Acceptors::of(&files.read()?)?);
        Ok(Self { files, is_required, acceptors })
    }

    /// Waits for a connection's first byte, and performs the handshake if it starts TLS.
    ///
    /// # Errors
    /// The client times out or disconnects, or the handshake fails.
    pub(crate) async fn receive(
        &self,
        stream: TcpStream,
        peer: IpAddr,
        protocol: Protocol,
        metrics: &Metrics,
    ) -> io::Result<Arrival> {
        let mut first = [0];
        timeout(PATIENCE, stream.peek(&mut first)).await??;
        if first != [HANDSHAKE] {
            // A peer with the same address as the listener is also on this host.
            let is_here = is_this_machine(peer) || stream.local_addr()?.ip() == peer;
            if !is_here {
                metrics.plain_connections.inc();
            }
            let is_welcome = !self.is_required || is_here;
            return Ok(if is_welcome { Arrival::Plain(stream) } else { Arrival::Unwanted(stream) });
        }
        let acceptor = match protocol {
            Protocol::Http => self.acceptors.read().http.clone(),
            Protocol::Grpc => self.acceptors.read().grpc.clone(),
        };
        let stream = timeout(PATIENCE, acceptor.accept(stream)).await??;
        metrics.tls_connections.inc();
        Ok(Arrival::Secure(Box::new(stream)))
    }

    /// Reloads the certificates when their files change. Only new connections are affected.
    pub(crate) async fn follow(self: Arc<Self>, expiry: Arc<Expiry>) {
        let take = |content: &Content| {
            *self.acceptors.write() = Acceptors::of(content)?;
            Ok(())
        };
        follow(self.files.clone(), expiry, take).await;
    }
}

/// Passes the files' content to `take` at the start and after each change. Invalid content is
/// logged, and the previous certificates stay in use.
async fn follow(files: Files, expiry: Arc<Expiry>, take: impl Fn(&Content) -> Result<(), Fault>) {
    let mut ticks = interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut seen = None;
    loop {
        ticks.tick().await;
        let files = files.clone();
        let Ok(found) = tokio::task::spawn_blocking(move || files.read()).await else {
            continue;
        };
        let is_first = seen.is_none();
        if seen.as_ref() == Some(&found) {
            continue;
        }
        let taken = found.as_ref().map_err(Clone::clone).and_then(|content| {
            take(content)?;
            content.all().iter().for_each(|(setting, held)| expiry.note(setting, held));
            Ok(())
        });
        seen = Some(found);
        match taken {
            Ok(()) if is_first => {}
            Ok(()) => tracing::info!("TLS certificates reloaded"),
            Err(Fault { setting, reason }) => {
                tracing::error!(
                    setting,
                    error = reason,
                    "cannot reload TLS certificates; keeping the previous ones"
                );
            }
        }
    }
}
