//! The emergency bypass, with which an administrator changes configs regardless of their policy.

use std::collections::BTreeSet;

use quorate_core::key::GroupKey;
use quorate_core::model::kv::KvOp;
use quorate_raft::node::Node;

use super::parser::{MAX_REASON_CHARS, is_valid_reason};
use crate::audit::{Actor, AuditEvent, AuditRecord, Outcome, replicated};
use crate::auth::{Administer, Allowed};
use crate::domain::events::ring::{self, NewEvent};
use crate::domain::operation::policy_violation::ConfigPath;
use crate::platform::clock;

/// The action in the audit record of a bypass.
const AUDIT_ACTION: &str = "policy emergency";

/// An authorized bypass of the policy for some configs.
#[derive(Debug, Clone)]
pub(crate) struct Emergency {
    reason: String,
    actor: Actor,
    keys: BTreeSet<GroupKey>,
}

/// The error for a reason that is blank, too long or has a control character.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid emergency: expected the reason, as one line of 1 to {MAX_REASON_CHARS} characters"
)]
pub(crate) struct InvalidReason;

impl Emergency {
    /// Creates a bypass for `keys`.
    ///
    /// # Errors
    /// [`InvalidReason`].
    pub(crate) fn new(
        reason: &str,
        actor: Actor,
        keys: Allowed<Administer, Vec<GroupKey>>,
    ) -> Result<Self, InvalidReason> {
        let reason = reason.trim();
        if reason.is_empty() || !is_valid_reason(reason) {
            return Err(InvalidReason);
        }
        Ok(Self { reason: reason.to_owned(), actor, keys: keys.into_key().into_iter().collect() })
    }

    pub(super) fn covers(&self, key: &GroupKey) -> bool {
        self.keys.contains(key)
    }

    /// Returns the writes of the audit record and the event. They are committed together with the
    /// change, so no bypass goes unrecorded.
    pub(crate) fn record(&self, node: &Node) -> Vec<KvOp> {
        let Self { reason, actor, keys } = self;
        let first = keys.first().map(|key| ConfigPath(key).to_string()).unwrap_or_default();
        let resource = match keys.len().saturating_sub(1) {
            0 => format!("{first}: {reason}"),
            others => format!("{first} and {others} more: {reason}"),
        };
        let action = AUDIT_ACTION.to_owned();
        let outcome = Outcome::Done;
        let event = AuditEvent { actor: actor.clone(), action, outcome, ..AuditEvent::default() };
        let record = AuditRecord {
            time_ms: clock::unix_ms(),
            node: format!("{:016x}", node.id()),
            // The resource is not truncated, which could cut off the reason. Its parts are bounded.
            event: AuditEvent { resource, ..event.truncated() },
            count: 1,
            gray_name: None,
        };
        let mut writes = node.store().with_state(|state| replicated::writes(state, &record));
        writes.push(ring::append(NewEvent {
            kind: "policy.emergency".to_owned(),
            actor: actor.user.clone(),
            namespace: keys.first().map(GroupKey::namespace).unwrap_or_default().to_owned(),
            keys: keys.iter().cloned().collect(),
            reason: Some(reason.clone()),
            ..NewEvent::default()
        }));
        writes
    }
}
