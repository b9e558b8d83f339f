//! Rejects the instance reads of gRPC clients while this node's lists are incomplete.

use tokio::time::Instant;

use super::Server;
use super::connection::Connection;
use super::payload::GrpcError;

/// Nacos's code `UN_REGISTER`. It makes the Java, Go and Python SDKs connect to their next server,
/// and repeat the request there.
const UNREGISTERED: u64 = 301;
const SERVER_ERROR: u64 = 500;

/// Fails unless the instance lists are complete. The error moves the client if another node is ready.
pub(super) async fn admit(server: &Server, connection: &Connection) -> Result<(), GrpcError> {
    let Err(failure) = server.app.require_instance_lists().await else { return Ok(()) };
    let message = failure.client_message().unwrap_or_else(|| failure.to_string());
    let code = if server.app.node.is_ready() {
        SERVER_ERROR
    } else {
        connection.with_services(|services| services.redirected_at = Some(Instant::now()));
        UNREGISTERED
    };
    Err(GrpcError::new(code, message))
}
