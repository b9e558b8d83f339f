//! The macOS counterparts of the items in `linux.rs`.

use std::fs::File;
use std::path::PathBuf;
use std::{env, io};

use rustix::fs::fcntl_nocache;
use rustix::process::Rlimit;
use tokio::net::TcpStream;

/// From `sys/syslimits.h`.
const OPEN_MAX: u64 = 10_240;

/// Does nothing, because macOS has no `TCP_USER_TIMEOUT`.
pub(crate) fn set_send_timeout(_stream: &TcpStream, _timeout_ms: u32) -> io::Result<()> {
    Ok(())
}

/// Turns off caching for the file. Pages that are already cached stay in the cache.
pub(crate) fn bypass_page_cache(file: &File) -> io::Result<()> {
    Ok(fcntl_nocache(file, true)?)
}

/// Returns a soft limit on open files that the kernel honors. The hard limit is usually reported as
/// unlimited, although it is not. A higher soft limit that the user has set is kept.
pub(crate) fn highest_file_limit(limit: Rlimit) -> Option<u64> {
    Some(limit.maximum.unwrap_or(OPEN_MAX).min(OPEN_MAX).max(limit.current.unwrap_or(0)))
}

/// Returns the path from which this process was started.
pub(crate) fn own_executable() -> io::Result<PathBuf> {
    env::current_exe()
}

/// Returns an empty string, because macOS has no proc(5).
pub(crate) fn read_proc(_name: &str) -> String {
    String::new()
}

/// Reports no limit, so the caller's default applies.
pub(crate) fn memory_limit() -> Option<u64> {
    None
}

/// Returns `None`, because macOS has no files in memory.
pub fn memory_file() -> Option<(PathBuf, File)> {
    None
}
