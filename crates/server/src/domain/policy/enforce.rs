//! Decides whether the policies that this node has applied allow a direct config write, as opposed
//! to a rollout.

use std::collections::BTreeMap;

use quorate_core::command::{
    ChangeItem, Command, ExpectedPolicy, ExpectedRevision, GrayChange, Publish,
};
use quorate_core::key::GroupKey;
use quorate_core::model::policy::is_policy_key;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::document::PolicyDocument;
use super::emergency::Emergency;
use super::stored::NamespacePolicy;
use super::{dubbo_exemption, freeze_end};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::policy_violation::{DirectWrite, PolicyViolation};

/// The exceptions to a policy that a write has requested.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PolicyOverride<'a> {
    pub(crate) emergency: Option<&'a Emergency>,
    /// Whether a change to a policy may end a freeze. An emergency does not imply this.
    pub(crate) ends_freeze: bool,
    /// Whether the write redelivers what a rollout's revert has restored. No policy blocks either.
    pub(crate) is_recovery: bool,
}

impl PolicyOverride<'_> {
    pub(crate) const fn is_empty(&self) -> bool {
        self.emergency.is_none() && !self.ends_freeze && !self.is_recovery
    }
}

/// The result of checking a write that the policies allow.
pub(crate) struct PolicyDecision {
    /// The policy revisions on which the decision depends.
    pub(crate) policies: Vec<ExpectedPolicy>,
    /// The config versions on which exemptions from the policies depend.
    pub(crate) exempt: Vec<ExpectedRevision>,
    /// A namespace whose freeze the write ends.
    pub(crate) unfrozen: Option<String>,
}

/// One config or gray release that a command writes.
#[derive(Clone, Copy)]
pub(crate) struct WrittenPart<'a> {
    pub(crate) key: &'a GroupKey,
    kind: PartKind<'a>,
}

#[derive(Clone, Copy)]
enum PartKind<'a> {
    /// A publish of formal content.
    Publish(&'a Publish),
    Remove,
    GrayPublish,
    GrayRemove,
}

impl<'a> From<&'a ChangeItem> for WrittenPart<'a> {
    fn from(item: &'a ChangeItem) -> Self {
        let kind = match item {
            ChangeItem::Publish(publish) => PartKind::Publish(publish),
            ChangeItem::Remove(_) => PartKind::Remove,
        };
        Self { key: item.key(), kind }
    }
}

impl<'a> From<&'a GrayChange> for WrittenPart<'a> {
    fn from(change: &'a GrayChange) -> Self {
        match change {
            GrayChange::Publish(publish) => Self { key: &publish.key, kind: PartKind::GrayPublish },
            GrayChange::SetRule { key, .. } => Self { key, kind: PartKind::GrayPublish },
            GrayChange::Remove(remove) => Self { key: &remove.key, kind: PartKind::GrayRemove },
        }
    }
}

/// Returns the parts of a command in the order in which apply numbers them. Does not allocate.
pub(crate) fn parts(command: &Command) -> impl Iterator<Item = WrittenPart<'_>> {
    let mut single = None;
    let mut changes = &[][..];
    let mut grays = &[][..];
    match command {
        Command::Publish(it) => single = Some((&it.key, PartKind::Publish(it))),
        Command::Remove(it) => single = Some((&it.key, PartKind::Remove)),
        Command::PublishGray(it) => single = Some((&it.key, PartKind::GrayPublish)),
        Command::RemoveGray(it) => single = Some((&it.key, PartKind::GrayRemove)),
        Command::Changes(items) => changes = items,
        Command::Transaction(it) => (changes, grays) = (&it.changes, &it.grays),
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
    let single = single.map(|(key, kind)| WrittenPart { key, kind });
    let batched = changes.iter().map(WrittenPart::from).chain(grays.iter().map(WrittenPart::from));
    single.into_iter().chain(batched)
}

