//! Validates a request for a rollout and stores it as pending.

use bytes::Bytes;
use quorate_core::command::{
    ChangeItem, Command, ExpectedRevision, Publish, Transaction, WriteSource,
};
use quorate_core::content::Md5;
use quorate_core::model::kv::{KvOp, Mutation, Precondition};
use quorate_core::model::policy::is_policy_key;
use quorate_core::store::State;
use quorate_raft::error::ProposeError;
use quorate_raft::node::Node;
use serde::Deserialize;
use tokio::time::Instant;

use super::error::RolloutError;
use super::progress::RolloutProgress;
use super::proposal::{self, PROPOSAL_NOTICE};
use super::record::{PlannedChange, PlannedOperation, Rollout, TimelineEntry};
use super::storage::{self, RolloutPhase, StoredRollout};
use super::update::{expected_policy, record_event};
use super::{admission, open, warnings};
use crate::auth::authorization::reviewer::{Person, ReviewError};
use crate::auth::{Allowed, Caller, Submit};
use crate::codec::date::iso8601;
use crate::codec::excerpt::excerpt;
use crate::domain::config::applied::{self, AppliedWrite};
use crate::domain::config::{atomic_changes, resolve_type};
use crate::domain::events::ring;
use crate::domain::integrations::endpoint::find_for_namespace;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::kv;
use crate::domain::operation::policy_violation::PolicyViolation;
use crate::domain::operation::propose::{check_quota, compare_and_set, reply_to_result};
use crate::domain::policy::ended_periods::FreezePeriod;
use crate::domain::policy::freeze_end;
use crate::domain::policy::stored::NamespacePolicy;
use crate::domain::policy::strategy::{STANDARD, Strategy};

/// Maximum size of a rollout's encoded changes.
const MAX_CONTENT_BYTES: usize = 8 << 20;
/// Maximum number of updates in a rollout with steps.
const MAX_STAGED_KEYS: usize = 20;
pub(crate) const MAX_REQUEST_ID_BYTES: usize = 128;
const HOUR_MS: u64 = 60 * 60 * 1000;
/// The time for which a scheduled rollout may start, unless the request sets `notAfter`.
const SCHEDULED_LIFETIME_MS: u64 = HOUR_MS;
/// The same for a rollout without `notBefore`.
const LIFETIME_MS: u64 = 7 * 24 * HOUR_MS;
const MAX_LIFETIME_MS: u64 = 366 * 24 * HOUR_MS;

/// The requested strategy.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum StrategyChoice {
    /// The one that the policy requires, or else no steps.
    Unspecified,
    /// The one that the policy requires, or else `standard`.
    Default,
    /// No steps.
    None,
    Named(String),
    Inline(Strategy),
}

/// A request for a rollout.
#[derive(Debug)]
pub(crate) struct NewRollout {
    /// The changes, each to a different config.
    pub(crate) items: Allowed<Submit, Vec<ChangeItem>>,
    /// The MCP server or agent whose documents the registry has put into `items`.
    pub(crate) registry_name: Option<String>,
    /// The revisions that configs must have now.
    pub(crate) expected: Vec<ExpectedRevision>,
    /// As in [`Rollout`].
    pub(crate) applied: Vec<AppliedWrite>,
    pub(crate) strategy: StrategyChoice,
    pub(crate) not_before: Option<u64>,
    pub(crate) not_after: Option<u64>,
    /// The author. The note is the rollout's reason.
    pub(crate) author: WriteSource,
    pub(crate) person: Option<Person>,
    pub(crate) is_auth_enforced: bool,
    pub(crate) request_id: Option<String>,
    /// Whether to return an open rollout with the same changes instead of creating one, and to fail
    /// if another one changes the same configs.
    pub(crate) attaches: bool,
    /// Whether a change to the policy may end a freeze.
    pub(crate) ends_freeze: bool,
    pub(crate) is_dry_run: bool,
}

