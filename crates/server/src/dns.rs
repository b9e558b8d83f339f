//! Service discovery over DNS, for clients without a Nacos SDK. This module has the UDP and TCP
//! sockets, which share one port (`dns_listen`). [`names`] resolves names and [`answer`] builds
//! responses.
//!
//! The server is read-only and serves only names below `quorate.` and `nacos.`. It refuses all
//! other queries.

mod answer;
mod names;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft::room::{Who, accept};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::names::{Names, Old};
use crate::app::App;
use crate::listeners::DnsSockets;

/// Maximum size of a query, which holds little more than a short name.
const QUESTION_BYTES: usize = 4096;
/// Maximum number of concurrent TCP connections.
const CONNECTIONS: usize = 256;
/// Maximum number of index rebuilds for one query. More would be needed only if the process stalls
/// each time. A client that gets no response retries.
const TRIES: usize = 3;
/// Timeout for a TCP client to send a query or accept a response.
const PATIENCE: Duration = Duration::from_secs(10);

/// The state shared by all queries.
struct DnsServer {
    app: App,
    names: Names,
}

impl DnsServer {
    async fn answer(
        &self,
        question: &[u8],
        over: answer::Transport,
        from: IpAddr,
    ) -> Option<Vec<u8>> {
        let caller = self.app.access.caller_of_dns(from);
        let answer = || answer::answer((&self.app, &caller), &self.names, question, over);
        let mut answered = answer()?;
        for _ in 0..TRIES {
            if let Err(Old) = answered {
                self.names.renew(&self.app).await.ok()?;
                answered = answer()?;
            }
        }
        let answered = answered.ok()?;
        self.app.metrics.dns_answers.inc();
        Some(answered)
    }
}

/// Serves DNS until `stop` is canceled.
pub(crate) async fn serve(
    sockets: DnsSockets,
    app: App,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let server = Arc::new(DnsServer { app, names: Names::new() });
    let DnsSockets { udp, tcp } = sockets;
    let datagrams = datagrams(&udp, &server);
    let connections = connections(&tcp, &server, &tasks, &stop);
    tokio::select! {
        () = stop.cancelled() => {}
        () = datagrams => {}
        () = connections => {}
    }
}

async fn datagrams(socket: &UdpSocket, server: &DnsServer) {
    let mut question = [0; QUESTION_BYTES];
    loop {
        // An error caused by a client's closed port must not stop the loop.
        let Ok((length, from)) = socket.recv_from(&mut question).await else { continue };
        let question = question.get(..length).unwrap_or_default();
        if let Some(answer) = server.answer(question, answer::Transport::Udp, from.ip()).await
            && let Err(error) = socket.send_to(&answer, from).await
        {
            tracing::debug!(%error, "failed to send DNS response");
        }
    }
}

async fn connections(
    listener: &TcpListener,
    server: &Arc<DnsServer>,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) {
    let free = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        // At the limit, new connections wait in the listen backlog.
        let Ok(place) = Arc::clone(&free).acquire_owned().await else { return };
        let (stream, _) = accept(listener).await;
        let Some(room) = server.app.room().place(Who::Client) else { continue };
        let server = Arc::clone(server);
        let connection = async move {
            if let Err(error) = converse(stream, &server).await {
                tracing::trace!(%error, "DNS connection closed");
            }
            drop((place, room));
        };
        tasks.spawn(stop.clone().run_until_cancelled_owned(connection));
    }
}

/// Serves the length-prefixed queries of a TCP connection, one at a time.
async fn converse(mut stream: TcpStream, server: &DnsServer) -> io::Result<()> {
    let from = stream.peer_addr()?.ip();
    let mut question = [0; QUESTION_BYTES];
    loop {
        let length = usize::from(timeout(PATIENCE, stream.read_u16()).await??);
        let question = question.get_mut(..length).ok_or(io::ErrorKind::InvalidData)?;
        timeout(PATIENCE, stream.read_exact(question)).await??;
        let answer = server.answer(question, answer::Transport::Tcp, from).await;
        let Some(answer) = answer else { return Ok(()) };
        let length = u16::try_from(answer.len()).map_err(io::Error::other)?;
        let framed = [&length.to_be_bytes()[..], &answer].concat();
        timeout(PATIENCE, stream.write_all(&framed)).await??;
    }
}
