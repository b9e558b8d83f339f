//! The reason for which the server ends a connection on purpose.

use tokio::time::Instant;

use super::Connection;

/// The reason determines how long the connection's instances stay, and how its end is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::api::grpc) enum CloseReason {
    /// The server asked or forced the client to use another node.
    Moved { since: Instant },
    /// The client must reconnect, so that it authenticates and registers again.
    Reauthentication,
    /// The client's API token has expired, or the overlap of its password has ended.
    CredentialExpired,
    /// The client's password or API token was revoked, or its user was disabled or deleted.
    CredentialRevoked,
}

impl Connection {
    /// Records the reason for closing the connection, and returns whether it is the first. Later
    /// reasons are ignored.
    pub(in crate::api::grpc) fn set_close_reason(&self, reason: CloseReason) -> bool {
        self.close_reason.set(reason).is_ok()
    }

    /// Returns `None` unless the server has decided to end the connection. A timeout sets no reason.
    pub(in crate::api::grpc) fn close_reason(&self) -> Option<CloseReason> {
        self.close_reason.get().copied()
    }

    pub(in crate::api::grpc) fn close_with(&self, reason: CloseReason) {
        self.set_close_reason(reason);
        self.close();
    }

    /// Closes the connection so that the client reconnects and authenticates.
    pub(in crate::api::grpc) fn force_reconnect(&self) {
        self.close_with(CloseReason::Reauthentication);
    }

    /// Returns the time at which the server asked or forced the client to use another node.
    pub(in crate::api::grpc) fn moving_since(&self) -> Option<Instant> {
        match self.close_reason()? {
            CloseReason::Moved { since } => Some(since),
            CloseReason::Reauthentication
            | CloseReason::CredentialExpired
            | CloseReason::CredentialRevoked => None,
        }
    }
}