impl WrittenPart<'_> {
    /// Returns whether the part publishes a policy. That requires a transaction, so that a cluster
    /// in which some member would not enforce the policy rejects it.
    fn publishes_policy(self) -> bool {
        matches!(self.kind, PartKind::Publish(_) | PartKind::GrayPublish) && is_policy_key(self.key)
    }

    /// Returns whether the part ends a freeze, and rejects it unless that `is_intended`.
    fn check_freeze_end(
        self,
        node: &Node,
        now_ms: u64,
        is_intended: bool,
    ) -> Result<bool, PolicyViolation> {
        let next = match self.kind {
            _ if !is_policy_key(self.key) => return Ok(false),
            PartKind::Publish(publish) => Some(&*publish.content),
            PartKind::Remove => None,
            PartKind::GrayPublish | PartKind::GrayRemove => return Ok(false),
        };
        let state = node.store().snapshot();
        freeze_end::check(&state, self.key.namespace(), next, now_ms, is_intended)
    }

    /// Returns the version for which the policy exempts the part, if it does.
    fn exemption(self, node: &Node, policy: &NamespacePolicy) -> Option<ExpectedRevision> {
        if !policy.document().is_ok_and(PolicyDocument::exempts_dubbo) {
            return None;
        }
        let publish = match self.kind {
            PartKind::Publish(publish) => Some(publish),
            PartKind::Remove => None,
            PartKind::GrayPublish | PartKind::GrayRemove => return None,
        };
        dubbo_exemption::exempt(&node.store().snapshot(), self.key, publish)
    }

    const fn classify(self) -> DirectWrite {
        match self.kind {
            PartKind::Publish(_) | PartKind::Remove => DirectWrite::Config,
            PartKind::GrayPublish => DirectWrite::StartGray,
            PartKind::GrayRemove => DirectWrite::StopGray,
        }
    }

    fn check(self, policy: &NamespacePolicy, now_ms: u64) -> Result<(), PolicyViolation> {
        match self.kind {
            PartKind::GrayPublish if is_policy_key(self.key) => {
                Err(PolicyViolation::GrayPolicy { namespace: self.key.namespace().to_owned() })
            }
            PartKind::Publish(publish)
                if is_policy_key(self.key)
                    && policy.approvals_to_publish(&publish.content, now_ms) == 0 =>
            {
                Ok(())
            }
            PartKind::Publish(_)
            | PartKind::Remove
            | PartKind::GrayPublish
            | PartKind::GrayRemove => policy.check_direct_write(self.key, self.classify(), now_ms),
        }
    }
}

/// Checks the parts against the policies that this node has applied.
fn decide<'a>(
    node: &Node,
    parts: impl Iterator<Item = WrittenPart<'a>>,
    PolicyOverride { emergency, ends_freeze, is_recovery }: PolicyOverride<'_>,
) -> Result<PolicyDecision, OperationError> {
    let mut policies = BTreeMap::new();
    let mut exempt = Vec::new();
    let mut unfrozen = None;
    let now_ms = node.date().0;
    for (position, part) in (1..).zip(parts) {
        let namespace = part.key.namespace();
        let policy =
            policies.entry(namespace).or_insert_with(|| NamespacePolicy::current(node, namespace));
        let blocked =
            |violation| OperationError::Policy { part: position, violation: Box::new(violation) };
        if !is_recovery
            && !emergency.is_some_and(|emergency| emergency.covers(part.key))
            && let Err(violation) = part.check(policy, now_ms)
        {
            exempt.push(part.exemption(node, policy).ok_or_else(|| blocked(violation))?);
        }
        if part.check_freeze_end(node, now_ms, ends_freeze).map_err(blocked)? {
            unfrozen = Some(namespace.to_owned());
        }
    }
    let expected = |(namespace, policy): (&str, NamespacePolicy)| ExpectedPolicy {
        namespace: namespace.to_owned(),
        revision: policy.revision(),
    };
    Ok(PolicyDecision { policies: policies.into_iter().map(expected).collect(), exempt, unfrozen })
}

/// Checks one change against the policy that this node has applied.
///
/// # Errors
/// [`OperationError::Policy`].
pub(crate) fn check_change(
    node: &Node,
    item: &ChangeItem,
    exceptions: PolicyOverride<'_>,
) -> Result<(), OperationError> {
    decide(node, std::iter::once(item.into()), exceptions).map(drop)
}

/// Like [`decide`], but catches up with the leader before it blocks a write, because the policy may
/// have just been relaxed through another node.
///
/// # Errors
/// [`OperationError::Policy`], or [`OperationError::Read`] if this node cannot catch up.
pub(crate) async fn decide_current<'a, P: Iterator<Item = WrittenPart<'a>>>(
    node: &Node,
    parts: impl Fn() -> P,
    exceptions: PolicyOverride<'_>,
    deadline: Instant,
) -> Result<PolicyDecision, OperationError> {
    if let Ok(decision) = decide(node, parts(), exceptions) {
        return Ok(decision);
    }
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    decide(node, parts(), exceptions)
}

/// Returns whether a policy is involved in a command.
pub(crate) fn involves_policy(state: &State, command: &Command) -> bool {
    parts(command)
        .any(|part| part.publishes_policy() || state.policy(part.key.namespace()).is_some())
}

/// Checks changes against the policies without proposing them, so that a bulk change that needs
/// several commands is rejected before the first.
///
/// # Errors
/// [`OperationError::Policy`], or [`OperationError::Read`] if this node cannot catch up.
pub(crate) async fn check_changes(
    node: &Node,
    items: &[ChangeItem],
    deadline: Instant,
) -> Result<(), OperationError> {
    if node.store().with_state(State::has_policies) {
        let parts = || items.iter().map(WrittenPart::from);
        decide_current(node, parts, PolicyOverride::default(), deadline).await?;
    }
    Ok(())
}