/// The result of [`create`].
#[derive(Debug)]
pub(crate) struct Created {
    /// The rollout. In a dry run, its ID is 0.
    pub(crate) rollout: Rollout,
    /// False for a dry run, and if an earlier request created the rollout.
    pub(crate) is_new: bool,
    pub(crate) warnings: Vec<String>,
}

/// Creates a pending rollout. The leader's controller starts it.
///
/// # Errors
/// [`RolloutError`]. Nothing is stored, unless the error reports an unknown outcome.
pub(crate) async fn create(
    node: &Node,
    caller: &Caller,
    request: NewRollout,
    deadline: Instant,
) -> Result<Created, RolloutError> {
    create_ending(node, caller, request, &[], deadline).await
}

/// Like [`create`], for a change of the policy that also ends these periods of its weekly freezes.
pub(super) async fn create_ending(
    node: &Node,
    caller: &Caller,
    request: NewRollout,
    periods: &[FreezePeriod],
    deadline: Instant,
) -> Result<Created, RolloutError> {
    applied::require_level(node, request.applied.len(), deadline).await?;
    // The base revisions must include every write that was acknowledged before this request.
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    let is_proposal = proposal::check(&node.store().snapshot(), caller, &request.items)
        .map_err(RolloutError::Denied)?;
    let started = Instant::now();
    let mut items = Vec::clone(&request.items);
    for item in &mut items {
        if let ChangeItem::Publish(Publish { key, content_type, metadata, .. }) = item {
            resolve_type(node, key, content_type, metadata);
        }
    }
    let contents = storage::encode_contents(&items);
    let subject = Subject::Changes(items.len());
    if contents.len() > MAX_CONTENT_BYTES {
        let cause = ProposeError::TooLarge { bytes: contents.len(), limit: MAX_CONTENT_BYTES };
        return Err(OperationError::Propose { subject, cause }.into());
    }
    atomic_changes::check(node, &items).await?;
    let attempts = warnings::earlier_attempts(node, caller, &items, digest(&items)).await;
    let decide = |state: &State| -> Result<_, RolloutError> {
        let mut rollout = draft(node, state, &request, &items)?;
        rollout.rolled_back_before = attempts.rolled_back;
        rollout.rejected_before.clone_from(&attempts.rejected);
        rollout.ended_periods = periods.to_vec();
        rollout.is_proposal = is_proposal;
        if let Some(earlier) = find_earlier(state, &rollout)? {
            return Ok((None, (earlier, false)));
        }
        // Every creation writes the ID counter, so of two concurrent requests, the second finds the
        // first when it retries.
        if request.attaches {
            let mut new = Rollout { not_before: request.not_before, ..rollout.clone() };
            apply_policy(state, &mut new, &request)?;
            if let Some(same) = open::find_same(state, caller, &new, &items)? {
                return Ok((None, (same, false)));
            }
        }
        set_schedule(&mut rollout, &request)?;
        // A lock is reported last, so that a dry run shows whether an abort would be enough.
        let lock = match check_preconditions(state, &rollout.namespace, &request.expected, &items) {
            Err(locked @ OperationError::InRollout { .. }) => Some(locked),
            result => result.map(|()| None)?,
        };
        apply_policy(state, &mut rollout, &request)?;
        check_freeze(state, &rollout)?;
        rollout.ends_freeze = check_policy_change(state, &rollout, &items, request.ends_freeze)?
            || !periods.is_empty();
        admission::check(node, state, &rollout.namespace, &items, contents.len())?;
        // The steps of a rollout are exempt from the data quota, so check its result now.
        check_quota(node, Subject::Changes(items.len()), &Command::Changes(items.clone()))?;
        lock.map_or(Ok(()), Err)?;
        let command = (!request.is_dry_run).then(|| store(state, &mut rollout, contents.clone()));
        Ok((command, (rollout, !request.is_dry_run)))
    };
    // The deadline is meant only for consensus, so extend it by the time spent on validation.
    let deadline = deadline + started.elapsed();
    let ((rollout, is_new), _) = compare_and_set(node, subject, deadline, decide).await?;
    let warnings = warnings::collect(node, caller, &rollout, &items).await;
    Ok(Created { rollout, is_new, warnings })
}

