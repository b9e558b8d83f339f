//! What is agreed upon is changed upon what this node has read. When somebody else was faster, the change is made anew
//! upon what that one wrote.

use quorate_core::command::Command;
use quorate_core::kind::cell::CellWrite;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::config::propose;
use crate::failure::{Failure, Subject};

/// Writes what `decide` makes of the state, all or none, and gives what it said with the revision. No writes:
/// all is as it should be.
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

/// The same for any command that says what it expects to be there. `None`: all is as it should be.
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
            // This node has applied what the other one wrote.
            Err(failure) if is_late(&failure) && Instant::now() < deadline => {}
            Err(failure) => return Err(failure.into()),
        }
    }
}

/// Whether somebody else was faster.
pub(crate) const fn is_late(failure: &Failure) -> bool {
    matches!(failure, Failure::CasMismatch { .. } | Failure::Exists { .. } | Failure::Absent { .. })
}
