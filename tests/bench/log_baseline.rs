//! A baseline for replicated writes: three processes that do only what durability requires.
//!
//! Each accepts HTTP requests and passes the bodies to a fixed leader. The leader sends them to the
//! followers in batches, and a request is acknowledged once two processes have fsynced it. Nothing
//! is parsed, checksummed, stored or applied, and there are no elections. No replicated store can
//! be much faster on the same machine.
#![expect(clippy::disallowed_methods, reason = "the tasks run until the process is killed")]

use std::convert::Infallible;
use std::fs::File;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::{BufMut as _, Bytes};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};

use crate::cluster::{free_ports, node_address};
use crate::options::LogBaselineOptions;
use crate::process::Launch;

/// Size of the log file. It is written once at the start and then overwritten in a ring.
const LOG_BYTES: usize = 64 << 20;
/// Capacity of each queue, and the maximum number of requests in a batch.
const QUEUE: usize = 4096;
const FOLLOWERS: usize = 2;
const CONNECT_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The message types between the processes. Each message also has a number and a payload.
const FORWARD: u8 = 0;
const APPEND: u8 = 1;
const DURABLE: u8 = 2;
const COMMITTED: u8 = 3;

/// Request bodies that wait for a batch.
enum Proposal {
    /// One request of this process.
    Local(Bytes, oneshot::Sender<()>),
    /// Requests of a follower.
    Forwarded { follower: usize, count: u64, bodies: Vec<u8> },
}

/// Returns the HTTP addresses and launch commands of the three processes.
pub(crate) fn launches(directory: &Path) -> anyhow::Result<(Vec<SocketAddr>, Vec<Launch>)> {
    let (mut addresses, mut launches, mut leader) = (Vec::new(), Vec::new(), None);
    for node in 0..=FOLLOWERS {
        let ip = node_address(node);
        let [http, peer] = free_ports(ip, 2)?[..] else { anyhow::bail!("no free ports") };
        let (http, peer) = (SocketAddr::from((ip, http)), SocketAddr::from((ip, peer)));
        let leader = *leader.get_or_insert(peer);
        let mut arguments = vec!["log-only".into(), "--log-file".into()];
        arguments.push(directory.join(format!("log-{node}")).into_os_string());
        arguments.push(format!("--log-http={http}").into());
        arguments.push(format!("--log-leader={leader}").into());
        addresses.push(http);
        launches.push(Launch {
            program: std::env::current_exe()?.into(),
            arguments,
            environment: Vec::new(),
            log: directory.join(format!("node-{node}.log")),
        });
    }
    Ok((addresses, launches))
}

/// Serves until killed. The leader is the process whose IP address is that of `--log-leader`.
pub(crate) fn serve(options: &LogBaselineOptions) -> anyhow::Result<()> {
    let LogBaselineOptions { log_file: Some(path), log_http: Some(http), log_leader: Some(leader) } =
        options
    else {
        anyhow::bail!("the benchmark starts this server itself");
    };
    let log = Log::create(path)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (proposals, queue) = mpsc::channel(QUEUE);
        tokio::spawn(accept(TcpListener::bind(http).await?, proposals.clone()));
        if http.ip() == leader.ip() {
            lead(TcpListener::bind(leader).await?, log, proposals, queue).await
        } else {
            follow(*leader, log, queue).await
        }
    })
}

async fn accept(listener: TcpListener, proposals: mpsc::Sender<Proposal>) -> anyhow::Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let proposals = proposals.clone();
        tokio::spawn(async move {
            let service = service_fn(|request| handle(request, &proposals));
            // Ignore connection errors, because the load generator reports them.
            drop(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await);
        });
    }
}

async fn handle(
    request: Request<Incoming>,
    proposals: &mpsc::Sender<Proposal>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let replicate = async {
        let body = request.into_body().collect().await.ok()?.to_bytes();
        let (done, committed) = oneshot::channel();
        proposals.send(Proposal::Local(body, done)).await.ok()?;
        committed.await.ok()
    };
    let text = if replicate.await.is_some() { "true" } else { "false" };
    Ok(Response::new(Full::new(Bytes::from_static(text.as_bytes()))))
}

/// A log file and the thread that writes it.
struct Log {
    batches: mpsc::Sender<(u64, Bytes)>,
    /// The number of the last fsynced batch.
    durable: watch::Receiver<u64>,
}

impl Log {
    fn create(path: &Path) -> anyhow::Result<Self> {
        let file = File::create(path)?;
        // Write in pages, because overwriting part of a large page-cache folio dirties all of it.
        for offset in (0..LOG_BYTES).step_by(4096) {
            file.write_all_at(&[0; 4096], offset as u64)?;
        }
        file.sync_all()?;
        let (batches, mut queue) = mpsc::channel::<(u64, Bytes)>(QUEUE);
        let (report, durable) = watch::channel(0);
        std::thread::spawn(move || -> std::io::Result<()> {
            let (mut offset, mut queued) = (0, Vec::new());
            while queue.blocking_recv_many(&mut queued, QUEUE) > 0 {
                let mut last = 0;
                for (number, bytes) in queued.drain(..) {
                    offset = if offset + bytes.len() > LOG_BYTES { 0 } else { offset };
                    file.write_all_at(&bytes, offset as u64)?;
                    (offset, last) = (offset + bytes.len(), number);
                }
                file.sync_data()?;
                report.send_replace(last);
            }
            Ok(())
        });
        Ok(Self { batches, durable })
    }
}

