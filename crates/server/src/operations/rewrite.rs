//! Optimistic read-modify-write of replicated state. On a conflict, reads the state again and
//! retries until the deadline.

use quorate_core::command::Command;
use quorate_core::kind::cell::CellWrite;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::config::propose;
use crate::failure::{Failure, Subject};

/// Atomically commits the writes that `decide` derives from the state, and returns its result with
/// the revision. If there are no writes, nothing is proposed.
///
/// # Errors
/// Those of `decide`, and [`Failure`] of the write.
pub(crate) async fn rewrite<T, E: From<Failure>>(
    node: &Node,
    subject: Subject,
    deadline: Instant,
    mut decide: impl FnMut(&State) -> Result<(Vec<CellWrite>, T), E>,
) -> Result<(T, Revision), E> {
    let as_command = |state: &State| {
        let (writes, done) = decide(state)?;
        Ok(((!writes.is_empty()).then_some(Command::WriteCells(writes)), done))
    };
    compare_and_set(node, subject, deadline, as_command).await
}

/// Like [`rewrite`], but for any command that has preconditions. If `decide` returns no command,
/// nothing is proposed.
///
/// # Errors
/// Those of `decide`, and [`Failure`] of the write.
pub(crate) async fn compare_and_set<T, E: From<Failure>>(
    node: &Node,
    subject: Subject,
    deadline: Instant,
    mut decide: impl FnMut(&State) -> Result<(Option<Command>, T), E>,
) -> Result<(T, Revision), E> {
    loop {
        let (command, done) = decide(&node.store().freeze())?;
        let Some(command) = command else { return Ok((done, node.store().revision())) };
        match propose(node, subject.clone(), command, deadline).await {
            Ok(reply) => return Ok((done, reply.revision)),
            // This node has applied the conflicting write, so the retry sees it.
            Err(failure) if is_late(&failure) && Instant::now() < deadline => {}
            Err(failure) => return Err(failure.into()),
        }
    }
}

/// Returns whether a failure is a conflict with a concurrent write.
pub(crate) const fn is_late(failure: &Failure) -> bool {
    matches!(failure, Failure::CasMismatch { .. } | Failure::Exists { .. } | Failure::Absent { .. })
}
