//! Detects a change to a policy that ends a freeze early. Such a change must be explicit, because
//! publishing an older copy of the policy would otherwise end a freeze unnoticed.

use quorate_core::command::WriteSource;
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::policy::is_policy_key;
use quorate_core::store::State;

use super::document::PolicyDocument;
use super::freeze::{self, Freeze};
use super::parser::parse_stored;
use super::stored::NamespacePolicy;
use crate::domain::events::ring::NewEvent;
use crate::domain::operation::dubbo::is_dubbo_data;
use crate::domain::operation::policy_violation::PolicyViolation;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// The type of the event for a freeze that was ended early.
pub(crate) const EVENT: &str = "policy.unfrozen";

/// Returns the event for a freeze that `author` has ended without a rollout.
pub(crate) fn event(namespace: String, author: &WriteSource) -> NewEvent {
    NewEvent {
        kind: EVENT.to_owned(),
        actor: author.user.clone(),
        namespace,
        reason: Some(author.note.clone()).filter(|note| !note.is_empty()),
        ..NewEvent::default()
    }
}

/// Returns whether replacing a namespace's policy with `next`, or deleting it, ends a freeze.
///
/// # Errors
/// [`PolicyViolation::EndsFreeze`] if it does, unless that `is_intended`.
pub(crate) fn check(
    state: &State,
    namespace: &str,
    next: Option<&[u8]>,
    now_ms: u64,
    is_intended: bool,
) -> Result<bool, PolicyViolation> {
    match ended_until(state, namespace, next, now_ms) {
        Some(until_ms) if !is_intended => {
            Err(PolicyViolation::EndsFreeze { namespace: namespace.to_owned(), until_ms })
        }
        ended => Ok(ended.is_some()),
    }
}

/// Returns whether publishing `draft` as a namespace's policy would end a freeze.
pub(crate) fn is_ended_by(
    snapshot: &QuerySnapshot,
    namespace: &str,
    draft: &[u8],
    now_ms: u64,
) -> bool {
    ended_until(&snapshot.state, namespace, Some(draft), now_ms).is_some()
}

/// Returns the planned end of a freeze that the change would shorten or narrow.
fn ended_until(state: &State, namespace: &str, next: Option<&[u8]>, now_ms: u64) -> Option<u64> {
    let policy = NamespacePolicy::load(state, namespace);
    let current = policy.document().ok().filter(|it| it.has_freezable_rule())?;
    // Validation rejects an invalid policy.
    let next = next.map_or_else(|| Ok(PolicyDocument::default()), parse_stored).ok()?;
    let ended = policy.ended_periods();
    let shortened = |freeze: &Freeze| {
        let period =
            freeze.window.remaining(now_ms).filter(|_| !freeze.window.is_ended(ended, now_ms))?;
        let is_kept = next.has_freezable_rule()
            && freeze::active(&next.freezes, ended, period.start)
                .is_some_and(|it| it.until_ms >= period.end);
        (!is_kept).then_some(period.end)
    };
    current.freezes.iter().find_map(shortened).or_else(|| {
        let releases_dubbo = next.exempts_dubbo() && !current.exempts_dubbo();
        let may_release = releases_dubbo || current.rules != next.rules;
        let active = policy.active_freeze(now_ms).filter(|_| may_release)?;
        let is_released = |key: &GroupKey, entry: &ConfigEntry| {
            let is_exempted = || releases_dubbo && is_dubbo_data(key, entry);
            !is_policy_key(key)
                && is_freezable(current, key)
                && (!is_freezable(&next, key) || is_exempted())
        };
        let namespace = NamespaceId::parse_or_public(namespace).ok()?;
        let mut configs = state.configs_in(&namespace);
        configs.any(|(key, entry)| is_released(key, entry)).then_some(active.until_ms)
    })
}

fn is_freezable(policy: &PolicyDocument, key: &GroupKey) -> bool {
    policy.rule_for(key).is_some_and(|(_, rule)| rule.freeze)
}
