//! Baseline for the minimum cost of completing long polls: on a publish, a loop calls `send` once
//! per poll with a prebuilt response. It wakes no task and formats no header, so any additional
//! cost is a server's own overhead.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use anyhow::Context as _;
use parking_lot::Mutex;

/// The prebuilt response to a long poll. It has the same size as a real response for one key.
const CHANGED: &[u8] = b"HTTP/1.1 200 OK\r\npragma: no-cache\r\nexpires: Thu, 01 Jan 1970 00:00:00 GMT\r\n\
    cache-control: no-cache,no-store\r\ncontent-length: 33\r\ndate: Thu, 01 Jan 1970 00:00:00 GMT\r\n\r\n\
    shared-by-all%02DEFAULT_GROUP%01\n";
const PUBLISHED: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ntrue";
/// Stack size of each connection's thread, which sleeps while its long poll is held.
const STACK_BYTES: usize = 64 * 1024;

type HeldPolls = Mutex<Vec<Arc<TcpStream>>>;

/// Serves until killed. Prints the listen address as the first line of stdout.
pub(crate) fn serve() -> anyhow::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    // The default listen backlog is too small for thousands of simultaneous connections.
    rustix::net::listen(&listener, i32::MAX)?;
    writeln!(std::io::stdout(), "{}", listener.local_addr()?)?;
    let held = Arc::<HeldPolls>::default();
    loop {
        let (stream, _) = listener.accept()?;
        stream.set_nodelay(true)?;
        let held = Arc::clone(&held);
        // Ignore connection errors, because the load generator reports them.
        let serve = move || drop(handle_connection(&Arc::new(stream), &held));
        thread::Builder::new().stack_size(STACK_BYTES).spawn(serve)?;
    }
}

/// Holds the polls of one connection. Any other request is a publish.
fn handle_connection(stream: &Arc<TcpStream>, held: &HeldPolls) -> anyhow::Result<()> {
    let mut requests = BufReader::with_capacity(1024, &**stream);
    loop {
        if next_request(&mut requests)?.contains("/listener") {
            held.lock().push(Arc::clone(stream));
            continue;
        }
        (&**stream).write_all(PUBLISHED)?;
        for poll in std::mem::take(&mut *held.lock()) {
            // Ignore write errors, because the load generator counts missing responses.
            drop((&*poll).write_all(CHANGED));
        }
    }
}

/// Reads one request and returns its request line.
fn next_request(requests: &mut BufReader<&TcpStream>) -> anyhow::Result<String> {
    let mut lines = requests.lines();
    let first = lines.next().context("the connection has ended")??;
    let mut length = 0;
    for line in lines {
        let line = line?.to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(bytes) = line.strip_prefix("content-length:") {
            length = bytes.trim().parse()?;
        }
    }
    std::io::copy(&mut requests.take(length), &mut std::io::sink())?;
    Ok(first)
}
