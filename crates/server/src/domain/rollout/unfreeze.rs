//! Ends a namespace's freezes early: at once, or through a rollout if the policy requires approvals.
//!
//! A dated freeze is removed from the policy. A weekly freeze stays, and only its current period ends.
//! The policy is published in both cases, so its history shows who ended the freeze, and why.

use bytes::Bytes;
use quorate_core::command::{ChangeItem, Command, ExpectedRevision, Transaction, WriteSource};
use quorate_core::content::ContentType;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::error::ProposeError;
use quorate_raft::node::Node;
use serde_json::Value;
use tokio::time::Instant;

use super::affected;
use super::create::{self, Created, NewRollout, StrategyChoice};
use super::error::RolloutError;
use crate::auth::{Allowed, Caller, Write};
use crate::domain::config::propose::propose_or_bypass;
use crate::domain::config::{PublishRequest, check, stored_metadata};
use crate::domain::events::ring;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::policy_violation::PolicyViolation;
use crate::domain::policy::emergency::Emergency;
use crate::domain::policy::ended_periods::{self, FreezePeriod};
use crate::domain::policy::enforce::PolicyOverride;
use crate::domain::policy::fields::parse_json;
use crate::domain::policy::freeze::FreezeWindow;
use crate::domain::policy::freeze_end;
use crate::domain::policy::parser::parse_freeze;
use crate::domain::policy::stored::NamespacePolicy;

/// A request to end the freezes that are in effect.
pub(crate) struct Unfreeze {
    pub(crate) policy_key: Allowed<Write, GroupKey>,
    /// Whether to also remove the dated freezes that have not started.
    pub(crate) includes_scheduled: bool,
    pub(crate) emergency: Option<Emergency>,
    pub(crate) author: WriteSource,
}

/// The freezes that a request ends.
#[derive(Debug, Default)]
pub(crate) struct EndedFreezes {
    /// The dated freezes, as the policy had them.
    pub(crate) removed: Vec<Value>,
    pub(crate) periods: Vec<FreezePeriod>,
}

/// The result of [`unfreeze`].
pub(crate) struct Unfrozen {
    pub(crate) ended: EndedFreezes,
    pub(crate) revision: Revision,
    /// The rollout that ends the freezes once it is approved. `None` if they have ended.
    pub(crate) rollout: Option<Created>,
    pub(crate) warnings: Vec<String>,
}

/// Ends the freezes, or requests approval for that.
///
/// # Errors
/// [`RolloutError::Conflict`] if there is none, [`ProposeError::FeatureLevel`] if one is weekly and the
/// cluster cannot store its exception yet, and the errors of a publish. No freeze ends then.
pub(crate) async fn unfreeze(
    node: &Node,
    caller: &Caller,
    request: &Unfreeze,
    deadline: Instant,
) -> Result<Unfrozen, RolloutError> {
    // Catch up with the leader, because the freeze may have just been added through another node.
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    loop {
        match attempt(node, caller, request, deadline).await {
            // This node has applied the concurrent change of the policy, so the retry sees it.
            Err(RolloutError::Failed(OperationError::CasMismatch { .. }))
                if Instant::now() < deadline => {}
            result => return result,
        }
    }
}

