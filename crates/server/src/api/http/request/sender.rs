//! The sender of an HTTP request.

use std::net::IpAddr;

use crate::auth::Caller;

/// The caller of a request and its network addresses.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) peer: IpAddr,
    /// The client's verified address: `peer` (the socket's remote address), or the address that a
    /// trusted proxy reported.
    pub(crate) address: IpAddr,
    pub(crate) caller: Caller,
    /// Whether the request is administrative and is recorded in the audit log.
    pub(crate) is_audited: bool,
}

impl Client {
    /// Returns whether the `username` parameter may be stored as the author of a change, which is
    /// the case only while access control is off. In the other modes clients send credentials, and
    /// a `username` that did not authenticate may be a password in the wrong field.
    pub(crate) const fn is_username_author(&self) -> bool {
        self.caller.is_unrestricted()
    }
}

/// Error for an administrative request that is neither local nor authorized by a permission.
pub(crate) const LOCAL_ONLY: &str =
    "access control is not enforced, so this request is accepted only from the node's own host";