/// Returns the rollout without its ID, schedule and strategy.
fn draft(
    node: &Node,
    state: &State,
    request: &NewRollout,
    items: &[ChangeItem],
) -> Result<Rollout, RolloutError> {
    let namespace = items.first().map(|item| item.key().namespace()).unwrap_or_default();
    if items.is_empty() || items.iter().any(|item| item.key().namespace() != namespace) {
        let reason = "a rollout changes one namespace; create a rollout for each";
        return Err(RolloutError::invalid("changes", reason));
    }
    let is_valid = |id: &String| {
        (1..=MAX_REQUEST_ID_BYTES).contains(&id.len()) && id.bytes().all(|it| it.is_ascii_graphic())
    };
    if !request.request_id.iter().all(is_valid) {
        let reason = format!("must be 1 to {MAX_REQUEST_ID_BYTES} visible ASCII characters");
        return Err(RolloutError::invalid("requestId", reason));
    }
    let date = node.date().0;
    Ok(Rollout {
        namespace: namespace.to_owned(),
        author: request.author.user.clone(),
        person: request.person.clone(),
        reason: request.author.note.clone(),
        request_id: request.request_id.clone(),
        digest: digest(items),
        registry_name: request.registry_name.clone(),
        applied: request.applied.clone(),
        created: date,
        updated: date,
        changes: items.iter().map(|item| plan_change(state, item)).collect(),
        progress: RolloutProgress {
            cluster: node.cluster_id().unwrap_or_default(),
            ..RolloutProgress::default()
        },
        ..Rollout::default()
    })
}

fn plan_change(state: &State, item: &ChangeItem) -> PlannedChange {
    let base = state.config(item.key());
    let (operation, content_type) = match item {
        ChangeItem::Publish(it) if base.is_some() => (PlannedOperation::Update, it.content_type),
        ChangeItem::Publish(it) => (PlannedOperation::Create, it.content_type),
        ChangeItem::Remove(_) => {
            (PlannedOperation::Remove, base.map(|base| base.content_type()).unwrap_or_default())
        }
    };
    PlannedChange {
        group: item.key().group().to_owned(),
        data_id: item.key().data_id().to_owned(),
        operation,
        r#type: content_type.as_str().to_owned(),
        base_revision: base.map(|base| base.modify_revision().0),
    }
}

fn digest(items: &[ChangeItem]) -> String {
    let line = |item: &ChangeItem| match item {
        ChangeItem::Publish(publish) => format!("{} {}\n", publish.key, publish.md5),
        ChangeItem::Remove(remove) => format!("{}\n", remove.key),
    };
    Md5::compute(items.iter().map(line).collect::<String>().as_bytes()).to_string()
}

/// The fields of a stored rollout that identify its request.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RequestIdentity {
    author: String,
    request_id: Option<String>,
}

/// Returns the rollout that the same author created with the same request ID.
fn find_earlier(state: &State, new: &Rollout) -> Result<Option<Rollout>, RolloutError> {
    let Some(request_id) = &new.request_id else { return Ok(None) };
    // Decoding only these fields allocates much less than decoding every record.
    let is_repeated = |record: &[u8]| {
        serde_json::from_slice::<RequestIdentity>(record)
            .is_ok_and(|old| old.request_id == new.request_id && old.author == new.author)
    };
    let entries = RolloutPhase::ALL.into_iter().flat_map(|phase| phase.entries(state));
    let earlier = entries
        .filter(|(_, entry)| is_repeated(&entry.value))
        .find_map(|(_, entry)| StoredRollout::decode(entry))
        .map(|stored| stored.rollout);
    match earlier {
        Some(earlier) if earlier.digest != new.digest => Err(RolloutError::Conflict(format!(
            "requestId {request_id:?} was already used for rollout {}, which has other changes; \
             use a new requestId",
            earlier.id
        ))),
        earlier => Ok(earlier),
    }
}

