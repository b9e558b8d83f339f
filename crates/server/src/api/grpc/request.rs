//! The context and the output of a request handler, and the handling of large input.

use std::sync::Arc;

use super::Server;
use super::connection::Connection;
use super::payload::{GrpcError, JsonObject};
use crate::auth::Caller;
use crate::codec::lenient_json::JsonError;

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

/// Size above which parsing a request or building a response takes long enough (0.5 ms or more) to
/// move off the request threads.
pub(super) const LARGE_BYTES: usize = 256 * 1024;

/// Runs `read` inline, or on a blocking thread if the request is large.
pub(super) async fn off_thread<T: Send + 'static>(
    bytes: usize,
    read: impl FnOnce() -> Result<T, JsonError> + Send + 'static,
) -> Result<T, JsonError> {
    if bytes <= LARGE_BYTES {
        return read();
    }
    Box::pin(tokio::task::spawn_blocking(read)).await.unwrap_or(Err(JsonError::Malformed))
}

/// Truncates a client string to 128 characters, because each subscription keeps a copy.
pub(super) fn truncate(text: String) -> String {
    const MAX_CHARS: usize = 128;
    if text.len() <= MAX_CHARS { text } else { text.chars().take(MAX_CHARS).collect() }
}
