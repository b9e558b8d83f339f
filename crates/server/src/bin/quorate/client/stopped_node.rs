//! Checks that the server at a data directory's address is the node of that directory.
//!
//! A running node of any release holds an exclusive lock on the file `LOCK`. Testing the lock takes
//! it for a moment if it is free, which would make a starting node fail. It is therefore tested only
//! after the address has responded: either the node already holds the lock, or another process has
//! its address.

use std::fs::File;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};

use super::endpoints::node_address;

/// Maximum wait for a connection, and for a response. A starting node takes the lock right after it
/// binds its address, so it holds the lock after this time even if it does not respond yet.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Fails if another process listens at the address of the stopped node in `data_dir`. An address
/// that accepts no connection is left to the command, which may wait for the node.
pub(super) fn check_address(data_dir: &Path) -> Result<()> {
    let address = node_address(data_dir)?;
    let Ok(mut stream) = TcpStream::connect_timeout(&address, PROBE_TIMEOUT) else { return Ok(()) };
    stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
    let request =
        format!("GET /quorate/v1/login HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    match stream.write_all(request.as_bytes()).and_then(|()| stream.read_exact(&mut [0])) {
        // The listener has closed, so the node may be restarting. A timeout is `WouldBlock`.
        Err(error) if error.kind() != ErrorKind::WouldBlock => Ok(()),
        Ok(()) | Err(_) => check_lock(data_dir),
    }
}

/// Fails if no node holds the lock of `data_dir`. Call this only after the node's address has
/// responded. A lock that cannot be tested counts as held.
pub(crate) fn check_lock(data_dir: &Path) -> Result<()> {
    if File::open(data_dir.join("LOCK")).is_ok_and(|file| file.try_lock_shared().is_ok()) {
        bail!(
            "the node in {} is not running, and another process has its address: start the node, \
             or pass --server",
            data_dir.display()
        );
    }
    Ok(())
}
