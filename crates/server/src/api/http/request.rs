//! The parts of a request that handlers of all APIs read.
//!
//! - [`body`]: buffers the body within its limits. [`unread_body`] handles one that is left unread.
//! - [`credentials`], [`sender`]: the caller.
//! - [`client_address`], [`forwarded`], [`read_source`]: the client's address and application.
//! - [`precheck`]: whether a dry run is a step of a real write.

pub(crate) mod body;
pub(crate) mod client_address;
pub(crate) mod credentials;
pub(crate) mod forwarded;
pub(crate) mod precheck;
pub(crate) mod read_source;
pub(crate) mod sender;
pub(crate) mod unread_body;