fn set_schedule(rollout: &mut Rollout, request: &NewRollout) -> Result<(), RolloutError> {
    let now = rollout.created;
    let default = match request.not_before {
        Some(not_before) => not_before.saturating_add(SCHEDULED_LIFETIME_MS),
        None => now.saturating_add(LIFETIME_MS),
    };
    let not_after = request.not_after.unwrap_or(default);
    let field = if request.not_after.is_some() { "notAfter" } else { "notBefore" };
    if not_after <= now {
        return Err(RolloutError::invalid(field, "the time has passed"));
    }
    if not_after - now > MAX_LIFETIME_MS {
        return Err(RolloutError::invalid(field, "the time is more than a year from now"));
    }
    if request.not_before.is_some_and(|not_before| not_after <= not_before) {
        return Err(RolloutError::invalid(field, "must be later than notBefore"));
    }
    rollout.not_before = request.not_before;
    rollout.not_after = not_after;
    Ok(())
}

/// Checks that the changes could be applied now, by applying them to a copy of the state.
fn check_preconditions(
    state: &State,
    namespace: &str,
    expected: &[ExpectedRevision],
    items: &[ChangeItem],
) -> Result<(), OperationError> {
    let transaction = Transaction {
        policies: vec![expected_policy(state, namespace)],
        expected: expected.to_vec(),
        changes: items.to_vec(),
        ..Transaction::default()
    };
    let (applied, _) = state.dry_run(&Command::Transaction(Box::new(transaction)));
    reply_to_result(applied.reply, Subject::Changes(items.len())).map(drop)
}

/// Sets the rollout's strategy and required approvals.
fn apply_policy(
    state: &State,
    rollout: &mut Rollout,
    request: &NewRollout,
) -> Result<(), RolloutError> {
    let policy = NamespacePolicy::load(state, &rollout.namespace);
    rollout.required_approvals = policy.requirements(&rollout.keys(), rollout.created)?.approvals;
    if rollout.required_approvals > 0 && (!request.is_auth_enforced || request.person.is_none()) {
        let cause = if request.is_auth_enforced {
            ReviewError::UnknownAuthor
        } else {
            ReviewError::NotEnforced
        };
        let text = format!("the policy requires approval, which no one could give: {cause}");
        return Err(RolloutError::Conflict(text));
    }
    let required = policy.requirements(&rollout.stageable_keys(), rollout.created)?.strategy;
    let name = match (&request.strategy, required) {
        (StrategyChoice::Unspecified | StrategyChoice::Default, Some(required)) => required,
        (StrategyChoice::Named(name), Some(required)) if *name == required => required,
        (_, Some(name)) => {
            return Err(RolloutError::StrategyRequired {
                namespace: rollout.namespace.clone(),
                name,
            });
        }
        (StrategyChoice::Unspecified | StrategyChoice::None, None) => return Ok(()),
        (StrategyChoice::Default, None) => STANDARD.to_owned(),
        (StrategyChoice::Named(name), None) => name.clone(),
        (StrategyChoice::Inline(strategy), None) => {
            rollout.strategy = strategy.clone();
            check_staging(state, rollout)?;
            // In a policy's strategy, this is a mistake when the policy is published.
            let Some((_, error)) = rollout.strategy.mistyped_gates().next() else { return Ok(()) };
            return Err(RolloutError::invalid(format!("strategy.{}", error.field), error.reason));
        }
    };
    let unknown = || {
        let reason = format!(
            "{name:?} is not defined in the policy of namespace {:?}; use {STANDARD:?}, \"none\" or \
             an inline strategy",
            rollout.namespace,
            name = excerpt(&name)
        );
        RolloutError::invalid("strategy", reason)
    };
    let strategy = policy.strategy(&name).ok_or_else(unknown)?.clone();
    rollout.strategy_name = Some(name);
    rollout.strategy = strategy;
    check_staging(state, rollout)
}

