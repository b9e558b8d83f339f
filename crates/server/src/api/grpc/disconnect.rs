//! Decides when a client has left, and distinguishes that from a move to another connection.

use std::time::Duration;

use quorate_raft::ephemeral::grace::Disconnect;
use quorate_raft::node::Node;

/// Time after which a connection that ignores a `ConnectResetRequest` is closed. The Python SDK
/// ignores all of them, and the Go SDK those without an address.
pub const RESET_TIMEOUT: Duration = Duration::from_secs(3);
/// Idle time after which a liveness check (`ClientDetectionRequest`) is sent.
pub const IDLE: Duration = Duration::from_secs(20);
/// Timeout for the response to a liveness check.
pub const DETECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The Go and Java SDKs reconnect twice if both their stream and their health check fail. They close
/// the first new connection within this time, which allows for one connect timeout.
const SECOND_RECONNECT_AGE: Duration = Duration::from_secs(4);
/// Maximum age of a connection that replaces one that its client has closed. The Python SDK does
/// this after a slow reconnect, because its health check has started a second one.
pub(super) const REPLACEMENT_AGE: Duration = Duration::from_secs(3);

/// A closed connection on which a client had registered instances.
#[derive(Debug, Clone, Copy)]
pub struct ClosedConnection<'a> {
    /// The SDK's name and version, such as `Nacos-Java-Client:v2.5.1`.
    pub sdk: &'a str,
    pub age: Duration,
    /// Whether this node asked or forced the client to use another node.
    pub is_sent_away: bool,
    /// Whether this node closed it so that the client authenticates again.
    pub must_authenticate: bool,
}

impl ClosedConnection<'_> {
    /// Returns the way in which the connection ended. `has_successor` returns whether the client has
    /// a newer connection to this node, younger than the given age, that it has not used yet.
    pub fn classify(
        &self,
        node: &Node,
        has_successor: impl FnOnce(Duration) -> bool,
    ) -> Disconnect {
        let is_replaced =
            || self.sdk.starts_with("Nacos-Python-Client") && has_successor(REPLACEMENT_AGE);
        let is_brief = self.age < SECOND_RECONNECT_AGE;
        // A client also leaves by itself if this node rejects its requests.
        if self.is_sent_away || !node.may_serve() || is_replaced() {
            Disconnect::Moved
        } else if self.must_authenticate {
            Disconnect::Reauthentication
        } else if is_brief && self.sdk.starts_with("Nacos-Go-Client") {
            Disconnect::GoReconnect
        } else if is_brief && self.sdk.starts_with("Nacos-Java-Client") {
            Disconnect::JavaReconnect
        } else {
            Disconnect::Closed
        }
    }
}
