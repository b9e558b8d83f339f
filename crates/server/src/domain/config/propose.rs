//! The single path by which the server proposes direct config writes, as opposed to rollouts.
//!
//! This node checks a write against the policies that it has applied, and proposes it as a
//! transaction that expects those policies. Apply rejects the write if a policy has been created,
//! changed or deleted since. The node has then applied that change, so it decides again. The same
//! holds for the stored version of a config whose write a policy exempts.

use quorate_core::codec::encode_command;
use quorate_core::command::{
    ChangeItem, Command, ExpectedPolicy, ExpectedRevision, GrayChange, Outcome, Reply, Transaction,
};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::kv::{KvOp, Table};
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use crate::domain::events::ring;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::{
    WriteMode, is_conflict, predict_reply, propose_in_turn, reply_to_result,
};
use crate::domain::policy::enforce::{
    PolicyDecision, PolicyOverride, WrittenPart, decide_current, involves_policy, parts,
};
use crate::domain::policy::freeze_end;

/// Maximum number of attempts of a write whose policy keeps changing.
const MAX_ATTEMPTS: usize = 8;

/// Proposes a command that writes configs or gray releases, unless a policy blocks it.
///
/// # Errors
/// [`OperationError::Policy`] means that nothing was written. Otherwise, the variant indicates
/// whether the write may have been applied.
pub(crate) async fn propose_config_write(
    node: &Node,
    subject: Subject,
    command: Command,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    if !node.store().with_state(|state| involves_policy(state, &command)) {
        let reply = propose_in_turn(node, &subject, encode_command(&command), deadline).await?;
        // A policy that this node had not applied yet makes the write take the path below.
        if reply.outcome != Outcome::PolicyChanged {
            return reply_to_result(reply, subject);
        }
    }
    // Boxed, so that this path does not enlarge the future of every plain write.
    let exceptions = PolicyOverride::default();
    Box::pin(write_transaction(node, subject, &command, exceptions, WriteMode::Commit, deadline))
        .await
}

/// Like [`propose_config_write`], but with exceptions. An emergency bypasses the policies, and is
/// recorded in the audit log and as an event.
///
/// # Errors
/// As [`propose_config_write`].
pub(crate) async fn propose_or_bypass(
    node: &Node,
    subject: Subject,
    command: Command,
    exceptions: PolicyOverride<'_>,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    if exceptions.is_empty() {
        return propose_config_write(node, subject, command, deadline).await;
    }
    Box::pin(write_transaction(node, subject, &command, exceptions, WriteMode::Commit, deadline))
        .await
}

/// Returns the result of [`propose_or_bypass`] without proposing the command. A rollout's lock is
/// reported only if neither a policy nor a limit blocks the write.
///
/// # Errors
/// As [`propose_config_write`].
pub(crate) async fn rehearse(
    node: &Node,
    subject: Subject,
    command: Command,
    exceptions: PolicyOverride<'_>,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    if exceptions.is_empty() && !node.store().with_state(|state| involves_policy(state, &command)) {
        return reply_to_result(predict_reply(node, &subject, &command)?, subject);
    }
    Box::pin(write_transaction(node, subject, &command, exceptions, WriteMode::DryRun, deadline))
        .await
}

fn unfrozen_event(namespace: String, changes: &[ChangeItem]) -> Option<KvOp> {
    let author = match changes.first()? {
        ChangeItem::Publish(publish) => &publish.source,
        ChangeItem::Remove(remove) => &remove.source,
    };
    Some(ring::append(freeze_end::event(namespace, author)))
}

