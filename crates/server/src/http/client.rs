//! Who is at the other end of a request over HTTP.

use std::net::IpAddr;

use crate::access::Caller;

/// Who asks, and the other end of the connection.
#[derive(Debug, Clone)]
pub(super) struct Client {
    pub(super) peer: IpAddr,
    /// The peer, or the client address that a trusted proxy reported.
    pub(super) address: IpAddr,
    pub(super) caller: Caller,
    /// Whether what it asks for is of operators, and goes into the audit log.
    pub(super) is_noted: bool,
}

impl Client {
    /// Returns whether the `username` parameter may be stored as the author of a change. Once credentials are
    /// checked, a name that did not authenticate may be a misplaced password.
    pub(super) const fn is_username_author(&self) -> bool {
        self.caller.is_anybody()
    }
}

/// What is said of what only operators may do, where they have not proven to be some.
pub(super) const ONLY_HERE: &str =
    "access control is not enforced, so this request is accepted only from the node's own host";
