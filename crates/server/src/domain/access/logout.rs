//! Replicates the logout of a console session, so that every node rejects its cookie.

use quorate_raft::node::Node;
use tokio::time::Instant;

use super::transaction::read_versioned;
use super::users::with_ttl;
use crate::auth::{ConsoleSession, Logouts};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::kv::put;
use crate::domain::operation::propose::update_kv;
use crate::platform::clock;

/// Ends a session on all nodes by adding it to the user's replicated list of logouts. The list is
/// kept until every session in it would have expired anyway.
///
/// # Errors
/// [`OperationError`] of the write.
pub(crate) async fn log_out(
    node: &Node,
    session: &ConsoleSession,
    deadline: Instant,
) -> Result<(), OperationError> {
    let key = session.logouts_key();
    let written = update_kv(node, Subject::Access, deadline, |state| {
        let (logouts, revision) = read_versioned::<Logouts>(state, &key).unzip();
        let mut logouts = logouts.unwrap_or_default();
        if logouts.contains(session) {
            return Ok((Vec::new(), ()));
        }
        let now_ms = clock::unix_ms();
        logouts.add(session, now_ms);
        let expires = state.kv_entry(&key).and_then(|entry| entry.expires);
        let remaining_ms = expires.map_or(0, |at| at.0.saturating_sub(node.monotonic_time().0));
        let ttl_ms = session.logout_ttl_ms(now_ms).max(remaining_ms);
        let write = with_ttl(put(key.clone(), &logouts, revision), Some(ttl_ms));
        Ok::<_, OperationError>((vec![write], ()))
    });
    written.await.map(drop)
}
