//! Atomic changes to several configs.

use quorate_core::command::{ChangeItem, Command, ExpectedRevision, Publish, Reply, Transaction};
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::applied::{self, AppliedWrite};
use super::listeners::{AwaitedListeners, DeliveryReport, Wait};
use super::propose::{propose_or_bypass, rehearse};
use super::validation::PublishedType;
use super::{await_types, capacity, content_check, resolve_type};
use crate::auth::{Allowed, Write};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::WriteMode;
use crate::domain::policy::emergency::Emergency;
use crate::domain::policy::enforce::PolicyOverride;

/// Maximum number of parts (publishes and deletions) in one atomic change. The state machine
/// applies all of them in one step.
pub const MAX_PARTS: usize = 1000;

/// The optional conditions of an atomic change.
#[derive(Debug, Default)]
pub(crate) struct ChangeOptions {
    /// The revisions that configs must have.
    pub(crate) expected: Vec<ExpectedRevision>,
    /// The records of `quorate apply` that are committed with the change.
    pub(crate) applied: Vec<AppliedWrite>,
    /// The bypass of the namespaces' policies. Validation still applies.
    pub(crate) emergency: Option<Emergency>,
    /// Whether a change to a policy may end a freeze.
    pub(crate) ends_freeze: bool,
    /// Whether the change redelivers what a rollout's revert has restored. Like that revert, it skips
    /// the policy and validation.
    pub(crate) is_recovery: bool,
    pub(crate) mode: WriteMode,
}

/// Applies several publishes and deletions atomically, under one revision. A dry run makes the
/// same checks, and returns the current revision.
///
/// # Errors
/// [`OperationError`], which includes the position of the failing item, starting at 1.
pub(crate) async fn change_with(
    node: &Node,
    items: Allowed<Write, Vec<ChangeItem>>,
    ChangeOptions { expected, applied, emergency, ends_freeze, is_recovery, mode }: ChangeOptions,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    applied::require_level(node, applied.len(), deadline).await?;
    if mode == WriteMode::DryRun {
        // A proposal would be applied after every acknowledged write.
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    }
    let mut items = items.into_key();
    let keeps_type = |item: &ChangeItem| match item {
        ChangeItem::Publish(publish) => publish.metadata.keeps_type,
        ChangeItem::Remove(_) => false,
    };
    let keys: Vec<_> = items.iter().map(|item| (item.key(), keeps_type(item))).collect();
    await_types(node, &keys, deadline).await?;
    let started = Instant::now();
    for item in &mut items {
        if let ChangeItem::Publish(Publish { key, content_type, metadata, .. }) = item {
            resolve_type(node, key, content_type, metadata);
        }
    }
    if !is_recovery {
        check(node, &items).await?;
    }
    let deadline = deadline + started.elapsed();
    let subject = Subject::Changes(items.len());
    let command = if expected.is_empty() && applied.is_empty() {
        Command::Changes(items)
    } else {
        let kv = applied.iter().map(AppliedWrite::to_kv).collect();
        let transaction = Transaction { expected, changes: items, kv, ..Transaction::default() };
        Command::Transaction(Box::new(transaction))
    };
    let exceptions = PolicyOverride { emergency: emergency.as_ref(), ends_freeze, is_recovery };
    match mode {
        WriteMode::Commit => propose_or_bypass(node, subject, command, exceptions, deadline).await,
        WriteMode::DryRun => rehearse(node, subject, command, exceptions, deadline).await,
    }
}

/// Checks validation rules and capacity before an atomic change is proposed.
///
/// # Errors
/// Those of [`content_check::check`] and [`capacity::check`], with the position of the failing item.
pub(crate) async fn check(node: &Node, items: &[ChangeItem]) -> Result<(), OperationError> {
    for (part, item) in (1..).zip(items) {
        if let ChangeItem::Publish(publish) = item {
            match check_content(node, publish).await {
                Err(OperationError::Invalid { text, .. }) => {
                    return Err(OperationError::Invalid { part, text });
                }
                checked => checked?,
            }
            // An atomic change can publish many configs, so let other tasks run between
            // validations.
            tokio::task::yield_now().await;
        }
    }
    capacity::check(node, &capacity::parts(items)).await
}

/// Checks the content of one publish, whose type has been resolved.
///
/// # Errors
/// Those of [`content_check::check`].
pub(crate) async fn check_content(node: &Node, publish: &Publish) -> Result<(), OperationError> {
    let Publish { key, content_type, content, metadata, .. } = publish;
    let kind = PublishedType { kind: *content_type, is_explicit: !metadata.keeps_type };
    content_check::check(node, key, kind, content, &metadata.encrypted_data_key).await
}

/// Applies the changes and, if `wait` is set, waits for the listeners of their keys. A dry run does
/// not wait.
///
/// # Errors
/// As [`change_with`].
pub(crate) async fn change_and_wait(
    node: &Node,
    items: Allowed<Write, Vec<ChangeItem>>,
    options: ChangeOptions,
    wait: Option<Wait>,
    deadline: Instant,
) -> Result<(Reply, Option<DeliveryReport>), OperationError> {
    let wait = wait.filter(|_| options.mode == WriteMode::Commit);
    let Some(Wait { percent, timeout }) = wait else {
        return Ok((change_with(node, items, options, deadline).await?, None));
    };
    let awaited = AwaitedListeners::of_changes(node, &items, percent, deadline).await;
    let reply = change_with(node, items, options, deadline).await?;
    let delivery = awaited.wait(node, reply.revision, Instant::now() + timeout).await;
    Ok((reply, Some(delivery)))
}
