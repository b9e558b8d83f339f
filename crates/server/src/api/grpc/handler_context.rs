//! The context and the output of a request handler.

use std::sync::Arc;

use super::Server;
use super::connection::Connection;
use super::payload::{GrpcError, JsonObject};
use crate::auth::Caller;

/// The outcome of a handler and its response body.
#[derive(Debug)]
pub(super) struct HandlerOutput {
    pub(super) outcome: Result<(), GrpcError>,
    /// The response fields so far. `success` is appended later.
    pub(super) body: JsonObject,
}

/// The context of a request: the server, the connection and the caller.
#[derive(Clone, Copy)]
pub(super) struct RequestContext<'a> {
    pub(super) server: &'a Server,
    pub(super) connection: &'a Arc<Connection>,
    pub(super) caller: &'a Caller,
}

/// Truncates text sent by a client to 128 characters, to bound the memory of the copy that each
/// subscription keeps.
pub(super) fn truncate(text: String) -> String {
    const MAX_CHARS: usize = 128;
    if text.len() <= MAX_CHARS { text } else { text.chars().take(MAX_CHARS).collect() }
}
