//! A minimal hyper server that serves as a baseline. It uses HTTP/1.1 and two worker threads, and
//! sends a fixed response with the headers of a config read. It holds long polls until any publish
//! arrives, then completes them all.

use std::convert::Infallible;
use std::io::Write as _;

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Default response size. Equal to the size of the values in the read benchmarks.
pub(crate) const BODY_BYTES: usize = 128;

/// The headers of a config read, with values of the usual length.
const HEADERS: [(&str, &str); 8] = [
    ("config-type", "text"),
    ("content-md5", "5d41402abc4b2a76b9719d911017c592"),
    ("pragma", "no-cache"),
    ("expires", "Thu, 01 Jan 1970 00:00:00 GMT"),
    ("cache-control", "no-cache,no-store"),
    ("last-modified", "Thu, 01 Jan 1970 00:00:00 GMT"),
    ("quorate-revision", "1234567"),
    ("content-type", "text/plain;charset=UTF-8"),
];

/// Serves until killed. Prints the listen address as the first line of stdout.
pub(crate) fn serve() -> anyhow::Result<()> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    // The accept loop runs on a worker, not on the thread that waits here.
    runtime.block_on(async {
        let mut tasks = JoinSet::new();
        tasks.spawn(accept());
        tasks.join_next().await.context("no task")??
    })
}

async fn accept() -> anyhow::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut out = std::io::stdout();
    writeln!(out, "{}", listener.local_addr()?)?;
    out.flush()?;
    let mut connections = JoinSet::new();
    let publishes = watch::Sender::new(0_u64);
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let publishes = publishes.clone();
        connections.spawn(async move {
            let service = service_fn(|request| handle(request, &publishes));
            // Ignore connection errors, because the load generator reports them.
            drop(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await);
        });
        while connections.try_join_next().is_some() {}
    }
}

/// Responds to `GET /N` with N bytes, to a publish with `true`, and otherwise with [`BODY_BYTES`]
/// bytes.
async fn handle(
    request: Request<Incoming>,
    publishes: &watch::Sender<u64>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    if request.method() == Method::POST {
        if request.uri().path().ends_with("/listener") {
            // Hold the long poll until the next publish. An error means that the process is
            // exiting.
            drop(publishes.subscribe().changed().await);
        } else {
            publishes.send_modify(|count| *count += 1);
            return Ok(Response::new(Full::new(Bytes::from_static(b"true"))));
        }
    }
    static BODY: [u8; 64 * 1024] = [b'v'; 64 * 1024];
    let length = request.uri().path().trim_start_matches('/').parse().unwrap_or(BODY_BYTES);
    let body = BODY.get(..length).unwrap_or(&BODY);
    let mut response = Response::new(Full::new(Bytes::from_static(body)));
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    Ok(response)
}