async fn attempt(
    node: &Node,
    caller: &Caller,
    request: &Unfreeze,
    deadline: Instant,
) -> Result<Unfrozen, RolloutError> {
    let Unfreeze { policy_key, emergency, author, .. } = request;
    let namespace = policy_key.namespace();
    let state = node.store().snapshot();
    let now_ms = node.date().0;
    let entry = state.policy(namespace).ok_or_else(|| not_frozen(request))?;
    let (content, ended) = select(&state, entry, request, now_ms)?;
    let subject = Subject::Changes(1);
    if !ended.periods.is_empty() && !node.wait_for_level(ended_periods::LEVEL, deadline).await {
        let required = ended_periods::LEVEL;
        let cause = ProposeError::FeatureLevel { required, has: node.feature_level() };
        return Err(OperationError::Propose { subject, cause }.into());
    }
    let publish = PublishRequest {
        content_type: ContentType::parse_or_text("json"),
        metadata: stored_metadata(entry),
        ..PublishRequest::new(policy_key.clone(), content, author.clone())
    };
    check(node, &publish).await?;
    let changes = vec![ChangeItem::Publish(publish.into_publish())];
    let key = GroupKey::clone(policy_key);
    let approvals = NamespacePolicy::load(&state, namespace).protection(&key)?.approvals;
    let expected = vec![ExpectedRevision { key, revision: Some(entry.modify_revision()) }];
    if approvals > 0 && emergency.is_none() {
        let new = new_rollout(caller, changes, expected, author, &ended)?;
        let created = create::create_ending(node, caller, new, &ended.periods, deadline).await?;
        let warnings = created.warnings.clone();
        let revision = node.store().revision();
        return Ok(Unfrozen { ended, revision, rollout: Some(created), warnings });
    }
    let warnings = affected::by_unfreeze(node, caller, &changes, &ended.periods);
    let mut kv = Vec::from_iter(ended_periods::add(&state, namespace, &ended.periods, now_ms));
    // A revision has only one event, and an emergency has its own.
    if emergency.is_none() {
        kv.push(ring::append(freeze_end::event(namespace.to_owned(), author)));
    }
    let transaction = Transaction { expected, changes, kv, ..Transaction::default() };
    let command = Command::Transaction(Box::new(transaction));
    let exceptions =
        PolicyOverride { emergency: emergency.as_ref(), ends_freeze: true, is_recovery: false };
    let reply = propose_or_bypass(node, subject, command, exceptions, deadline).await?;
    Ok(Unfrozen { ended, revision: reply.revision, rollout: None, warnings })
}

fn not_frozen(request: &Unfreeze) -> RolloutError {
    let namespace = request.policy_key.namespace();
    let advice =
        if request.includes_scheduled { "" } else { "; to cancel a later one, pass --scheduled" };
    RolloutError::Conflict(format!("namespace {namespace:?} has no freeze in effect{advice}"))
}

/// Returns the policy's next content, and the freezes that end. Fails if there are none.
fn select(
    state: &State,
    entry: &ConfigEntry,
    request: &Unfreeze,
    now_ms: u64,
) -> Result<(Bytes, EndedFreezes), RolloutError> {
    let namespace = request.policy_key.namespace();
    let content = entry.content();
    let mut policy = parse_json(&content).map_err(|cause| {
        PolicyViolation::InvalidStoredPolicy { namespace: namespace.to_owned(), cause }
    })?;
    let Some(Value::Array(freezes)) = policy.get_mut("freezes") else {
        return Err(not_frozen(request));
    };
    let already_ended = ended_periods::load(state, namespace);
    let mut ended = EndedFreezes::default();
    freezes.retain(|json| {
        let Ok(window) = parse_freeze(json, "").map(|it| it.window) else { return true };
        let is_new = |it: &FreezePeriod| !already_ended.contains(it) && !ended.periods.contains(it);
        let period = window.period_at(now_ms).filter(is_new);
        ended.periods.extend(period);
        let is_removed = matches!(window, FreezeWindow::Dated { .. })
            && (window.covers(now_ms) || request.includes_scheduled && !window.is_over(now_ms));
        if is_removed {
            ended.removed.push(json.clone());
        }
        !is_removed
    });
    if !ended.removed.is_empty() {
        return Ok((format!("{policy:#}\n").into_bytes().into_boxed_slice().into(), ended));
    }
    if ended.periods.is_empty() {
        return Err(not_frozen(request));
    }
    // Keep the exact bytes, so that the policy still equals its file in Git.
    Ok((content, ended))
}

fn new_rollout(
    caller: &Caller,
    changes: Vec<ChangeItem>,
    expected: Vec<ExpectedRevision>,
    author: &WriteSource,
    ended: &EndedFreezes,
) -> Result<NewRollout, RolloutError> {
    let mut author = author.clone();
    if author.note.is_empty() {
        "End the freeze".clone_into(&mut author.note);
    }
    // An approval after the last period would end nothing.
    let last_end = ended.periods.iter().map(|it| it.until).max();
    Ok(NewRollout {
        items: caller.authorize_all::<Write, _>(changes).map_err(RolloutError::Denied)?.into(),
        registry_name: None,
        expected,
        applied: Vec::new(),
        strategy: StrategyChoice::Unspecified,
        not_before: None,
        not_after: last_end.filter(|_| ended.removed.is_empty()),
        author,
        person: caller.person(),
        is_auth_enforced: caller.is_enforced(),
        request_id: None,
        attaches: true,
        ends_freeze: true,
        is_dry_run: false,
    })
}
