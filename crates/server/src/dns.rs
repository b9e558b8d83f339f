//! Services over DNS, for clients that know nothing else: UDP and TCP on one port (`dns_listen`).
//! What a name means is decided by [`names`], what is answered by [`answer`]; here are the sockets.
//! Read only, and for names below `quorate.` and `nacos.` alone: everything else is refused.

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

/// Largest question: names are short, and nothing else is in it.
const QUESTION_BYTES: usize = 4096;
/// Connections at one time.
const CONNECTIONS: usize = 256;
/// So often names are read anew for one question: more only where this process is held up each time. Who has
/// no answer asks again.
const TRIES: usize = 3;
/// How long one may be silent, or take to accept an answer.
const PATIENCE: Duration = Duration::from_secs(10);

/// What all questions share.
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

/// Answers until `stop`.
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
        // What a client's closed port reports is no reason to end.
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
        // With all in use the others wait in the listener's queue.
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

/// Questions and answers one after the other, each behind its length.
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