/// Decides with the current policies, and writes a transaction that expects them. Decides again if
/// a policy or an exempt config changes in between.
async fn write_transaction(
    node: &Node,
    subject: Subject,
    command: &Command,
    exceptions: PolicyOverride<'_>,
    mode: WriteMode,
    deadline: Instant,
) -> Result<Reply, OperationError> {
    let last_config_part = u64::try_from(parts(command).count()).unwrap_or(u64::MAX);
    let mut attempts = 0;
    let emergency = exceptions.emergency;
    while attempts < MAX_ATTEMPTS {
        let PolicyDecision { policies, exempt, unfrozen } =
            decide_current(node, || parts(command), exceptions, deadline).await?;
        let mut transaction = Transaction { policies, ..to_transaction(command) };
        transaction.expected.extend_from_slice(&exempt);
        transaction.kv.extend(emergency.into_iter().flat_map(|it| it.record(node)));
        // A revision has only one event, and an emergency must not lose its own.
        let has_event = transaction.kv.iter().any(|write| write.key.table == Table::Event);
        if let Some(namespace) = unfrozen.filter(|_| !has_event) {
            transaction.kv.extend(unfrozen_event(namespace, &transaction.changes));
        }
        let transaction = Command::Transaction(Box::new(transaction));
        let reply = match mode {
            WriteMode::DryRun => predict_reply(node, &subject, &transaction)?,
            WriteMode::Commit => {
                let encoded = encode_command(&transaction);
                drop(transaction);
                propose_in_turn(node, &subject, encoded, deadline).await?
            }
        };
        match reply_to_result(reply, subject.clone()) {
            Err(OperationError::PolicyChanged) => attempts += 1,
            // Replicas of a provider start together, and one of them succeeds in each round.
            Err(OperationError::CasMismatch { .. })
                if is_outdated(node, &exempt) && Instant::now() < deadline => {}
            // Another write has advanced the audit log. Only one of several concurrent emergencies
            // succeeds in each round, so only the deadline limits these retries.
            Err(failure)
                if emergency.is_some()
                    && is_conflict(&failure)
                    && failure.part() > last_config_part => {}
            result => return result,
        }
    }
    Err(OperationError::PolicyChanged)
}

/// Returns whether this node has applied a later write of one of these configs.
fn is_outdated(node: &Node, versions: &[ExpectedRevision]) -> bool {
    node.store().with_state(|state| {
        versions
            .iter()
            .any(|it| state.config(&it.key).map(ConfigEntry::modify_revision) != it.revision)
    })
}

/// Returns a transaction with the same writes as a command.
fn to_transaction(command: &Command) -> Transaction {
    let mut transaction = Transaction::default();
    match command.clone() {
        Command::Publish(it) => transaction.changes.push(ChangeItem::Publish(it)),
        Command::Remove(it) => transaction.changes.push(ChangeItem::Remove(it)),
        Command::PublishGray(it) => transaction.grays.push(GrayChange::Publish(it)),
        Command::RemoveGray(it) => transaction.grays.push(GrayChange::Remove(it)),
        Command::Changes(items) => transaction.changes = items,
        Command::Transaction(it) => transaction = *it,
        // These write no config, so they never get here.
        Command::RaiseLevel { .. }
        | Command::Bootstrap { .. }
        | Command::RetireNodes { .. }
        | Command::Checkpoint
        | Command::SetNamespace(_)
        | Command::RemoveNamespace(_)
        | Command::TrimHistory(_)
        | Command::EvictHistory(_)
        | Command::KvTransaction(_) => {}
    }
    transaction
}

/// A write as a dry run evaluates it.
pub(crate) struct GuardedCommand {
    /// The command that would be proposed if the policies allow it.
    pub(crate) command: Command,
    /// Whether they do.
    pub(crate) verdict: Result<(), OperationError>,
}

/// Checks a command against the policies without proposing it.
pub(crate) async fn guard(node: &Node, command: Command, deadline: Instant) -> GuardedCommand {
    if !node.store().with_state(|state| involves_policy(state, &command)) {
        return GuardedCommand { command, verdict: Ok(()) };
    }
    let verdict = decide_current(node, || parts(&command), PolicyOverride::default(), deadline)
        .await
        .map(drop);
    GuardedCommand { command: with_current_policies(&node.store().snapshot(), command), verdict }
}

/// Returns the command in a form that the policies in `state` do not block, for a dry run.
pub(crate) fn with_current_policies(state: &State, command: Command) -> Command {
    if !involves_policy(state, &command) {
        return command;
    }
    let expected = |part: WrittenPart<'_>| {
        let namespace = part.key.namespace();
        ExpectedPolicy {
            namespace: namespace.to_owned(),
            revision: state.policy_revision(namespace),
        }
    };
    let policies = parts(&command).map(expected).collect();
    Command::Transaction(Box::new(Transaction { policies, ..to_transaction(&command) }))
}
