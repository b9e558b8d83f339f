//! The ways in which a health check fails.

/// The reason that a health check did not succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CheckFailure {
    /// The instance's host name does not exist.
    Dns,
    ConnectionRefused,
    /// Connecting failed for another reason, such as an unreachable network.
    ConnectionFailed,
    /// Connecting timed out.
    Timeout,
    /// The instance accepted the connection, but sent no valid response in time.
    NoResponse,
    /// The HTTP status was not the expected one.
    HttpStatus(u16),
    /// The MySQL server rejected the connection, the login or the statement, or is read-only.
    MysqlError,
    /// The `probe_networks` setting or the default policy blocks the address, or it belongs to a
    /// Quorate node.
    NotAllowed,
    /// This node ran out of file descriptors or memory, or its name server failed.
    LocalResources,
}

/// A failed check and its Unix time in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FailedCheck {
    pub(crate) failure: CheckFailure,
    pub(crate) time_ms: u64,
}
