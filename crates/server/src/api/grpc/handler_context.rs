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
