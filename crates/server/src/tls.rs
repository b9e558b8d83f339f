//! TLS at the ports of clients. The same port takes plain connections, too: always those of this machine,
//! the others unless the setting `tls` says otherwise.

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

/// Until the first byte has come, and for a handshake.
const PATIENCE: Duration = Duration::from_secs(10);
/// The first byte of TLS; requests begin with a letter.
const HANDSHAKE: u8 = 0x16;
/// How often the files are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// What is spoken at a port.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Protocol {
    Http,
    Grpc,
}

/// A connection that has said how it goes on.
pub(crate) enum Arrival {
    Plain(TcpStream),
    Secure(Box<TlsStream<TcpStream>>),
    /// Plain, where TLS is required.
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

/// See the module.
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
    /// Reads the files. Blocking.
    ///
    /// # Errors
    /// What is wrong with them.
    pub(crate) fn new(files: Files, is_required: bool) -> Result<Self, Fault> {
        let acceptors = RwLock::new(Acceptors::of(&files.read()?)?);
        Ok(Self { files, is_required, acceptors })
    }

    /// Waits for a connection's first byte, and agrees upon keys if it is one of TLS.
    ///
    /// # Errors
    /// It says nothing, breaks off or does not agree.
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
            // Who has the address that was called is on this machine, too.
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

    /// Takes over what the files hold when it changes: new connections get it.
    pub(crate) async fn follow(self: Arc<Self>, expiry: Arc<Expiry>) {
        let take = |content: &Content| {
            *self.acceptors.write() = Acceptors::of(content)?;
            Ok(())
        };
        follow(self.files.clone(), expiry, take).await;
    }
}

/// Gives what files hold to who uses it, at first and when it changes. What does not fit is told, and the old
/// goes on.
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