fn message(kind: u8, number: u64, payload: &[u8]) -> Vec<u8> {
    let mut bytes = vec![kind];
    bytes.put_u64(number);
    bytes.put_u64(payload.len() as u64);
    bytes.put_slice(payload);
    bytes
}

async fn receive(peer: &mut BufReader<OwnedReadHalf>) -> anyhow::Result<(u8, u64, Vec<u8>)> {
    let (kind, number) = (peer.read_u8().await?, peer.read_u64().await?);
    let mut payload = vec![0; usize::try_from(peer.read_u64().await?)?];
    peer.read_exact(&mut payload).await?;
    Ok((kind, number, payload))
}

fn split(stream: TcpStream) -> anyhow::Result<(BufReader<OwnedReadHalf>, OwnedWriteHalf)> {
    stream.set_nodelay(true)?;
    let (reader, writer) = stream.into_split();
    Ok((BufReader::new(reader), writer))
}

async fn lead(
    listener: TcpListener,
    mut log: Log,
    proposals: mpsc::Sender<Proposal>,
    mut queue: mpsc::Receiver<Proposal>,
) -> anyhow::Result<()> {
    let (acknowledge, mut acknowledged) = watch::channel(0);
    let mut followers = Vec::new();
    for follower in 0..FOLLOWERS {
        let (mut reader, writer) = split(listener.accept().await?.0)?;
        followers.push((writer, 0));
        let (proposals, acknowledge) = (proposals.clone(), acknowledge.clone());
        tokio::spawn(async move {
            while let Ok((kind, count, bodies)) = receive(&mut reader).await {
                if kind == DURABLE {
                    acknowledge.send_modify(|last| *last = count.max(*last));
                } else {
                    drop(proposals.send(Proposal::Forwarded { follower, count, bodies }).await);
                }
            }
        });
    }
    let mut queued = Vec::new();
    for number in 1.. {
        queue.recv_many(&mut queued, QUEUE).await;
        let (mut batch, mut waiting) = (Vec::new(), Vec::new());
        for proposal in queued.drain(..) {
            match proposal {
                Proposal::Local(body, done) => {
                    batch.put_slice(&body);
                    waiting.push(done);
                }
                Proposal::Forwarded { follower, count, bodies } => {
                    batch.put_slice(&bodies);
                    followers.get_mut(follower).context("no such follower")?.1 += count;
                }
            }
        }
        let append = message(APPEND, number, &batch);
        log.batches.send((number, batch.into())).await?;
        for (writer, _) in &mut followers {
            writer.write_all(&append).await?;
        }
        log.durable.wait_for(|last| *last >= number).await?;
        acknowledged.wait_for(|last| *last >= number).await?;
        for (writer, count) in followers.iter_mut().filter(|(_, count)| *count > 0) {
            writer.write_all(&message(COMMITTED, std::mem::take(count), &[])).await?;
        }
        complete(waiting);
    }
    Ok(())
}

fn complete(requests: impl IntoIterator<Item = oneshot::Sender<()>>) {
    for done in requests {
        // Sending fails only if the client has disconnected.
        done.send(()).unwrap_or_default();
    }
}

async fn follow(
    leader: SocketAddr,
    log: Log,
    mut queue: mpsc::Receiver<Proposal>,
) -> anyhow::Result<()> {
    let (mut reader, mut writer) = loop {
        match TcpStream::connect(leader).await {
            Ok(stream) => break split(stream)?,
            Err(_) => tokio::time::sleep(CONNECT_RETRY_DELAY).await,
        }
    };
    let Log { batches, mut durable } = log;
    let waiting = Arc::new(Mutex::new(Vec::new()));
    let committed = Arc::clone(&waiting);
    tokio::spawn(async move {
        while let Ok((kind, number, payload)) = receive(&mut reader).await {
            if kind == APPEND {
                drop(batches.send((number, payload.into())).await);
            } else {
                complete(committed.lock().drain(..usize::try_from(number).unwrap_or(0)));
            }
        }
    });
    let mut queued = Vec::new();
    loop {
        let outgoing = tokio::select! {
            changed = durable.changed() => {
                changed?;
                message(DURABLE, *durable.borrow_and_update(), &[])
            }
            count = queue.recv_many(&mut queued, QUEUE) => {
                let mut bodies = Vec::new();
                for proposal in queued.drain(..) {
                    if let Proposal::Local(body, done) = proposal {
                        bodies.put_slice(&body);
                        waiting.lock().push(done);
                    }
                }
                message(FORWARD, count as u64, &bodies)
            }
        };
        writer.write_all(&outgoing).await?;
    }
}