/// Checks that the updates can be released in steps, and that the gates' endpoints exist. Drops the
/// steps if there is nothing to stage, so that one command line can deploy any commit.
fn check_staging(state: &State, rollout: &mut Rollout) -> Result<(), RolloutError> {
    let updated = rollout.updated_keys();
    if updated.iter().all(is_policy_key) {
        rollout.strategy_name = None;
        rollout.strategy = Strategy::default();
        return Ok(());
    }
    // A rollout locks its configs, and a locked policy could not be frozen.
    if let Some(index) = rollout.keys().iter().position(is_policy_key) {
        let reason = "the namespace's policy cannot be staged; change it in a separate rollout";
        return Err(RolloutError::invalid(format!("changes[{index}]"), reason));
    }
    if updated.len() > MAX_STAGED_KEYS {
        let reason = format!("a staged rollout can update at most {MAX_STAGED_KEYS} configs");
        return Err(RolloutError::invalid("changes", reason));
    }
    for (index, gate) in rollout.strategy.gates.iter().enumerate() {
        let Some(endpoint) = gate.endpoint() else { continue };
        find_for_namespace(state, endpoint, &rollout.namespace).map_err(|error| {
            RolloutError::invalid(format!("strategy.gates[{index}].endpoint"), error.to_string())
        })?;
    }
    Ok(())
}

/// Rejects a scheduled rollout that would expire while it waits for a freeze.
fn check_freeze(state: &State, rollout: &Rollout) -> Result<(), RolloutError> {
    let Some(not_before) = rollout.not_before else { return Ok(()) };
    let policy = NamespacePolicy::load(state, &rollout.namespace);
    let freeze = policy.freeze(&rollout.keys(), not_before.max(rollout.created))?;
    let Some(freeze) = freeze.filter(|it| it.until_ms >= rollout.not_after) else { return Ok(()) };
    let reason = format!(
        "the namespace is frozen at that time, until {}; choose a time after the freeze",
        iso8601(freeze.until_ms)
    );
    Err(RolloutError::invalid("notBefore", reason))
}

/// Returns whether the changes end a freeze, and rejects them if that is not `is_intended`.
fn check_policy_change(
    state: &State,
    rollout: &Rollout,
    items: &[ChangeItem],
    is_intended: bool,
) -> Result<bool, PolicyViolation> {
    let next = match items.iter().find(|item| is_policy_key(item.key())) {
        Some(ChangeItem::Publish(publish)) => Some(&*publish.content),
        Some(ChangeItem::Remove(_)) => None,
        None => return Ok(false),
    };
    freeze_end::check(state, &rollout.namespace, next, rollout.created, is_intended)
}

/// Assigns the rollout's ID, and returns the command that stores it.
fn store(state: &State, rollout: &mut Rollout, contents: Bytes) -> Command {
    let (id, id_write) = storage::take_next_id(state);
    rollout.id = id;
    let name = rollout.progress.state.as_str();
    let warning = rollout.resubmission().map(|it| format!("Warning: {it}. ")).unwrap_or_default();
    let notice = if rollout.is_proposal { format!("{PROPOSAL_NOTICE}. ") } else { String::new() };
    let entry = TimelineEntry {
        time: rollout.created,
        event: name.to_owned(),
        user: rollout.author.clone(),
        step: None,
        message: (warning + &notice + &rollout.reason).trim_end().to_owned(),
    };
    let event = record_event(rollout, entry, name);
    let contents = KvOp {
        key: storage::contents_key(id),
        precondition: Precondition::Any,
        mutation: Mutation::Put { value: contents, ttl_ms: None },
    };
    let record = kv::put(RolloutPhase::Pending.key(id), &*rollout, None);
    Command::Transaction(Box::new(Transaction {
        policies: vec![expected_policy(state, &rollout.namespace)],
        expected: rollout.base_revisions(),
        kv: vec![id_write, record, contents, ring::append(event)],
        ..Transaction::default()
    }))
}
