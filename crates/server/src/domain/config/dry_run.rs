//! Dry run of a publish: its outcome and the listeners that it would notify.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::gray::GrayReleases;
use quorate_raft::node::Node;
use serde::Serialize;
use tokio::time::Instant;

use super::listeners::Audience;
use super::masking::SECRETS_DATA_ID;
use super::masking::rules::SecretRules;
use super::propose::{GuardedCommand, guard};
use super::{PublishRequest, listeners, validation};
use crate::auth::Caller;
use crate::auth::permissions::RULES_GROUP;
use crate::document::findings::ContentWarning;
use crate::document::pitfall::Pitfall;
use crate::domain::config;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::rule_patterns;
use crate::platform::work_queue::{LARGE_MEMORY, WORK_QUEUE, WorkClass};

/// The report of a dry run.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DryRunReport {
    dry_run: bool,
    /// The reason the policy blocks the publish, also if another error comes first.
    #[serde(skip_serializing_if = "Option::is_none")]
    policy_reason: Option<String>,
    /// The predicted outcome: `create`, `update`, `unchanged`, or `refuse` if it would be
    /// rejected.
    outcome: &'static str,
    /// The reason the publish would be rejected.
    reason: Option<String>,
    /// Whether the reason is the namespace's policy, which an emergency bypasses.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_blocked_by_policy: bool,
    md5: String,
    /// MD5 of the current content.
    current_md5: Option<String>,
    listeners: AffectedListeners,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ContentWarning>,
}

/// The config's listeners, counted on all nodes that responded.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct AffectedListeners {
    /// Number of listeners of the key.
    total: usize,
    /// Number of listeners that would be notified.
    told: usize,
    /// Number of listeners that would be notified, by client address.
    addresses: BTreeMap<String, usize>,
    /// Number of nodes that did not respond.
    #[serde(skip_serializing_if = "listeners::is_zero")]
    silent_nodes: usize,
}

/// Predicts the outcome of a publish by applying it to a copy of this node's state.
pub(crate) async fn predict(
    node: &Node,
    caller: &Caller,
    request: PublishRequest,
    deadline: Instant,
) -> DryRunReport {
    let key = GroupKey::clone(&request.key);
    let md5 = request.md5;
    let rule = request.rule.clone();
    let versions = node.store().published_versions(&key);
    let current_md5 = match &rule {
        None => versions.formal,
        Some(rule) => {
            let named = |releases: GrayReleases| Some(releases.get(&rule.release_name())?.md5);
            versions.releases.and_then(named)
        }
    };
    let needs_type = [(&*request.key, request.needs_stored_type())];
    let barrier = config::await_types(node, &needs_type, deadline).await;
    let request = config::with_resolved_type(node, request);
    let kind = request.published_type(node);
    let content = request.content.clone();
    let checked = match barrier {
        Ok(()) => config::check(node, &request).await,
        unknown => unknown,
    };
    let GuardedCommand { command, verdict } = guard(node, request.into_command(), deadline).await;
    let policy_reason = verdict
        .as_ref()
        .err()
        .filter(|it| matches!(it, OperationError::Policy { .. }))
        .map(ToString::to_string);
    let (applied, _) = node.store().snapshot().dry_run(&command);
    // If the publish has both a conflict and a validation error, report the conflict, because it
    // means that the content was based on an outdated version.
    let result = propose::reply_to_result(applied.reply, Subject::Config(key.clone()))
        .and(checked)
        .and(verdict)
        .and_then(|()| propose::check_quota(node, Subject::Config(key.clone()), &command));
    let outcome = match (&result, current_md5) {
        (Err(_), _) => "refuse",
        (Ok(_), None) => "create",
        (Ok(_), Some(_)) if applied.events.is_empty() => "unchanged",
        (Ok(_), Some(_)) => "update",
    };
    let (counts, unreachable_nodes) =
        listeners::affected(node, &key, md5, rule, &Audience::All, deadline).await;
    let would_notify = result.is_ok() && !applied.events.is_empty();
    let addresses: BTreeMap<String, usize> = counts
        .iter()
        .filter(|(_, count)| would_notify && count.current < count.all)
        .map(|(ip, count)| (ip.clone(), count.all - count.current))
        .collect();
    let mut warnings = validation::warnings(&key, kind, content.clone()).await;
    let unmatched = unmatched_rules(QuerySnapshot::take(node), caller, &key, content).await;
    let unmatched = unmatched.unwrap_or_default();
    warnings
        .extend(unmatched.into_iter().map(|it| ContentWarning::whole(Pitfall::UnmatchedRule, it)));
    DryRunReport {
        dry_run: true,
        warnings,
        outcome,
        is_blocked_by_policy: matches!(result, Err(OperationError::Policy { .. })),
        policy_reason,
        reason: result.err().map(|failure| failure.to_string()),
        md5: md5.to_string(),
        current_md5: current_md5.map(|md5| md5.to_string()),
        listeners: AffectedListeners {
            total: counts.values().map(|count| count.all).sum(),
            told: addresses.values().sum(),
            addresses,
            silent_nodes: unreachable_nodes,
        },
    }
}

/// Describes the validation or masking rules in `content` that match no config.
pub(crate) async fn unmatched_rules(
    state: QuerySnapshot,
    caller: &Caller,
    key: &GroupKey,
    content: Bytes,
) -> Option<Vec<String>> {
    let patterns: fn(&[u8]) -> _ = match (key.group(), key.data_id()) {
        (RULES_GROUP, validation::RULES_DATA_ID) => validation::patterns,
        (RULES_GROUP, SECRETS_DATA_ID) => {
            |it| SecretRules::parse(it).unwrap_or_default().config_patterns()
        }
        _ => return None,
    };
    let caller = caller.clone();
    let bytes = content.len();
    let namespace = NamespaceId::parse(key.namespace()).ok()?;
    let find = move || rule_patterns::unmatched(&state, &caller, &namespace, patterns(&content));
    WORK_QUEUE.run(WorkClass::Draft, bytes, LARGE_MEMORY, find).await.ok()
}
