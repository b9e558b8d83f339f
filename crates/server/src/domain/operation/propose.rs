//! Proposes writes to the replicated state. On a conflict, an optimistic read-modify-write reads
//! the state again and retries until the deadline.

use std::sync::LazyLock;

use bytes::Bytes;
use quorate_core::capacity::Tenant;
use quorate_core::codec::encode_command;
use quorate_core::command::{Command, Outcome, Reply};
use quorate_core::model::dedup::MAX_REPLIES;
use quorate_core::model::kv::KvOp;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::error::ProposeError;
use quorate_raft::node::{MAX_COMMAND_BYTES, Node};
use tokio::time::Instant;

use super::error::{OperationError, Subject};
use crate::platform::fair_queue::{FairQueue, QueueSize};
use crate::platform::request_tenant;

/// A write takes one slot, and one more for each time that it has this size. All slots together hold
/// 8 MiB, which is what another tenant's write can have ahead of it.
const SLOT_BYTES: usize = 4 << 10;

/// The writes of this process. Raft's queues are first in, first out, so tenants take turns before
/// them. The slots are half of the proposals that Raft allows a node.
pub(crate) static WRITE_QUEUE: LazyLock<FairQueue> =
    LazyLock::new(|| FairQueue::new("pending writes", QueueSize { slots: 2048, places: 2048 }));

/// Whether a write is proposed, or stops after its checks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum WriteMode {
    #[default]
    Commit,
    DryRun,
}

impl WriteMode {
    /// Returns the mode for a request's `dryRun` field.
    pub(crate) const fn from_dry_run(is_dry_run: bool) -> Self {
        if is_dry_run { Self::DryRun } else { Self::Commit }
    }
}

/// Atomically commits the writes that `decide` derives from the state, and returns its result with
/// the revision. If there are no writes, nothing is proposed.
///
/// # Errors
/// Those of `decide`, and [`OperationError`] of the write.
pub(crate) async fn update_kv<T, E: From<OperationError>>(
    node: &Node,
    subject: Subject,
    deadline: Instant,
    mut decide: impl FnMut(&State) -> Result<(Vec<KvOp>, T), E>,
) -> Result<(T, Revision), E> {
    let as_command = |state: &State| {
        let (writes, output) = decide(state)?;
        Ok(((!writes.is_empty()).then_some(Command::KvTransaction(writes)), output))
    };
    compare_and_set(node, subject, deadline, as_command).await
}

/// Like [`update_kv`], but for any command that has preconditions. If `decide` returns no command,
/// nothing is proposed.
///
/// # Errors
/// Those of `decide`, and [`OperationError`] of the write.
pub(crate) async fn compare_and_set<T, E: From<OperationError>>(
    node: &Node,
    subject: Subject,
    deadline: Instant,
    mut decide: impl FnMut(&State) -> Result<(Option<Command>, T), E>,
) -> Result<(T, Revision), E> {
    loop {
        let (command, output) = decide(&node.store().snapshot())?;
        let Some(command) = command else { return Ok((output, node.store().revision())) };
        match propose(node, subject.clone(), command, deadline).await {
            Ok(reply) => return Ok((output, reply.revision)),
            // This node has applied the conflicting write, so the retry sees it.
            Err(failure) if is_conflict(&failure) && Instant::now() < deadline => {}
            Err(failure) => return Err(failure.into()),
        }
    }
}

/// Returns whether a failure is a conflict with a concurrent write.
pub(crate) const fn is_conflict(failure: &OperationError) -> bool {
    matches!(
        failure,
        OperationError::CasMismatch { .. }
            | OperationError::Exists { .. }
            | OperationError::NotFound { .. }
            | OperationError::PolicyChanged
    )
}

/// Proposes a command, and converts a rejection to an error.
///
/// # Errors
/// The [`OperationError`] variant indicates whether the write may have been applied.
pub(crate) async fn propose(
    node: &Node,
    subject: Subject,
    command: Command,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    let encoded = encode_command(&command);
    drop(command);
    let reply = propose_in_turn(node, &subject, encoded, deadline).await?;
    reply_to_result(reply, subject)
}

/// Proposes an encoded command when its tenant has its turn.
///
/// # Errors
/// [`OperationError::Propose`].
pub(crate) async fn propose_in_turn(
    node: &Node,
    subject: &Subject,
    command: Bytes,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    let failed = |cause| OperationError::Propose { subject: subject.clone(), cause };
    // The request's tenant lacks a namespace that was sent in a form.
    let tenant = || {
        if let Subject::Config(key) = subject {
            Tenant::namespace(key.namespace())
        } else {
            request_tenant::current()
        }
    };
    let slots = u32::try_from(1 + command.len() / SLOT_BYTES).unwrap_or(u32::MAX);
    let turn = WRITE_QUEUE.enter(tenant, QueueSize { slots, places: 1 }, deadline).await;
    let _turn = turn.ok_or_else(|| failed(ProposeError::Overloaded { limit: MAX_REPLIES }))?;
    node.propose_encoded(command, deadline).await.map_err(failed)
}

/// Returns the reply that a proposal of the command would get, by applying it to a copy of this
/// node's state. The reply has the current revision.
///
/// # Errors
/// [`OperationError::Propose`] if Raft would not accept the command.
pub(crate) fn predict_reply(
    node: &Node,
    subject: &Subject,
    command: &Command,
) -> Result<Reply, OperationError> {
    let bytes = encode_command(command).len();
    if bytes > MAX_COMMAND_BYTES {
        let cause = ProposeError::TooLarge { bytes, limit: MAX_COMMAND_BYTES };
        return Err(OperationError::Propose { subject: subject.clone(), cause });
    }
    check_quota(node, subject.clone(), command)?;
    let state = node.store().snapshot();
    Ok(Reply { revision: state.header().revision, ..state.dry_run(command).0.reply })
}

/// Checks a command against the data quota without proposing it.
///
/// # Errors
/// [`OperationError::Propose`] if the command does not fit.
pub(crate) fn check_quota(
    node: &Node,
    subject: Subject,
    command: &Command,
) -> Result<(), OperationError> {
    node.check_quota(command).map_err(|cause| OperationError::Propose { subject, cause })
}

/// Converts the state machine's reply to a result, in which a rejected command is an error.
///
/// # Errors
/// The failure that corresponds to the reply's outcome.
pub(crate) fn reply_to_result(reply: Reply, subject: Subject) -> Result<Reply, OperationError> {
    match reply.outcome {
        Outcome::Done => Ok(reply),
        Outcome::Absent => {
            Err(OperationError::NotFound { part: reply.version, revision: reply.revision })
        }
        Outcome::CasMismatch => Err(OperationError::CasMismatch { part: reply.version }),
        Outcome::Exists => Err(OperationError::Exists { part: reply.version }),
        Outcome::TooManyGrayReleases => Err(OperationError::TooManyGrayReleases),
        Outcome::InUse => Err(OperationError::InUse),
        Outcome::PolicyChanged => Err(OperationError::PolicyChanged),
        Outcome::InRollout => Err(OperationError::InRollout { rollout: reply.version }),
        Outcome::Superseded => Err(OperationError::Superseded { subject }),
    }
}
